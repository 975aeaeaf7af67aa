// Joins the Swarm's services with the catalog into one list, which the overview, the service pages and the search share.
import { useMemo } from "preact/hooks";
import { type Finding, type Health, MARKS, type Service, type State, catalogLoaded, hasLeader, seesSwarm, services, silent, stateOn, status } from "./api";
import { type SwarmService, type UrlHealth, useSwarm } from "./swarm";

/** A replica or a catalog instance. The node is empty if the replica has no node yet. */
export interface Replica {
  node: string;
  state: State;
}

/** A service that runs in the Swarm, is registered in the catalog, or both. */
export interface ServiceRow {
  /** Unique in the list. A Swarm service and an unrelated catalog service can have the same name. */
  key: string;
  name: string;
  stack: string | null;
  swarm?: SwarmService;
  /** The names under which the service is registered in the catalog. */
  catalogNames: string[];
  /** As the server states it, or `unknown` if its statement is outdated. */
  health: Health;
  urls: UrlHealth[];
  /** Why the service is not healthy. */
  reason: string;
  replicas: Replica[];
  healthy: number;
  wanted: number;
}

export interface ServiceList {
  /** Failing services come first. */
  rows: ServiceRow[];
  /** `partial`: this user or this node has no access to the Swarm's services. `failed`: the last request failed. */
  coverage: "complete" | "loading" | "partial" | "failed";
  /** Tells the user what the list lacks, if its coverage is `partial` or `failed`. */
  note: string;
}

const isUp = ({ state }: Replica): boolean => state === "ok" || state === "warn";
const countState = (replicas: Replica[], wanted: State): number => replicas.filter(({ state }) => state === wanted).length;
const instancesOf = ({ instances }: Service): Replica[] => instances.map(([node, check]) => ({ node, state: stateOn(node, check) }));

function catalogRow(service: Service): ServiceRow {
  const { name, health } = service;
  const replicas = instancesOf(service);
  const healthy = replicas.filter(isUp).length;
  return { key: `catalog/${name}`, name, stack: null, catalogNames: [name], health, urls: [], reason: "", replicas, healthy, wanted: replicas.length };
}

/** The catalog's instances, and one replica for each further node on which the Swarm runs a task. */
function placedReplicas(nodes: string[], instances: Replica[]): Replica[] {
  const unmatched = instances.map(({ node }) => node);
  const unregistered = nodes.filter((node) => {
    const index = unmatched.indexOf(node);
    if (index >= 0) unmatched.splice(index, 1);
    return index < 0;
  });
  return [...instances, ...unregistered.map((node) => ({ node, state: stateOn(node, "passing") }))];
}

function swarmRow(swarm: SwarmService, registered: Service[]): ServiceRow {
  const { name, available, desired, ended, errors, nodes, health } = swarm;
  // Each published port is a catalog service of its own. The port with the most failing checks represents the replicas.
  const [instances = []] = registered.map(instancesOf).sort((one, other) => countState(other, "bad") - countState(one, "bad"));
  const up = Math.min(available, desired, countState(instances, "bad") ? instances.filter(isUp).length : Infinity);
  const placed = placedReplicas(nodes, instances);
  // The server names each node once, so the nodes of further replicas are known only if there is just one node.
  const unplaced = Array.from({ length: Math.max(0, up - placed.filter(isUp).length) }, (): Replica => ({ node: nodes.length === 1 ? (nodes[0] ?? "") : "", state: "ok" }));
  const lacking = health === "failing" || health === "starting" ? desired - placed.length - unplaced.length : 0;
  const missing = Array.from({ length: Math.max(0, lacking) }, (_, index): Replica => (
    health === "failing" ? { node: errors[index]?.node ?? "", state: "bad" } : { node: "", state: "busy" }
  ));
  return {
    key: `swarm/${name}`,
    name,
    stack: swarm.stack,
    swarm,
    catalogNames: registered.map((service) => service.name),
    health,
    urls: swarm.url_health,
    reason: swarm.reason ?? "",
    replicas: [...placed, ...unplaced, ...missing],
    healthy: up + ended,
    wanted: desired + ended,
  };
}

/** What remains of a row when nobody can tell whether it is still true. */
function outdated(row: ServiceRow): ServiceRow {
  const urls = row.urls.map(({ url }): UrlHealth => ({ url, condition: "unknown", reason: null, since: null }));
  return { ...row, health: "unknown", reason: "", urls, replicas: row.replicas.map(({ node }) => ({ node, state: "gone" })) };
}

function joinServices(catalog: Service[], swarm: SwarmService[]): ServiceRow[] {
  const owners = new Map<string, SwarmService[]>();
  for (const service of swarm) {
    const name = service.registered ?? service.name;
    owners.set(name, [...(owners.get(name) ?? []), service]);
  }
  const registered = new Map(swarm.map((service): [SwarmService, Service[]] => [service, []]));
  const rows: ServiceRow[] = [];
  for (const service of catalog) {
    // A service with several ports is registered as `NAME-PORT`.
    const [owner, secondOwner] = owners.get(service.name) ?? owners.get(service.name.replace(/-\d+$/, "")) ?? [];
    // The instances of a name that several Swarm services share cannot be attributed to one of them.
    if (owner && !secondOwner) registered.get(owner)?.push(service);
    else rows.push(catalogRow(service));
  }
  for (const [service, entries] of registered) rows.push(swarmRow(service, entries));
  const fails = ({ health }: ServiceRow): number => Number(health === "failing");
  return rows.sort((one, other) => fails(other) - fails(one) || one.name.localeCompare(other.name));
}

/** Polls the Swarm's services while the calling component is shown. */
export function useServiceList(): ServiceList {
  const { answer, refused, refusedWith } = useSwarm();
  const rows = useMemo(() => {
    const joined = joinServices(services.value, answer.value ?? []);
    return joined.map((row) => (!hasLeader.value || (row.swarm && refused.value) ? outdated(row) : row));
  }, [services.value, answer.value, silent.value, hasLeader.value, refused.value]);
  // Without a leader, the nodes have no reports that would show whether there is a Swarm.
  const hasSwarm = answer.value !== null || !hasLeader.value || status.value?.members.some(({ report }) => (report.engine_role ?? "off") !== "off");
  if (!catalogLoaded.value) return { rows, coverage: "loading", note: "" };
  if (seesSwarm && !answer.value && !refused.value) return { rows, coverage: "loading", note: "" };
  if (!hasSwarm || (seesSwarm && !refused.value)) return { rows, coverage: "complete", note: "" };
  if (!seesSwarm) return { rows, coverage: "partial", note: "Only registered services are listed. Stacks and the Swarm's other services require operator access." };
  // A node that does not manage the Swarm answers with status 400, and so does one whose Swarm has no leader.
  if (refusedWith.value === 400 && hasLeader.value && !answer.value) return { rows, coverage: "partial", note: `Only registered services are listed: ${refused.value}` };
  return { rows, coverage: "failed", note: `Cannot load the Swarm's services: ${refused.value}` };
}

/** One sentence about all services. It calls them healthy only if the list is complete and each one is. */
export function summarize({ rows, coverage }: ServiceList): string {
  const count = (wanted: Health): number => rows.filter(({ health }) => health === wanted).length;
  const share = (number: number, state: string): string => `${number} of ${rows.length} ${rows.length === 1 ? "service" : "services"} ${number === 1 ? "is" : "are"} ${state}`;
  if (coverage === "loading") return "Loading services…";
  if (!hasLeader.value) return "The state of the services is unknown";
  if (coverage === "failed") return "The state of the Swarm's services is unknown";
  if (count("failing")) return share(count("failing"), "failing");
  if (count("starting")) return share(count("starting"), "starting");
  if (coverage === "partial") return `${rows.length} registered ${rows.length === 1 ? "service" : "services"}`;
  if (count("stopped")) return share(count("stopped"), "stopped");
  if (rows.length === 0) return "No services yet";
  return rows.length === 1 ? "1 service is healthy" : `All ${rows.length} services are healthy`;
}

/** The word for a service's health. */
export const healthWord = ({ health, swarm }: ServiceRow): string => (health === "stopped" && swarm?.paused ? "paused" : health);

export const isAbout = ({ subject }: Finding, names: string[]): boolean => subject.split(" ").some((word) => names.includes(word));

/** The mark for what `summarize` says. */
export function markOf({ rows, coverage }: ServiceList): State {
  if (coverage !== "complete" || !hasLeader.value) return "gone";
  const worst = (["failing", "starting", "stopped"] as const).find((health) => rows.some((row) => row.health === health));
  return MARKS[worst ?? "healthy"];
}
