import { type Member, type Service, leaderless, services, stale, stateOf, stateOn, status, useAnswer } from "./api";
import { type Event, Happened } from "./events";
import { Empty, Found, Mark, Rows } from "./parts";
import { UpgradeRuns } from "./upgrade";

/** Above this a table has no room for names. */
const TABLE = 24;

function count(number: number, one: string) {
  return `${number} ${one}${number === 1 ? "" : "s"}`;
}

/** The answer: what the cluster's verdict is, or which services fail in a cluster that is well. */
export function heading(): string {
  if (leaderless.value) return "No leader: writes fail, but services keep running";
  const findings = status.value?.findings ?? [];
  const fails = findings.filter((finding) => finding.severity === "fails").length;
  const warns = findings.length - fails;
  const parts = [fails && count(fails, "problem"), warns && count(warns, "warning")];
  const failing = services.value.filter((service) => passing(service).good < service.instances.length);
  if (!findings.length && failing.length) return failing.length === 1 ? `${failing[0]?.name} has failing instances` : `${failing.length} services have failing instances`;
  return parts.filter(Boolean).join(", ") || "Healthy";
}

export function passing(service: Service) {
  const good = service.instances.filter(([, check]) => check !== "critical").length;
  return { good, all: service.instances.length };
}

/** Those that fail come first. */
export function sorted(all: Service[]): Service[] {
  const fails = (service: Service) => Number(passing(service).good < service.instances.length);
  return [...all].sort((one, other) => fails(other) - fails(one));
}

/** `worker-5`, of which a narrow table keeps `w5`. */
function Name({ name }: { name: string }) {
  const [, first, middle, last] = /^(.)(.*?)(\d*)$/.exec(name) ?? [];
  return (
    <a href={`#/nodes/${encodeURIComponent(name)}`} title={name}>
      {first}
      {last ? <span class="mid">{middle}</span> : middle}
      {last}
    </a>
  );
}

function Grid({ members, found }: { members: Member[]; found: Service[] }) {
  const findings = status.value?.findings ?? [];
  return (
    <table class="grid">
      <colgroup>
        <col class="name" />
        {members.map((member) => <col key={member.name} />)}
        <col class="sum" />
      </colgroup>
      <thead>
        <tr>
          <th scope="col">Service</th>
          {members.map((member) => {
            const state = stateOf(member, findings);
            return (
              <th scope="col" key={member.name} class={state === "gone" ? "out" : ""}>
                {state !== "ok" && <Mark state={state} />}
                <Name name={member.name} />
              </th>
            );
          })}
          <th scope="col" class="num">Healthy</th>
        </tr>
      </thead>
      <Rows
        all={found}
        columns={members.length + 2}
        row={(service) => {
          const { good, all } = passing(service);
          return (
            <tr key={service.name}>
              <th scope="row"><a href={`#/services/${encodeURIComponent(service.name)}`}>{service.name}</a></th>
              {members.map((member) => {
                const here = service.instances.filter(([node]) => node === member.name);
                const out = member.status === "alive" ? "" : "out ";
                return (
                  <td key={member.name} class={out + (here.length ? "" : "none")}>
                    {here.map(([, check], at) => <Mark key={at} state={stateOn(member.name, check)} />)}
                  </td>
                );
              })}
              <td class="num">{good === all ? all : <b class={good ? "warn" : "bad"}>{good} of {all}</b>}</td>
            </tr>
          );
        }}
      />
    </table>
  );
}

/** One cell is one node. */
function Field({ members }: { members: Member[] }) {
  const findings = status.value?.findings ?? [];
  return (
    <div class="field">
      {["server", "worker"].map((role) => (
        <>
          <span class="dim">{role}s</span>
          <span class="cells">
            {members.filter((member) => member.role === role).map((member) => (
              <i key={member.name} class={stateOf(member, findings)} title={member.name} />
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
  const managers = engines.filter((role) => role === "manager").length;
  const lacking = of("images_missing").filter((missing) => missing && missing !== "0").length;
  // Only the leader knows who votes.
  const voters = seen.leader ? `${seen.voters.length} of ${seen.expect ?? "?"}` : `${seen.expect ?? "?"} expected`;
  const versions = [...new Set(seen.members.map((member) => member.version))];
  return (
    <section>
      <div class="head"><h2>Cluster</h2></div>
      <dl class="kv">
        <dt>Leader</dt><dd>{seen.leader ?? <b class="bad">none for {leaderless.value}</b>}</dd>
        <dt>Voters</dt><dd>{voters}</dd>
        <dt>Swarm</dt>
        <dd>{managers ? `${managers} managers, ${engines.filter((role) => role === "worker").length} workers` : "off"}</dd>
        <dt>Images</dt><dd>{lacking ? `still replicating to ${count(lacking, "server")}` : "replicated to every server"}</dd>
        <dt>Version</dt><dd>{versions.join(", ")}</dd>
      </dl>
    </section>
  );
}

function WhatChanged() {
  const { answer } = useAnswer<Event[]>("swarmer/events?limit=6");
  if (!answer.value?.length) return null;
  return (
    <section>
      <div class="head"><h2>Recent events</h2><a class="dim small" href="#/events">All events</a></div>
      <ul class="list">
        {answer.value.map((event) => <li key={event.index}><Happened event={event} /></li>)}
      </ul>
    </section>
  );
}

/** Names the first few. */
function Failing({ services }: { services: Service[] }) {
  const shown = services.slice(0, 5);
  return (
    <>
      {shown.map((service, at) => {
        const { good, all } = passing(service);
        return <span key={service.name}>{at > 0 && ", "}<a href={`#/services/${encodeURIComponent(service.name)}`}>{service.name}</a>: {good} of {all} instances healthy</span>;
      })}
      {services.length > shown.length && `, and ${count(services.length - shown.length, "more service")}`}.
    </>
  );
}

export function Overview() {
  const seen = status.value;
  if (!seen) return null;
  const members = [...seen.members].sort((one, other) => one.role.localeCompare(other.role));
  const found = sorted(services.value);
  const failing = found.filter((service) => passing(service).good < service.instances.length);
  return (
    <div class="split">
      <div class="stack">
        <section>
          <h1>{heading()}</h1>
          <p class="dim">
            {leaderless.value && `There has been no leader for ${leaderless.value}, so this page shows the last known state. DNS and API reads use the same state, and may return instances that have since become unreachable. `}
            {failing.length ? <Failing services={failing} /> : !leaderless.value && "All service instances are healthy."}
          </p>
          <UpgradeRuns />
          <ul aria-live="polite">
            {seen.findings.map((finding) => <Found key={finding.subject + finding.problem} finding={finding} />)}
          </ul>
        </section>
        <section class={stale.value ? "stale" : ""}>
          <div class="head"><h2>{count(found.length, "service")} on {count(members.length, "node")}</h2></div>
          {members.length > TABLE ? <Field members={members} /> : found.length > 0 && <Grid members={members} found={found} />}
          {found.length === 0 && (
            <Empty title="No services yet">Containers with a published port are registered as services, for example: docker run -d -P -e SERVICE_NAME=web …</Empty>
          )}
        </section>
      </div>
      <aside class="stack"><Facts /><WhatChanged /></aside>
    </div>
  );
}
