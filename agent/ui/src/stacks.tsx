// The list of stacks.
import { operator, seesSwarm, stale, useAnswer } from "./api";
import { type DeployEntry, LastDeploy } from "./deploy-result";
import { Empty, ForOperators, Mark } from "./parts";
import { Urls, urlsOf } from "./service-cells";
import { markOf, summarize, useServiceList } from "./service-rows";

export function Stacks() {
  const { answer, refused } = useAnswer<Record<string, { services: number; newest: DeployEntry | null }>>(seesSwarm ? "swarmer/stacks/" : "");
  const list = useServiceList();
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
          <thead><tr>{["Stack", "Services", "URLs", "Last deploy"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
          <tbody>
            {stacks.map(([name, { services, newest }]) => {
              const own = { ...list, rows: list.rows.filter(({ stack }) => stack === name) };
              return (
                <tr key={name}>
                  <td><a href={`#/stacks/${encodeURIComponent(name)}`}>{name}</a></td>
                  <td>{services ? <><Mark state={markOf(own)} /> {summarize(own)}</> : "removed"}</td>
                  <td><Urls urls={urlsOf(own.rows)} most={3} /></td>
                  <td>{newest ? <LastDeploy deploy={newest} /> : <span class="dim">deployed with another tool</span>}</td>
                </tr>
              );
            })}
          </tbody>
        </table>
      </section>
    </>
  );
}
