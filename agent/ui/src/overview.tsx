import { type Finding, MARKS, type Member, hasOwnStacks, isSilent, leaderless, operator, role, stale, status, useAnswer } from "./api";
import { type Event, Happened, entries } from "./events";
import { Empty, Found } from "./parts";
import { ServiceLink } from "./service-cells";
import { ServiceGrid } from "./service-grid";
import { type ServiceList, type ServiceRow, summarize, useServiceList } from "./service-rows";
import { UpgradeRuns } from "./upgrade";

/** Above this a table has no room for names. */
const TABLE = 24;

function count(number: number, one: string) {
  return `${number} ${one}${number === 1 ? "" : "s"}`;
}

/** Counts the cluster's findings, without those that are consequences of others. The text is empty if there are none. */
export function problems(): string {
  if (leaderless.value) return "No leader: writes fail, but services keep running";
  const findings = status.value?.findings.filter(({ cause }) => !cause) ?? [];
  const fails = findings.filter((finding) => finding.severity === "fails").length;
  const warns = findings.length - fails;
  return [fails && count(fails, "problem"), warns && count(warns, "warning")].filter(Boolean).join(", ");
}

/** A service can fail before the server reports a finding for it, so the heading also considers the services. */
function heading(list: ServiceList): string {
  const known = list.coverage === "complete" || list.coverage === "partial";
  const settled = list.rows.every(({ health }) => health !== "failing" && health !== "starting");
  return problems() || (known && settled ? "Healthy" : summarize(list));
}

/** One cell is one node. */
function Field({ members }: { members: Member[] }) {
  return (
    <div class="field">
      {["server", "worker"].map((kind) => (
        <>
          <span class="dim">{kind}s</span>
          <span class="cells">
            {members.filter((member) => member.role === kind).map((member) => (
              <i key={member.name} class={MARKS[member.condition]} title={member.name} />
            ))}
          </span>
        </>
      ))}
    </div>
  );
}

function Facts() {
  const seen = status.value;
  if (!seen) return null;
  const of = (key: string) => seen.members.map((member) => member.report[key] ?? "");
  const engines = of("engine_role");
  const managers = engines.filter((engine) => engine === "manager").length;
  const lacking = of("images_missing").filter((missing) => missing && missing !== "0").length;
  // Only the leader knows who votes.
  const lost = seen.members.filter((member) => seen.voters.includes(member.name) && isSilent(member)).length;
  const voters = seen.leader ? `${seen.voters.length - lost} of ${Math.max(seen.voters.length, seen.expect ?? 0)}${lost ? `, ${lost} unreachable` : ""}` : `${seen.expect ?? "?"} expected`;
  const versions = [...new Set(seen.members.map((member) => member.version))];
  return (
    <section>
      <div class="head"><h2>Cluster</h2></div>
      <dl class="kv">
        <dt>Leader</dt><dd>{seen.leader ?? <b class="bad">none for {leaderless.value}</b>}</dd>
        <dt>Voters</dt><dd>{voters}</dd>
        <dt>Swarm</dt>
        <dd>{managers ? `${count(managers, "manager")}, ${count(engines.filter((engine) => engine === "worker").length, "worker")}` : engines.every((engine) => engine === "off") ? "off" : "unknown"}</dd>
        <dt>Images</dt><dd>{!seen.leader ? "unknown" : lacking ? `still replicating to ${count(lacking, "server")}` : "replicated to every server"}</dd>
        <dt>Version</dt><dd>{versions.join(", ")}</dd>
      </dl>
    </section>
  );
}

function WhatChanged() {
  const { answer } = useAnswer<Event[]>("swarmer/events?limit=30");
  if (!answer.value?.length) return null;
  return (
    <section>
      <div class="head"><h2>Recent events</h2><a class="dim small" href="#/events">All events</a></div>
      <ul class="list">
        {entries(answer.value).slice(0, 6).map((event) => <li key={event.index}><Happened event={event} /></li>)}
      </ul>
    </section>
  );
}

/** Names the first few. */
function Failing({ services }: { services: ServiceRow[] }) {
  const shown = services.slice(0, 5);
  return (
    <ul class="failing dim">
      {shown.map(({ key, name, swarm, healthy, wanted, reason }) => (
        <li key={key}>
          <ServiceLink name={name} />: {healthy < wanted ? `${healthy} of ${wanted} ${swarm ? "replicas" : "instances"} healthy` : "failing"}
          {reason && ` (${reason})`}
        </li>
      ))}
      {services.length > shown.length && <li><a href="#/services">and {count(services.length - shown.length, "more service")}</a></li>}
    </ul>
  );
}

export function Overview() {
  const list = useServiceList();
  const seen = status.value;
  if (!seen) return null;
  const { rows, coverage, note } = list;
  const members = [...seen.members].sort((one, other) => one.role.localeCompare(other.role));
  const stacks = new Set(rows.flatMap(({ stack }) => stack ?? [])).size;
  // A service that has a finding is not named a second time.
  const unreported = rows.filter(({ name, health }) => health === "failing" && !seen.findings.some(({ subject }) => subject === name || subject === `job ${name}`));
  const explained = (finding: Finding) => ({ ...finding, evidence: finding.evidence ?? rows.find(({ name }) => name === finding.subject)?.reason });
  const [title, summary] = [heading(list), summarize(list)];
  return (
    <div class="split">
      <div class="stack">
        <section>
          <h1>{title}</h1>
          <p class="dim">
            {leaderless.value
              ? `There has been no leader for ${leaderless.value}, so the state of the services is unknown. DNS and API reads use the last known state, and may return instances that have since become unreachable.`
              : summary !== title && coverage !== "loading" && rows.length > 0 && `${summary}.`}
          </p>
          {unreported.length > 0 && <Failing services={unreported} />}
          <UpgradeRuns />
          <ul aria-live="polite">
            {seen.findings.filter(({ cause }) => !cause).map((finding) => <Found key={finding.subject + finding.problem} finding={explained(finding)} />)}
          </ul>
        </section>
        {coverage !== "loading" && (
          <section class={stale.value || coverage === "failed" ? "stale" : ""}>
            <div class="head"><h2>{stacks > 0 && `${count(stacks, "stack")}, `}{rows.length || coverage !== "failed" ? count(rows.length, "service") : "Services"} on {count(members.length, "node")}</h2></div>
            {note && <p class="dim">{note}</p>}
            {members.length > TABLE && <Field members={members} />}
            {rows.length > 0 && <ServiceGrid rows={rows} members={members.length > TABLE ? null : members} />}
            {rows.length === 0 && coverage === "complete" && (
              <Empty title="No services yet">
                {operator && <><a href="#/deploy">Deploy a Compose file</a> to start a stack. </>}
                Containers with a published port are registered as services, for example: docker run -d -P -e SERVICE_NAME=web …
              </Empty>
            )}
          </section>
        )}
      </div>
      {role !== "deployer" && <aside class="stack">{!hasOwnStacks && <Facts />}<WhatChanged /></aside>}
    </div>
  );
}
