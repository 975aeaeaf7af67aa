// The Swarm's services, and the changes that operators and maintainers can make to them.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { type Condition, type Health, type Risk, accepting, ask, operator, seesSwarm, stale, status, useAnswer } from "./api";
import { type Question, confirm } from "./dialog";
import { Copy, say } from "./parts";
import { quote } from "./text";

export interface UrlHealth {
  url: string;
  condition: Condition;
  reason: string | null;
  /** How long the problem has lasted, if known. */
  since: number | null;
}

export interface SwarmService {
  name: string;
  /** What it is called in the catalog, if it says so. */
  registered: string | null;
  image: string;
  /** `null`: one on each node. */
  replicas: number | null;
  running: number;
  desired: number;
  /** Tasks that have ended well and do not run again, as those of a job. */
  ended: number;
  update: string | null;
  errors: { node: string; error: string }[];
  stack: string | null;
  url_health: UrlHealth[];
  /** The nodes on which its tasks run. */
  nodes: string[];
  /** Like `running`, but without the tasks that are stopping or on unreachable nodes. */
  available: number;
  /** The number of failed tasks of the current version that Swarm still lists. */
  restarts: number;
  health: Health;
  reason: string | null;
  /** For how long it has been failing, if known. */
  since: number | null;
  /** It is a job whose schedule is paused. */
  paused: boolean;
  /** The cron expression of a scheduled job. */
  schedule: string | null;
}

/** Docker's states of a service's update. */
const UPDATE_STATES: Record<string, string> = {
  updating: "An update is in progress.",
  paused: "The update was paused after a failure.",
  completed: "The last update has completed.",
  rollback_started: "The update is being rolled back.",
  rollback_paused: "The rollback was paused after a failure.",
  rollback_completed: "The last update was rolled back.",
};

/** `update` is Docker's state, followed by its message. */
export const describeUpdate = (update: string): string => UPDATE_STATES[update.split(":")[0] ?? ""] ?? update;

export const withoutDigest = (image: string) => image.replace(/@.*/, "");

/** Requests nothing for a client without credentials. */
export function useSwarm() {
  return useAnswer<SwarmService[]>(seesSwarm ? "swarmer/swarm/services/" : "");
}

interface ChangeCheck {
  refusal: { problem: string; next: string } | null;
  risks: string[];
  risk_codes: string[];
  start_first_risk: string | null;
}

/** Asks the server for the risks of a change, as `swarmer scale` and `swarmer restart` do. */
async function checkChange(name: string, query: string): Promise<Risk[]> {
  const { refusal, risks, risk_codes, start_first_risk }: ChangeCheck = await (await ask(`swarmer/swarm/change-check/${encodeURIComponent(name)}?${query}`)).json();
  if (refusal) throw new Error(`${refusal.problem}. ${refusal.next}`);
  const found = risks.map((what, index) => ({ code: risk_codes[index] ?? "", what }));
  const advice = query === "restart" ? ` \`swarmer restart ${quote(name)}\` stops the old container first.` : "";
  if (start_first_risk) found.push({ code: "writer_added", what: start_first_risk + advice });
  return found;
}

/** What can be done to a service: a question, and the change in the words of the API. */
function acts({ name, image, replicas, nodes, stack, schedule }: SwarmService, cluster: string) {
  const change = (query: (value: string) => string, done: (value: string) => string): Pick<Question, "check" | "act"> => ({
    check: (value) => checkChange(name, query(value)),
    act: (value, accepted) => ask(accepting(`swarmer/swarm/services/${encodeURIComponent(name)}?${query(value)}`, accepted), { method: "PUT" }).then(() => say(done(value))),
  });
  const count = replicas === null ? "a replica on each node" : `${replicas} ${replicas === 1 ? "replica" : "replicas"}`;
  const present = `${name} has ${count} of ${withoutDigest(image)}${nodes.length ? `, running on ${nodes.join(", ")}` : ""}.`;
  const scale: Question = {
    title: `Scale ${name} on ${cluster} to how many replicas?`,
    costs: [present, ...(stack ? [`The next deploy of ${stack} resets the number to that in its Compose file.`] : [])],
    field: { label: "Replicas", value: String(replicas) },
    button: `Scale ${name}`,
    ...change((count) => `replicas=${encodeURIComponent(count)}`, (count) => `Scaling ${name} to ${count} ${count === "1" ? "replica" : "replicas"}`),
    check: async (count) => {
      if (!/^\d{1,9}$/.test(count)) throw new Error("Enter the number of replicas as a whole number, such as 0 or 3.");
      return checkChange(name, `replicas=${count}`);
    },
  };
  const restart: Question = {
    title: `Restart ${name} on ${cluster}?`,
    costs: [present, "Its containers are replaced according to its update policy. Its configuration does not change."],
    button: `Restart ${name}`,
    ...change(() => "restart", () => `Restarting ${name}`),
  };
  const remove: Question = {
    title: `Remove ${name} from ${cluster}?`,
    costs: [schedule ? "The schedule ends, and the job's configuration and history are deleted. A run in progress finishes." : "All replicas stop, and the service's configuration is deleted. Volumes stay on their nodes."],
    button: `Remove ${name}`,
    risk: true,
    act: async () => {
      await ask(`swarmer/swarm/services/${encodeURIComponent(name)}`, { method: "DELETE" });
      location.hash = "#/services";
    },
  };
  const run: Question = {
    title: `Run ${name} on ${cluster} now?`,
    costs: ["A scheduled run that is due while this one is still running is skipped."],
    button: `Run ${name}`,
    act: () => ask(`swarmer/jobs/${encodeURIComponent(name)}`, { method: "PUT" }).then(() => say(`Started a run of ${name}`)),
  };
  const removal: [string, Question][] = operator ? [["Remove…", remove]] : [];
  if (schedule) return [["Run now…", run], ...removal] satisfies [string, Question][];
  const all: [string, Question][] = [["Scale…", scale], ["Restart…", restart], ...removal];
  return replicas === null ? all.slice(1) : all;
}

export function Acts({ service }: { service: SwarmService }) {
  const cluster = `${status.value?.stack}:${status.value?.dc}`;
  return (
    <div class="acts">
      {acts(service, cluster).map(([title, question]) => (
        <button key={title} disabled={!!stale.value} title={stale.value} onClick={() => confirm(question)}>{title}</button>
      ))}
    </div>
  );
}

/** The file that would make it. Browsers only copy at once, so it is asked for beforehand. */
export function AsCompose({ service: { name, image, replicas, update } }: { service: SwarmService }) {
  const file = useSignal("");
  useEffect(() => {
    const asked = ask(`swarmer/swarm/services/${encodeURIComponent(name)}`).then((answer) => answer.json());
    void asked.then(({ compose }) => (file.value = compose)).catch(() => {});
  }, [name, image, replicas, update]);
  return file.value ? <Copy dim text={file.value} as="Copy as Compose" /> : null;
}
