// How far `swarmer upgrade` is: which machine, which step, for how long. The command runs on an operator's machine.
import { type Member, Refused, type State, ago, ask, now, operator, stale, status, useAnswer } from "./api";
import { type Question, confirm } from "./dialog";
import { Copy, Empty, ForOperators, Mark, Rows, say } from "./parts";
import type { SwarmService } from "./swarm";

/** In the words of `swarmer upgrade status`. */
const STEPS = {
  waits: "pending",
  empties: "draining",
  leaves: "leaving the cluster",
  is_replaced: "being replaced",
  joins: "waiting for the new node",
  fetches: "downloading the package",
  installs: "installing the package",
  is_watched: "monitoring",
  done: "done",
  left_out: "skipped",
};

interface Machine {
  name: string;
  role: string;
  /** Of the member that it was. */
  id: string;
  version: string;
  step: { is: keyof typeof STEPS; why?: string };
  since: number;
  /** How many replicas these services are to have again. */
  more?: Record<string, number>;
  /** In an in-place upgrade: the node's availability before the drain. */
  update?: { availability: string | null };
  /** The new member. */
  successor?: string;
}

/** Its times are those of the machine where the command runs. */
interface Roll {
  begun: number;
  state: { is: "running" | "paused" | "stopped" | "ended"; why?: string };
  machines: Machine[];
  driver: { heard: number };
  /** What the command does or waits for, in its words. */
  now?: string;
}

interface Kept {
  Index: number;
  Roll: Roll | null;
}

const PATH = "swarmer/upgrade/roll";
/** A command that was not heard for so long is gone. */
const SILENT = 20_000;
/** What a node's engine is while it is in the Swarm. */
const IN_SWARM = ["manager", "worker", "no-quorum"];

const since = (time: number) => ago(Math.max(0, now.value - time));
const isInHand = ({ step }: Machine) => !["waits", "done", "left_out"].includes(step.is);
const isDriven = ({ driver }: Roll) => now.value - driver.heard <= SILENT;
const count = ({ machines }: Roll, step: keyof typeof STEPS) => machines.filter(({ step: { is } }) => is === step).length;
const far = (roll: Roll) => `${count(roll, "done")} of ${roll.machines.length} nodes done`;
const member = (id?: string): Member | undefined => status.value?.members.find((one) => one.id === id);

/** The answer to how far it is. */
function verdict(roll: Roll): string {
  const hand = roll.machines.find(isInHand);
  const { is, why } = roll.state;
  if (is === "stopped") return `The upgrade stopped: ${why}`;
  if (is === "paused") return hand && isDriven(roll) ? `The upgrade pauses after ${hand.name}: ${far(roll)}` : `The upgrade is paused: ${far(roll)}`;
  return isDriven(roll) ? `Upgrading: ${far(roll)}` : `The upgrade is stalled: ${far(roll)}`;
}

/** The command writes there too, every few seconds: then this is done again with what it wrote. */
async function change(to: (roll: Roll) => void, tries = 5): Promise<Kept> {
  const { Index, Roll }: Kept = await (await ask(PATH)).json();
  if (!Roll) throw new Error("The upgrade no longer exists");
  to(Roll);
  try {
    const answer = await ask(PATH, { method: "PUT", body: JSON.stringify({ Index, Roll }) });
    return { ...(await answer.json()), Roll };
  } catch (error) {
    if (tries > 1 && error instanceof Refused && error.status === 400) return change(to, tries - 1);
    throw error;
  }
}

/** Undoes the drain of a node, as `swarmer upgrade abort` does. */
async function fill({ id, more = {}, update }: Machine) {
  const node = member(id);
  if (!node || !IN_SWARM.includes(node.report.engine_role ?? "")) return;
  const put = (path: string) => ask(`swarmer/swarm/${path}`, { method: "PUT" });
  await put(`nodes/${encodeURIComponent(node.name)}?availability=${update?.availability ?? "active"}`);
  const services: SwarmService[] = await (await ask("swarmer/swarm/services/")).json();
  for (const { name, replicas } of services) {
    // The drain has added one replica. A service that was scaled or removed since then is left alone.
    if (replicas !== null && more[name] === replicas - 1) await put(`services/${encodeURIComponent(name)}?replicas=${replicas - 1}`);
  }
}

/** In this order: the command would move its tasks again until it knows that it is over. */
async function end(): Promise<Kept> {
  const kept = await change((roll) => (roll.state = { is: "ended" }));
  const hand = kept.Roll?.machines.find(({ step }) => step.is === "empties");
  if (!hand) return kept;
  await fill(hand);
  return change(({ machines }) => {
    const machine = machines.find(({ id }) => id === hand.id);
    if (machine) Object.assign(machine, { step: { is: "waits" }, since: Date.now(), more: {} });
  });
}

/** What becomes of the machine in hand if nobody goes on. */
function left({ name, step }: Machine): string {
  if (step.is === "empties") return `${name} accepts tasks again.`;
  if (step.is === "leaves") return `${name} still leaves the cluster. You must create its replacement yourself.`;
  if (step.is === "is_replaced") return `${name} has left the cluster. You must create its replacement yourself.`;
  if (step.is === "fetches" || step.is === "installs") return `${name} either finishes installing the package or keeps its previous version.`;
  return `The upgrade stops monitoring the health of ${name} or its replacement.`;
}

function Acts({ roll, show }: { roll: Roll; show: (kept: Kept) => void }) {
  const cluster = `${status.value?.stack}:${status.value?.dc}`;
  const hand = roll.machines.find(isInHand);
  const [waiting, done] = [count(roll, "waits"), count(roll, "done")];
  const after = hand ? `Pause after ${hand.name}` : "Pause";
  const rest = `${waiting} of ${roll.machines.length} nodes ${waiting === 1 ? "keeps" : "keep"} the old version`;
  const pause: Question = {
    title: `Pause the upgrade of ${cluster}${hand ? ` after ${hand.name}` : ""}?`,
    costs: [`${hand ? `The upgrade of ${hand.name} finishes first. ` : ""}${rest} until you run swarmer upgrade resume.`],
    button: after,
    act: async () => {
      const kept = await change((roll) => {
        if (roll.state.is !== "running") throw new Error("The upgrade is no longer running");
        roll.state = { is: "paused" };
      });
      show(kept);
      const hand = kept.Roll?.machines.find(isInHand);
      say(hand ? `The upgrade will pause after ${hand.name}` : "Paused the upgrade");
    },
  };
  const costs = [hand && left(hand), waiting && `${rest}.`, done && "The next upgrade replaces all nodes, including those that are already done."];
  const over: Question = {
    title: `End the upgrade of ${cluster}?`,
    costs: costs.filter((cost) => typeof cost === "string"),
    button: "End the upgrade",
    risk: true,
    act: () => end().then(show),
  };
  return (
    <div class="acts">
      {roll.state.is === "running" && isDriven(roll) && waiting > 0 && <button disabled={!!stale.value} title={stale.value} onClick={() => confirm(pause)}>{after}…</button>}
      <button disabled={!!stale.value} title={stale.value} onClick={() => confirm(over)}>End…</button>
    </div>
  );
}

/** What happens now, or what to do. */
function Now({ roll }: { roll: Roll }) {
  const hand = roll.machines.find(isInHand);
  const command = <Copy text={`swarmer upgrade resume --cluster ${status.value?.stack}:${status.value?.dc}`} />;
  const { is } = roll.state;
  if (is === "stopped") return <p>Fix the problem, then run {command} with the options that the upgrade was started with.</p>;
  if (isDriven(roll) && (hand || is === "running")) {
    return <p>{hand ? `${roll.now || `${hand.name}: ${STEPS[hand.step.is]}`} (for ${since(hand.since)}).` : "The next node is upgraded once the cluster has no new failures."} The upgrade started {since(roll.begun)} ago.</p>;
  }
  return <p>{is === "running" && `The upgrade command last reported ${since(roll.driver.heard)} ago and seems to have exited. `}To continue, run {command} with the options that the upgrade was started with.</p>;
}

function markOf(machine: Machine, roll: Roll): [State, string] {
  const { is } = machine.step;
  if (is === "done") return ["ok", "done"];
  if (is === "left_out") return ["warn", "skipped"];
  if (is === "waits") return ["todo", "not started"];
  if (roll.state.is === "ended") return ["warn", "not finished"];
  return roll.state.is === "stopped" ? ["bad", "stopped"] : ["busy", "in progress"];
}

/** The heading says the same. */
function Bar({ roll }: { roll: Roll }) {
  const { machines, state } = roll;
  const [done, hand] = [count(roll, "done"), machines.filter(isInHand).length];
  const parts = Object.entries({ done, [state.is === "stopped" ? "stopped" : "hand"]: hand, rest: machines.length - done - hand }).filter(([, count]) => count);
  return <div class="bars" aria-hidden="true">{parts.map(([name, count]) => <i key={name} class={name} style={{ flexGrow: count }} />)}</div>;
}

function Machines({ roll }: { roll: Roll }) {
  const isOver = roll.state.is === "ended";
  return (
    <section class={stale.value ? "stale" : ""}>
      <table class="folds">
        <thead><tr>{["Node (in upgrade order)", "Role", "Old version", "Step", "Time in step"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
        <Rows
          all={roll.machines}
          columns={5}
          row={(machine) => {
            const { id, name, role, version, step, successor } = machine;
            const [state, word] = markOf(machine, roll);
            // Where names are given anew, it has another one.
            const [old, next] = [member(id), member(successor)];
            const here = next ?? old;
            const goes = isInHand(machine) && !isOver;
            return (
              <tr key={id}>
                <td><Mark state={state} word={word} /> {here?.name === name ? <a href={`#/nodes/${encodeURIComponent(name)}`}>{name}</a> : name}</td>
                <td class="dim">{step.is === "waits" && old?.leader && !isOver ? "leader (upgraded last)" : role}</td>
                <td class="dim nb" data-of="Old version">{version}</td>
                <td><div>{isOver && step.is === "waits" ? "not upgraded" : STEPS[step.is]}{step.why && `: ${step.why}`}{next && next.name !== name && <>, replaced by <a href={`#/nodes/${encodeURIComponent(next.name)}`}>{next.name}</a></>}</div></td>
                <td class="dim nb" data-of={goes ? "Time in step" : undefined}>{goes && since(machine.since)}</td>
              </tr>
            );
          }}
        />
      </table>
    </section>
  );
}

/** In one line, for other pages; nothing if none runs. */
export function UpgradeRuns() {
  const { answer } = useAnswer<Kept>(operator ? PATH : "");
  const roll = answer.value?.Roll;
  if (!roll || roll.state.is === "ended") return null;
  const isStuck = roll.state.is === "stopped" || (roll.state.is === "running" && !isDriven(roll));
  return <p class="runs"><Mark state={isStuck ? "warn" : "busy"} word={isStuck ? "stopped" : "in progress"} /> <a href="#/upgrade">{verdict(roll)}</a></p>;
}

export function Upgrade() {
  const { answer, refused, change } = useAnswer<Kept>(operator ? PATH : "");
  if (!operator) return <ForOperators what="Upgrades" />;
  if (refused.value && !answer.value) return <Empty title="Cannot load the upgrade's status">{refused.value}</Empty>;
  if (!answer.value) return <p class="dim">Loading the upgrade's status…</p>;
  const roll = answer.value.Roll;
  if (roll && roll.state.is !== "ended") {
    return (
      <>
        <header><div><h1>{verdict(roll)}</h1><Now roll={roll} /></div><Acts roll={roll} show={(kept) => change(() => kept)} /></header>
        <Bar roll={roll} />
        <Machines roll={roll} />
      </>
    );
  }
  const hand = roll?.machines.find(isInHand);
  return (
    <>
      <header>
        <div>
          <h1>No upgrade is running</h1>
          <p>To start a rolling upgrade, run <Copy text={`swarmer upgrade --cluster ${status.value?.stack}:${status.value?.dc}`} /> on your machine. After you confirm, the nodes are replaced one at a time by machines with a new image. The command tells you which machine to replace next, or replaces it for you with --replace COMMAND.</p>
          {roll && <p>The last upgrade started {since(roll.begun)} ago: {far(roll)}. {hand && `${hand.name} was being upgraded when the upgrade ended. Check that the node is healthy.`}</p>}
        </div>
      </header>
      {roll && <Machines roll={roll} />}
    </>
  );
}
