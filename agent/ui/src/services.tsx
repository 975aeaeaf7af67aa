import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { ago, ask, maintains, operator, seesCluster, seesSwarm, services, stale, stateOn, status, useAnswer } from "./api";
import type { DeployEntry } from "./deploy-result";
import { Graphs } from "./graphs";
import { JobRuns } from "./jobs";
import { Log, usePeriod } from "./log";
import { type Check, CheckOutput, Copy, Empty, Mark, Rows, Text } from "./parts";
import { HealthyCount, ReplicaMarks, ServiceLink, UrlState, Urls } from "./service-cells";
import { type ServiceRow, healthWord, summarize, useServiceList } from "./service-rows";
import { Acts, AsCompose, describeUpdate, withoutDigest } from "./swarm";
import { Tasks } from "./tasks";

interface Instance {
  Node: { Node: string; Address: string };
  Service: { ID: string; Address: string; Port: number; Tags: string[] };
  Checks: Check[];
}

const worst = ({ Checks }: Instance) => ["critical", "warning"].find((word) => Checks.some((check) => check.Status === word)) ?? "passing";

export function Services() {
  const wanted = useSignal("");
  const list = useServiceList();
  const all = list.rows;
  const fits = ({ name, catalogNames, swarm }: ServiceRow) => `${name} ${catalogNames.join(" ")} ${swarm?.image ?? ""}`.toLowerCase().includes(wanted.value.trim().toLowerCase());
  const found = all.filter(fits);
  return (
    <>
      <header>
        <div>
          <h1>{summarize(list)}</h1>
          {list.note && <p class="dim">{list.note}</p>}
        </div>
        {seesSwarm && (
          <div class="acts">
            {seesCluster && <a class="btn" href="#/proxy">HTTPS proxy</a>}
            {operator && <a class="btn" href="#/keys">Keys</a>}
            {operator && <a class="btn main" href="#/run">Run a service</a>}
          </div>
        )}
      </header>
      <section class={stale.value || list.coverage === "failed" ? "stale" : ""}>
        <input type="search" aria-label="Search the services" placeholder={`Search ${all.length} services`} onInput={(event) => (wanted.value = event.currentTarget.value)} />
        <table class="folds">
          <thead><tr><th scope="col">Service</th><th scope="col">Instances</th>{seesSwarm && <th scope="col" class="only-wide">Image</th>}<th scope="col" class="num">Healthy</th></tr></thead>
          <Rows
            all={found}
            columns={seesSwarm ? 4 : 3}
            row={(row) => (
              <tr key={row.key}>
                <td><ServiceLink name={row.name} /> {row.catalogNames.filter((name) => name !== row.name).map((name) => <span class="tag" key={name} title="Name in the catalog">{name}</span>)}</td>
                <td><span class="marks"><ReplicaMarks replicas={row.replicas} /></span></td>
                {seesSwarm && <td class="only-wide dim">{withoutDigest(row.swarm?.image ?? "")}</td>}
                <td class="num sum"><HealthyCount row={row} /></td>
              </tr>
            )}
          />
        </table>
        {all.length > 0 && !found.length && <p class="dim">No services match your search.</p>}
      </section>
    </>
  );
}

function title(row: ServiceRow): string {
  const { name, swarm, health, healthy, wanted } = row;
  if (health === "unknown") return `The state of ${name} is unknown`;
  if (health === "completed") return `${name} completed successfully`;
  if (health === "stopped" || (health !== "healthy" && healthy >= wanted)) return `${name} is ${healthWord(row)}`;
  return `${name}: ${healthy} of ${wanted} ${swarm ? "replicas" : "instances"} healthy`;
}

export function ServicePage({ name }: { name: string }) {
  const { rows, coverage, note } = useServiceList();
  if (coverage === "loading") return <p class="dim">Loading {name}…</p>;
  const row = rows.find((one) => one.swarm?.name === name) ?? rows.find((one) => one.catalogNames.includes(name)) ?? rows.find((one) => one.swarm?.schedule && name.startsWith(`${one.name}-run-`));
  if (!row) {
    return <Empty title={coverage === "failed" ? `The state of ${name} is unknown` : `Service ${name} not found`}>{note || "No service has this name."} <a href="#/services">All services</a></Empty>;
  }
  const { swarm: runs, stack, health, reason } = row;
  return (
    <>
      <header>
        <div>
          <h1>{title(row)}</h1>
          {reason && health !== "scheduled" && <p><span class={health === "failing" ? "bad" : ""}><Text>{reason}</Text></span>{!!runs?.since && <> <time class="dim">for {ago(runs.since)}</time></>}</p>}
          {coverage === "failed" && <p role="status"><span class="warn">{note}</span></p>}
          {runs && <p class="dim"><Copy dim text={withoutDigest(runs.image)} />{runs.update && ` ${describeUpdate(runs.update)}`} <AsCompose service={runs} /></p>}
          {runs && (
            <p class="facts">
              {stack && <span>Stack <a href={`#/stacks/${encodeURIComponent(stack)}`}>{stack}</a></span>}
              {!!runs.restarts && <span>{runs.restarts} failed {runs.restarts === 1 ? "task" : "tasks"} in this version</span>}
              {row.urls.map((one) => <span key={one.url}><Urls urls={[one.url]} /> <UrlState health={one} /></span>)}
            </p>
          )}
        </div>
        {runs && maintains && <Acts service={runs} />}
      </header>
      {runs && (runs.schedule ? <JobRuns key={runs.name} name={runs.name} /> : <Tasks key={runs.name} service={runs} />)}
      {row.catalogNames.map((name) => <Registered key={name} name={name} titled={!!runs} />)}
      {runs && <History key={runs.name} name={runs.name} stack={stack} hasLog={!runs.schedule} />}
    </>
  );
}

/** The graphs and the log of a Swarm service. */
function History({ name, stack, hasLog }: { name: string; stack: string | null; hasLog: boolean }) {
  const [period, showLogs] = usePeriod();
  const { answer: deploys } = useAnswer<DeployEntry[]>(stack ? `swarmer/stacks/${encodeURIComponent(stack)}` : "", 10_000);
  return (
    <>
      <Graphs query={`service=${encodeURIComponent(name)}`} deploys={deploys.value ?? []} showLogs={hasLog ? showLogs : undefined} />
      {hasLog && <Log title="Log" name={name} path={`swarmer/swarm/log/${encodeURIComponent(name)}`} period={period} />}
    </>
  );
}

/** What the catalog knows: where it is, and which checks fail. */
function Registered({ name, titled }: { name: string; titled: boolean }) {
  const found = useSignal<Instance[]>([]);
  // Again with every change of the catalog.
  useEffect(() => {
    const path = `health/service/${encodeURIComponent(name)}?stale`;
    void ask(path).then(async (answer) => (found.value = await answer.json())).catch(() => {});
  }, [name, services.value]);
  const instances = found.value;
  if (!instances.length) return null;
  const domain = `${status.value?.dc}.${status.value?.stack}`;
  const fails = (instance: Instance) => Number(worst(instance) === "critical");
  const sorted = [...instances].sort((one, other) => fails(other) - fails(one));
  return (
    <div class="split">
      <section class={stale.value ? "stale" : ""}>
        {titled && <div class="head"><h2>Registered as {name}</h2></div>}
        <table class="folds">
          <thead><tr>{["Node", "Address", "Tags"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
          <tbody>
            {sorted.map((instance) => ({ ...instance, state: stateOn(instance.Node.Node, worst(instance)) })).map(({ Node, Service, Checks, state }) => (
              <>
                <tr key={Node.Node + Service.ID}>
                  <td><Mark state={state} /> <a href={`#/nodes/${encodeURIComponent(Node.Node)}`}>{Node.Node}</a></td>
                  <td><Copy text={`${Service.Address || Node.Address}:${Service.Port}`} /></td>
                  <td>{Service.Tags.map((tag) => <span class="tag" key={tag}>{tag}</span>)}</td>
                </tr>
                {Checks.filter((check) => check.Status !== "passing").map((check) => (
                  <tr class="why" key={check.Name}>
                    <td colSpan={3}><p class="log"><span class="dim">{check.Name}</span><br /><CheckOutput check={check} /></p></td>
                  </tr>
                ))}
              </>
            ))}
          </tbody>
        </table>
      </section>
      <aside>
        <div class="head"><h2>DNS names</h2></div>
        <ul>
          <li><Copy text={`${name}.service.${domain}`} /></li>
          <li><Copy text={`${name}.service.consul`} /></li>
        </ul>
        {instances.some(fails) && <p class="dim small">DNS answers for both names leave out failing instances.</p>}
      </aside>
    </div>
  );
}
