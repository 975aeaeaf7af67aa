// What the page asks of the agent that serves it. Times are in milliseconds.
import { computed, signal, useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";

export type State = "ok" | "warn" | "bad" | "gone" | "busy" | "todo";

/** The server's verdict on a node or a URL. */
export type Condition = "healthy" | "warning" | "failing" | "starting" | "stopped" | "leaving" | "unreachable" | "unknown";
export type Health = "healthy" | "starting" | "failing" | "completed" | "stopped" | "scheduled" | "unknown";

export const MARKS: Record<Condition | Health, State> = {
  healthy: "ok", completed: "ok", scheduled: "ok", warning: "warn", failing: "bad", starting: "busy", stopped: "todo", leaving: "todo", unreachable: "gone", unknown: "gone",
};

export interface Finding {
  severity: "fails" | "warns";
  subject: string;
  problem: string;
  since?: number;
  evidence?: string;
  cost?: string;
  next?: string;
  /** The parts of `next` in their order, if it has several. */
  steps?: string[];
  /** The subject and problem of the finding of which this one is only a consequence. */
  cause?: string;
}

export interface Member {
  id: string;
  name: string;
  role: string;
  status: string;
  address: string;
  version: string;
  leader: boolean;
  voter: boolean;
  condition: Condition;
  lease_age: number | null;
  since: number;
  services: number;
  report: Record<string, string>;
}

export interface Status {
  stack: string;
  dc: string;
  node: string;
  expect: number | null;
  leader: string | null;
  leader_contact: number;
  voters: string[];
  members: Member[];
  time: number;
  findings: Finding[];
  problem?: string;
}

/** Each instance is a node's name and what the worst of its checks says. */
export interface Service {
  name: string;
  health: Health;
  instances: [string, "passing" | "warning" | "critical"][];
}

/** The server refuses a request until it names the code of each of its risks. */
export interface Risk {
  code: string;
  what: string;
}

export class Refused extends Error {
  /** `code` is that of the header `X-Swarmer-Error`. `risks` are those that the request has not accepted. */
  constructor(readonly status: number, text: string, readonly code = "", readonly risks: Risk[] = []) {
    super(text.trim() || `The agent returned HTTP ${status}`);
  }
}

async function refusal(answer: Response): Promise<Refused> {
  const code = answer.headers.get("X-Swarmer-Error") ?? "";
  // An HTML page comes from a load balancer in front of the agent.
  if (answer.headers.get("Content-Type")?.startsWith("text/html")) return new Refused(answer.status, "");
  // Consul's text for a request that is too large ends with a link to Consul's manual.
  if (answer.status === 413) return new Refused(413, (await answer.text()).replace(/ See https:\S+/, ""), code);
  if (code !== "risk_not_accepted") return new Refused(answer.status, await answer.text(), code);
  const { risks }: { risks: Risk[] } = await answer.json();
  return new Refused(answer.status, `Nothing was changed. ${risks.map(({ what }) => what).join(" ")}`, code, risks);
}

/** Receives a whole response. Throws the agent's refusal, or a sentence in place of the browser's network error. */
async function send(path: string, init: RequestInit): Promise<Response> {
  let answer: Response;
  try {
    answer = await fetch(`../v1/${path}`, init);
    await answer.clone().arrayBuffer();
  } catch (cause) {
    throw new Error(init.signal?.aborted ? "The agent did not respond in time." : "The connection to the agent failed. Check your network, and that the agent is running.", { cause });
  }
  if (!answer.ok) throw await refusal(answer);
  return answer;
}

/** Adds the codes of the accepted risks to a request's path. */
export function accepting(path: string, risks: Risk[]): string {
  const codes = [...new Set(risks.map(({ code }) => code).filter(Boolean))];
  return codes.length ? `${path}${path.includes("?") ? "&" : "?"}accept=${encodeURIComponent(codes.join())}` : path;
}

// `swarmer ui` prints a URL with a key, and forwards the requests that carry this key with its own credentials.
const KEY = /^#key=([\w-]+)$/.exec(location.hash)?.[1];
if (KEY) {
  sessionStorage.setItem("key", KEY);
  history.replaceState(null, "", "#/");
}
// `swarmer ui --code` prints one with a code, which the agent changes into a token, once.
const CODE = /^#code=([\w-]+)$/.exec(location.hash)?.[1];
// A browser does not load the page again if such a URL is pasted into a tab that already shows the web UI.
addEventListener("hashchange", () => /^#(code|key)=[\w-]+$/.test(location.hash) && location.reload());
const key = sessionStorage.getItem("key");
const token = sessionStorage.getItem("token");

/** A client has no credentials. The role only decides what the web UI offers: the agent checks every request. */
export type Role = "operator" | "maintainer" | "deployer" | "viewer" | "stack-viewer" | "client";

/** The queries with which `swarmer ui` says that it has no operator's credentials. */
const QUERY_ROLES: Record<string, Role> = { "?view": "client", "?viewer": "viewer", "?stack-viewer": "stack-viewer", "?deployer": "deployer", "?maintainer": "maintainer" };

function findRole(): Role {
  if (token !== null) return QUERY_ROLES[`?${sessionStorage.getItem("role")}`] ?? "operator";
  return key === null ? "client" : (QUERY_ROLES[location.search] ?? "operator");
}

export const role = findRole();
export const operator = role === "operator";
export const restricted = !operator && role !== "client";
/** Whether this role may restart and scale services, run jobs and back up volumes. */
export const maintains = operator || role === "maintainer";
/** Whether this role may read stacks, the Swarm's services and jobs. A token that names stacks gets only those. */
export const seesSwarm = role !== "client";
/** Whether this role may also read the catalog, images, the proxy and the Swarm's nodes. */
export const seesCluster = operator || role === "viewer";
export const seesVolumes = seesSwarm && role !== "deployer";
export const hasOwnStacks = restricted && !seesCluster;
export const hasToken = token !== null;

/** Reloads the page with another token, or with none. The token is kept until the tab is closed. */
export function switchToken(next: string | null, nextRole = "operator"): void {
  sessionStorage.setItem("role", nextRole);
  if (next === null) sessionStorage.removeItem("token");
  else sessionStorage.setItem("token", next);
  location.reload();
}

/** The agent ends a login that a code has given. Any other token is only forgotten. */
export async function logOut(): Promise<void> {
  const isFromCode = token !== null && !token.startsWith("swarmer-");
  if (isFromCode) await send("swarmer/page/login", { method: "DELETE", body: token });
  switchToken(null);
}

/** Logs in if the agent accepts the token, and throws its refusal otherwise. */
export async function logInWith(next: string): Promise<void> {
  const answer = await send("swarmer/whoami", { headers: { "X-Consul-Token": next } });
  const identity: { role: string; stack: string | null } = await answer.json();
  switchToken(next, identity.role === "viewer" && identity.stack ? "stack-viewer" : identity.role);
}

/** Why this page may not even read. */
export const denied = signal("");

async function logIn(code: string) {
  history.replaceState(null, "", "#/");
  const answer = await send("swarmer/page/login", { method: "PUT", body: code });
  switchToken((await answer.json()).Token);
}

const headers = { ...(key && { "X-Swarmer-Key": key }), ...(token && { "X-Consul-Token": token }) };

/** Without a leader, reads are answered from what the agent knows itself. */
export async function ask(path: string, init?: RequestInit): Promise<Response> {
  const alone = !init?.method && status.value?.leader === null;
  const more = path.includes("?") ? "&stale" : "?stale";
  return send(`${path}${alone ? more : ""}`, { ...init, headers });
}

export const status = signal<Status | null>(null);
export const services = signal<Service[]>([]);
export const catalogLoaded = signal(false);
/** When the agent was last heard. */
export const heard = signal(0);
export const now = signal(Date.now());

/** What the agent says if it never heard a leader. */
const NEVER = 9_223_372_036_854;
/** After so long without a word the page says how old it is. */
const SILENT = 3000;
const EVERY = 2000;
/** A poll that gets no answer within this time is abandoned, so that the next one can start. */
const POLL_TIMEOUT = 30_000;

export const age = computed(() => (heard.value ? now.value - heard.value : 0));
export const hasLeader = computed(() => !leaderless.value);
/** Why nothing can be changed now; empty if it can. */
export const stale = computed(() => {
  if (age.value > SILENT) return `This agent has not answered for ${ago(age.value)}`;
  return leaderless.value && "The cluster has no leader";
});
/** For how long there has been no leader; empty while there is one. */
export const leaderless = computed(() => {
  const seen = status.value;
  if (!seen || (seen.leader && !seen.problem)) return "";
  return seen.leader_contact < NEVER ? ago(seen.leader_contact) : "as long as this agent has been running";
});

async function look() {
  const answer = await ask("swarmer/status").catch((error) => {
    if (error instanceof Refused && error.status === 403) denied.value = error.message;
    throw error;
  });
  denied.value = "";
  const seen: Status = await answer.json();
  status.value = seen;
  heard.value = Date.now();
}

/** Asks again when the catalog has changed. */
async function follow() {
  let index = "";
  for (;;) {
    await visible();
    try {
      const answer = await ask(`swarmer/services?stale&wait=20s${index && `&index=${index}`}`);
      index = answer.headers.get("X-Consul-Index") ?? "";
      const text = await answer.text();
      services.value = JSON.parse(text);
      catalogLoaded.value = true;
      // A node that falls silent changes its checks: say so at once, but not with thousands of them.
      if (text.length < 100_000) void look().catch(() => {});
      // While much changes in a large cluster, one look a second is enough.
      await sleep(Math.min(2000, text.length / 300));
    } catch {
      index = "";
      await sleep(EVERY);
    }
  }
}

export const sleep = (time: number) => new Promise((done) => setTimeout(done, time));

/** A hidden tab asks for nothing: a browser has six connections for a host. */
export async function visible() {
  while (document.hidden) await sleep(500);
}

export function start() {
  if (CODE) return void logIn(CODE).catch((error: Error) => (denied.value = error.message));
  setInterval(() => (now.value = Date.now()), 1000);
  if (hasOwnStacks) catalogLoaded.value = true;
  else void follow();
  void (async () => {
    for (;;) {
      await visible();
      await look().catch(() => {});
      await sleep(EVERY);
    }
  })();
}

/** Asks again every few seconds while it is shown; without a path it asks nothing. */
export function useAnswer<T>(path: string, every = 3000) {
  const answer = useSignal<T | null>(null);
  const refused = useSignal("");
  /** The HTTP status of the last failed poll, or 0 if there was no response. */
  const refusedWith = useSignal(0);
  const changes = useRef(0);
  /** What this page has changed shows at once; an answer that was asked for before must not undo it. */
  const change = (to: (known: T | null) => T) => {
    changes.current++;
    answer.value = to(answer.value);
  };
  /** Asks at once, after this page has changed something whose result it does not know. */
  const refresh = async () => {
    const found: T = await (await ask(path)).json();
    change(() => found);
  };
  useEffect(() => {
    let asked = false;
    const unmounted = new AbortController();
    const look = async () => {
      if (!path || asked || document.hidden) return;
      asked = true;
      const before = changes.current;
      const late = new AbortController();
      const deadline = setTimeout(() => late.abort(), POLL_TIMEOUT);
      try {
        const found = await (await ask(path, { signal: AbortSignal.any([unmounted.signal, late.signal]) })).json();
        if (before === changes.current) answer.value = found;
        refused.value = "";
      } catch (error) {
        if (unmounted.signal.aborted) return;
        refusedWith.value = error instanceof Refused ? error.status : 0;
        refused.value = (error as Error).message;
      } finally {
        clearTimeout(deadline);
      }
      asked = false;
    };
    void look();
    const timer = setInterval(() => void look(), every);
    return () => {
      clearInterval(timer);
      unmounted.abort();
    };
  }, [path]);
  return { answer, refused, refusedWith, change, refresh };
}

/** `4 min`, as `swarmer status` rounds. */
export function ago(time: number): string {
  const units: [number, string][] = [
    [86_400_000, "days"],
    [3_600_000, "h"],
    [60_000, "min"],
    [1000, "s"],
  ];
  const [size, unit] = units.find(([size]) => time >= (size > 1000 ? 2 * size : size)) ?? [1, "ms"];
  return `${Math.floor(time / size)} ${unit}`;
}

export const isSilent = ({ condition }: Member) => condition === "unreachable";

/** The node's condition in the words of `swarmer status`. */
export const describe = (member: Member) => (isSilent(member) ? `unreachable for ${ago(member.since)}` : member.condition);

export const WORDS: Record<State, string> = {
  ok: "healthy",
  warn: "warning",
  bad: "failing",
  gone: "unreachable or unknown",
  busy: "starting",
  todo: "leaving",
};

export const OF_CHECK: Record<string, State> = { passing: "ok", warning: "warn", critical: "bad" };

// As a text, which only changes if they do: thousands of instances look here.
const silentNames = computed(() => status.value?.members.filter(isSilent).map(({ name }) => name).join(" ") ?? "");
export const silent = computed(() => new Set(silentNames.value.split(" ")));

/** A check's result is old if its node is silent, or if there is no leader to record a new one. */
export const stateOn = (node: string, check: string): State => (!hasLeader.value || silent.value.has(node) ? "gone" : (OF_CHECK[check] ?? "ok"));
