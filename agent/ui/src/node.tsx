// One node: what fails on it, what runs on it, and what can be done to it.
import { type State, type Risk, accepting, ago, ask, describe, hasLeader, operator, seesCluster, silent, stale, stateOn, status, useAnswer } from "./api";
import { Graphs } from "./graphs";
import { Log } from "./log";
import { remove } from "./nodes";
import { confirm } from "./dialog";
import { type Check, CheckOutput, ConditionMark, Copy, Empty, Found, Mark, Share, say } from "./parts";

interface SwarmNode {
  availability: "active" | "pause" | "drain";
  state: string;
  engine: string;
  memory: number;
  tasks: { service: string; image: string; state: string; global: boolean }[];
}

const fails = (check: Check) => check.Status !== "passing";

/** What Docker says of a task. */
const TASKS: Record<string, State> = { running: "ok", complete: "ok", failed: "bad", rejected: "bad", orphaned: "gone" };

export function NodePage({ name }: { name: string }) {
  const { answer: checks } = useAnswer<Check[]>(`health/node/${encodeURIComponent(name)}?stale`);
  const seen = status.value;
  const member = seen?.members.find((one) => one.name === name);
  if (!seen) return null;
  if (!member) return <Empty title={`Node ${name} not found`}>The node was removed or has never joined the cluster. <a href="#/nodes">All nodes</a></Empty>;
  const findings = seen.findings.filter(({ subject, cause }) => subject === name && !cause);
  const failing = checks.value?.filter(fails).length;
  const { disk_free, disk_size, clock_offset, swarm } = member.report;
  const facts: [string, preact.ComponentChildren][] = [
    ["Role", member.leader ? "server, leader" : member.voter ? "server, voter" : member.role],
    ["Address", <Copy text={member.address} />],
    ["Version", member.version],
    ["Lease", member.lease_age !== null && `renewed ${ago(member.lease_age)} ago`],
    ["Clock offset", clock_offset && `${clock_offset} ms`],
    ["Disk used", disk_size && <Share free={disk_free} size={disk_size} />],
    ["Swarm", swarm],
  ];
  return (
    <>
      <header>
        <div>
          <h1><ConditionMark condition={member.condition} /> {name}: {describe(member)}</h1>
          {!hasLeader.value && <p class="dim">The cluster has no leader, so the checks and tasks below are the last known ones.</p>}
        </div>
        <div class="acts">
          <a class="btn" href={`#/events/${encodeURIComponent(name)}`}>Events</a>
          {operator && <button disabled={!!stale.value} title={stale.value} onClick={() => void remove(member, `${seen.stack}:${seen.dc}`).catch((error: Error) => say(error.message))}>Remove…</button>}
        </div>
      </header>
      {findings.length > 0 && <ul class="findings">{findings.map((finding) => <Found key={finding.problem} finding={finding} />)}</ul>}
      <div class="split">
        <div class="stack">
          {seesCluster && <Graphs query={`node=${encodeURIComponent(name)}`} />}
          {seesCluster && <Tasks name={name} />}
          <section class={stale.value ? "stale" : ""}>
            <div class="head"><h2>Checks{!!failing && `: ${failing} not passing`}</h2></div>
            <table class="folds">
              <tbody>
                {[...(checks.value ?? [])].sort((one, other) => Number(fails(other)) - Number(fails(one))).map((check) => (
                  <>
                    <tr key={check.CheckID}><td><Mark state={stateOn(name, check.Status)} /> {check.Name}</td><td>{check.ServiceName && <a href={`#/services/${encodeURIComponent(check.ServiceName)}`}>{check.ServiceName}</a>}</td></tr>
                    {fails(check) && <tr class="why"><td colSpan={2}><p class="log"><CheckOutput check={check} /></p></td></tr>}
                  </>
                ))}
              </tbody>
            </table>
          </section>
          {operator && <Log title="Agent log" name={name} path={`swarmer/agent-log/${encodeURIComponent(name)}`} />}
        </div>
        <aside>
          <dl class="kv">{facts.filter(([, value]) => value).map(([title, value]) => <><dt>{title}</dt><dd>{value}</dd></>)}</dl>
        </aside>
      </div>
    </>
  );
}

const WORK = { active: "accepts new tasks", pause: "is paused and accepts no new tasks", drain: "is drained" };

/** What the Swarm runs here, and whether it may run more. */
function Tasks({ name }: { name: string }) {
  const path = `swarmer/swarm/nodes/${encodeURIComponent(name)}`;
  const { answer, refused } = useAnswer<SwarmNode>(path);
  if (!answer.value) return refused.value ? <p class="dim">Cannot load this node's Swarm tasks: {refused.value}</p> : null;
  const { availability, tasks, engine, memory } = answer.value;
  const moving = [...new Set(tasks.filter(({ global }) => !global).map(({ service }) => service))];
  const set = (to: SwarmNode["availability"], title: string, costs: string[]) => () => {
    const act = (_: string, accepted: Risk[]) => ask(accepting(`${path}?availability=${to}`, accepted), { method: "PUT" }).then(() => say(`${name} ${WORK[to]}`));
    confirm({ title: `${title} ${name}?`, costs, button: `${title} ${name}`, act });
  };
  const drain = moving.length ? `The tasks of ${moving.join(", ")} stop on this node and start on other nodes. Pinned volumes move with them. Data in other volumes stays on this node.` : "No tasks need to move.";
  return (
    <section class={stale.value ? "stale" : ""}>
      <div class="head">
        <h2>Swarm tasks</h2>
        {operator && (
          <span class="acts">
            {availability !== "active" && <button disabled={!!stale.value} onClick={set("active", "Activate", ["The node accepts new tasks again. Tasks that moved to other nodes stay there."])}>Activate…</button>}
            {availability === "active" && <button disabled={!!stale.value} onClick={set("pause", "Pause", ["The node keeps its running tasks, but accepts no new ones."])}>Pause…</button>}
            {availability !== "drain" && <button disabled={!!stale.value} onClick={set("drain", "Drain", [drain])}>Drain…</button>}
          </span>
        )}
      </div>
      <p class="dim">This node {WORK[availability]}. Docker {engine}, {Math.round(memory / 1e9)} GB of memory.</p>
      <table class="folds">
        <tbody>
          {tasks.map(({ service, image, state }, at) => (
            <tr key={service + at}><td><Mark state={hasLeader.value && !silent.value.has(name) ? (TASKS[state] ?? "busy") : "gone"} /> <a href={`#/services/${encodeURIComponent(service)}`}>{service}</a></td><td class="dim only-wide">{image}</td><td class="dim">{state}</td></tr>
          ))}
        </tbody>
      </table>
      {!tasks.length && <p class="dim">No tasks are running on this node.</p>}
    </section>
  );
}
