// The stacks, the deploys that the cluster remembers of each, and the way back to one.
import { Fragment } from "preact";
import { ago, ask, now, operator, seesSwarm, stale, status, useAnswer } from "./api";
import type { Plan } from "./deploy";
import { type DeployEntry, LastDeploy, PollFailure, ResultDetails, ResultMark, labelOf } from "./deploy-result";
import { Copy, Empty, ForOperators, confirm, say } from "./parts";

const since = (time: number) => ago(Math.max(0, now.value - time));

export function Stacks() {
  const { answer, refused } = useAnswer<Record<string, { services: number; newest: DeployEntry | null }>>(seesSwarm ? "swarmer/stacks/" : "");
  if (!seesSwarm) return <ForOperators what="Stacks" />;
  if (refused.value) return <Empty title="Cannot load the stacks">{refused.value}</Empty>;
  if (!answer.value) return <p class="dim">Loading stacks…</p>;
  const stacks = Object.entries(answer.value);
  if (!stacks.length) return <Empty title="No stacks yet">{operator && <a href="#/deploy">Deploy a Compose file</a>}</Empty>;
  return (
    <>
      <header><div><h1>{stacks.length === 1 ? "1 stack" : `${stacks.length} stacks`}</h1></div></header>
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead><tr>{["Stack", "Services", "Last deploy", "By"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
          <tbody>
            {stacks.map(([name, { services, newest }]) => (
              <tr key={name}>
                <td><a href={`#/stacks/${encodeURIComponent(name)}`}>{name}</a></td>
                <td data-of="Services">{services || "removed"}</td>
                <td>{newest ? <LastDeploy deploy={newest} /> : <span class="dim">deployed with another tool</span>}</td>
                <td data-of={newest ? "By" : undefined}>{newest?.by}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </section>
    </>
  );
}

export function StackPage({ name }: { name: string }) {
  const path = `swarmer/stacks/${encodeURIComponent(name)}`;
  const { answer, refused } = useAnswer<DeployEntry[]>(seesSwarm ? path : "");
  if (!seesSwarm) return <ForOperators what="Stacks" />;
  if (refused.value && !answer.value) return <Empty title={`Cannot load the deploy history of ${name}`}>{refused.value}</Empty>;
  if (!answer.value) return <p class="dim">Loading {name}…</p>;
  const deploys = answer.value;
  const [newest] = deploys;
  if (!newest) return <Empty title={`${name} has no deploy history`}>The stack was deployed with another tool, or does not exist. {operator && <a href="#/deploy">Deploy a Compose file</a>}</Empty>;
  const put = (query: string) => ask(`${path}?${query}`, { method: "PUT", body: "{}" });
  async function back(number: number) {
    try {
      const plan: Plan = await (await put(`dry_run&back=${number}`)).json();
      const changed = plan.services.filter(({ act }) => act !== "keep" && act !== "leave");
      const changes = changed.map(({ name, changes, how }) => `${name}: ${changes.map(({ key, from, to }) => `${key.join(".")} ${from ?? ""} → ${to ?? ""}; `).join("")}${how}`);
      confirm({
        title: `Roll back ${name} to deploy ${number} on ${status.value?.stack}:${status.value?.dc}?`,
        costs: [...changes, ...plan.problems.map(({ what }) => what)],
        button: `Roll back to deploy ${number}`,
        act: () => put(`detach&back=${number}`),
      });
    } catch (error) {
      say((error as Error).message);
    }
  }
  return (
    <>
      <header>
        <div><h1 aria-live="polite">{name}: deploy {newest.number} {labelOf(newest).text}</h1><PollFailure error={refused.value} /></div>
        <div class="acts"><Copy dim text={`swarmer stack history ${name}`} /></div>
      </header>
      <section class={stale.value || refused.value ? "stale" : ""}>
        <table class="folds">
          <thead><tr>{["Deploy", "Started", "By", "Changes"].map((title) => <th scope="col" key={title}>{title}</th>)}<th /></tr></thead>
          <tbody>
            {deploys.map((deploy, at) => {
              const { number, time, by, back_to, changes } = deploy;
              return (
                <Fragment key={number}>
                  <tr>
                    <td><ResultMark deploy={deploy} /> Deploy {number} {labelOf(deploy).text}</td>
                    <td class="nb dim">{since(time)} ago</td>
                    <td data-of="By">{by}</td>
                    <td>{back_to !== null && `rollback to deploy ${back_to}`} {changes.map((change) => <div key={change}>{change}</div>)}</td>
                    <td class="num">{operator && at > 0 && <button class="btn small" disabled={!!stale.value} title={stale.value} aria-label={`Roll back to deploy ${number}`} onClick={() => void back(number)}>Roll back…</button>}</td>
                  </tr>
                  <tr class="why"><td colSpan={5}><ResultDetails deploy={deploy} history={deploys} /></td></tr>
                </Fragment>
              );
            })}
          </tbody>
        </table>
      </section>
    </>
  );
}
