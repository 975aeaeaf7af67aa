// The deploys that the cluster remembers of a stack, and the rollback to one of them.
import { useSignal } from "@preact/signals";
import { Fragment, type JSX } from "preact";
import { ago, ask, now, operator, stale, status } from "./api";
import { type DeployEntry, ResultDetails, ResultMark, labelOf } from "./deploy-result";
import { type Question, confirm } from "./dialog";
import { Copy, say } from "./parts";
import { type Plan, PlannedChanges, checksOf, confirming, risksOf } from "./plan";
import { quote } from "./text";

const LISTED = 5;

/** `isPending`: the newest deploy is in progress, and a rollback ends it even if no service changes. */
async function rollbackQuestion(stack: string, number: number, isPending: boolean): Promise<Question> {
  const put = (query: string): Promise<Response> => ask(`swarmer/stacks/${encodeURIComponent(stack)}?${query}`, { method: "PUT", body: "{}" });
  const plan: Plan = await (await put(`dry_run&back=${number}`)).json();
  const changes = isPending || plan.made.length > 0 || plan.services.some(({ act }) => act !== "keep" && act !== "leave");
  const fails = plan.problems.some(({ fails }) => fails);
  return {
    title: `Roll back ${stack} to deploy ${number} on ${status.value?.stack}:${status.value?.dc}?`,
    costs: [],
    details: <><PlannedChanges plan={plan} stack={stack} /><ul class="pre">{checksOf(plan)}</ul></>,
    obstacle: fails ? "This rollback is not possible." : changes ? "" : "This rollback would change nothing.",
    risks: risksOf(plan),
    button: `Roll back to deploy ${number}`,
    act: (_, accepted) => put(confirming(`detach&back=${number}`, plan, accepted)),
    renew: () => rollbackQuestion(stack, number, isPending),
  };
}

async function rollBack(stack: string, number: number, isPending: boolean): Promise<void> {
  const page = location.hash;
  const question = await rollbackQuestion(stack, number, isPending);
  if (location.hash === page) confirm(question);
}

function Commit({ commit }: Pick<DeployEntry, "commit">): JSX.Element | null {
  if (!commit) return null;
  return <><div>{commit.message}</div><div class="dim"><Copy dim text={commit.id} as={commit.id.slice(0, 7)} /> by {commit.author}{commit.is_modified && ", with uncommitted changes"}</div></>;
}

export function StackDeploys({ stack, deploys }: { stack: string; deploys: DeployEntry[] }): JSX.Element {
  const showsAll = useSignal(false);
  return (
    <section aria-label="Deploys" class={stale.value ? "stale" : ""}>
      <div class="head"><h2>Deploys</h2><Copy dim text={`swarmer stack history ${quote(stack)}`} /></div>
      <table class="folds deploys">
        <thead><tr>{["Commit", "Deploy", "Changes"].map((title) => <th scope="col" key={title}>{title}</th>)}<th /></tr></thead>
        <tbody>
          {deploys.slice(0, showsAll.value ? undefined : LISTED).map((deploy, index) => {
            const { number, time, by, back_to, changes, commit } = deploy;
            return (
              <Fragment key={number}>
                <tr>
                  <td><Commit commit={commit} /></td>
                  <td><div><ResultMark deploy={deploy} /> Deploy {number} {labelOf(deploy).text}</div><div class="dim">{ago(Math.max(1000, now.value - time))} ago, by {by}</div></td>
                  <td>{back_to !== null && `rollback to deploy ${back_to}`} {changes.map((change) => <div key={change} title={change}>{change.replace(/ image: [^,]+/, " new image")}</div>)}</td>
                  <td class="num">
                    {operator && index > 0 && <button class="btn small" disabled={!!stale.value} title={stale.value} aria-label={`Roll back to deploy ${number}`} onClick={() => void rollBack(stack, number, deploys[0]?.result === "in_progress").catch((error: Error) => say(error.message))}>Roll back…</button>}
                  </td>
                </tr>
                <tr class="why"><td colSpan={4}><ResultDetails deploy={deploy} history={deploys} /></td></tr>
              </Fragment>
            );
          })}
        </tbody>
      </table>
      {deploys.length > LISTED && !showsAll.value && <button class="btn bare" onClick={() => (showsAll.value = true)}>Show all {deploys.length} deploys</button>}
    </section>
  );
}
