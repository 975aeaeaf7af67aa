// What changed in the cluster, and why: one event as a chain of evidence.
import { useSignal } from "@preact/signals";
import { ago, seesSwarm, useAnswer } from "./api";
import { localTime } from "./log";
import { Copy, Details, Empty, reveal } from "./parts";
import { plain, quote } from "./text";

export interface Event {
  index: number;
  time: number;
  kind: "cluster" | "node" | "service" | "refused";
  subject: string;
  what: string;
  /** The evidence. */
  seen?: string;
  /** What followed at once. */
  decided?: string;
  by: string;
  cause?: number;
  /** When the outage that begins with this event has ended. */
  ended?: number;
  /** The outage that begins with this event has not ended. */
  ongoing?: boolean;
  /** The event with which this event's outage has begun. */
  part_of?: number;
}

/** Leaves out the events whose outage is listed. */
export function entries(events: Event[]): Event[] {
  const listed = new Set(events.map(({ index }) => index));
  return events.filter(({ part_of: outage }) => !outage || !listed.has(outage));
}

const day = (time: number) => new Date(time).toLocaleDateString(undefined, { weekday: "long", day: "numeric", month: "long" });
const clock = (time: number) => new Date(time).toLocaleTimeString(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const exact = (time: number) => `${localTime(time)}.${String(time % 1000).padStart(3, "0")}`;
/** Names stay as they are. */
const capital = (text: string) => text.replace(/^(the|a|an|it|its|no|failure) /, (word) => word.charAt(0).toUpperCase() + word.slice(1));

export function Happened({ event, chosen }: { event: Event; chosen?: boolean }) {
  return (
    <a href={`#/events/${event.index}`} aria-current={chosen ? "true" : undefined} onClick={chosen ? reveal : undefined}>
      <time class="dim">{clock(event.time)}</time><span>{capital(event.what)}{!!event.ended && <span class="dim">, ended after {ago(event.ended - event.time)}</span>}{event.ongoing && <span class="dim">, ongoing</span>}</span>
    </a>
  );
}

/** The first event that led to each one. */
function roots(events: Event[]): Map<number, number> {
  const found = new Map<number, number>();
  // A cause has a lower index than what follows.
  for (const { index, cause } of [...events].sort((one, other) => one.index - other.index)) found.set(index, found.get(cause ?? index) ?? index);
  return found;
}

interface CrashSeries {
  first: { time: number; node: string; error: string };
  log: string[];
  health_output?: string[];
}

function CrashLogs({ service }: { service: string }) {
  const { answer, refused } = useAnswer<CrashSeries[]>(`swarmer/swarm/crashes/${encodeURIComponent(service)}`);
  if (!answer.value) return <p class="dim">{refused.value || "Loading…"}</p>;
  if (!answer.value.length) return <p class="dim">No crash is recorded.</p>;
  return (
    <>
      {answer.value.map(({ first, log, health_output: check = [] }) => (
        <div key={first.time} class="result">
          <p>{day(first.time)} at {clock(first.time)} on {first.node}: {first.error}</p>
          {check.length > 0 && <pre class="log lines" tabIndex={0}>{plain(["The health check's last output:", ...check].join("\n"))}</pre>}
          {log.length > 0 && <pre class="log lines" tabIndex={0}>{plain(log.join("\n"))}</pre>}
        </div>
      ))}
    </>
  );
}

/** The logs are read only when somebody unfolds them. */
function Crashes({ service }: { service: string }) {
  const open = useSignal(false);
  return (
    <details onToggle={(event) => (open.value = event.currentTarget.open)}>
      <summary>Output of recent crashes</summary>
      {open.value && <CrashLogs service={service} />}
    </details>
  );
}

/** In hours. */
const PERIODS = { "All events": Infinity, "Last hour": 1, "Last 24 hours": 24, "Last 7 days": 168 };

/** The cluster keeps so many events. */
const KEPT = 5000;
/** So many are listed at first. */
const LISTED = 200;

/** An event with its causes and consequences, oldest first. */
function Chain({ chosen, events }: { chosen: Event; events: Event[] }) {
  const first = roots(events);
  const rootOf = (event: Event): number | undefined => first.get(event.part_of ?? event.index);
  const chain = events.filter((event) => rootOf(event) === rootOf(chosen)).sort((one, other) => one.time - other.time || one.index - other.index);
  return (
    <>
      <header>
        <h1>{capital(chosen.what)}</h1>
        <p class="dim">{day(chosen.time)} at {clock(chosen.time)}. Times are in your time zone.</p>
      </header>
      <ol class="time proof">
        {chain.map((event) => (
          <li key={event.index}>
            <time class="mono">{exact(event.time)}</time>
            <i class="m did" role="img" aria-label="event" />
            <div>
              <h3>{capital(event.what)}</h3>
              <p>{[event.seen, event.decided].filter(Boolean).map((text) => `${capital(text ?? "")}.`).join(" ")}</p>
              <p>By {event.by}. <Copy dim text={`raft index ${event.index}`} /></p>
            </div>
          </li>
        ))}
      </ol>
      {chosen.kind === "service" && seesSwarm && <Crashes key={chosen.subject} service={chosen.subject} />}
      <p class="dim">To see this in a terminal, run <Copy text={chosen.subject ? `swarmer why ${quote(chosen.subject)}` : "swarmer why"} /></p>
    </>
  );
}

export function Events({ at }: { at: string }) {
  const { answer, refused } = useAnswer<Event[]>(`swarmer/events?limit=${KEPT}`, 5000);
  // A name is searched for; a number is an event.
  const number = /^\d+$/.test(at) ? at : "";
  const wanted = useSignal(number ? "" : at);
  const hours = useSignal(Infinity);
  const showsAll = useSignal(false);
  const events = answer.value;
  if (refused.value && !events) return <Empty title="Cannot load the events">{refused.value}</Empty>;
  if (!events) return <p class="dim">Loading events…</p>;
  if (!events.length) return <Empty title="No events yet">Node joins and departures, deploys and operator actions appear here.</Empty>;
  const fits = ({ what, by, subject, seen, decided }: Event) => [subject, what, by, seen, decided].join(" ").toLowerCase().includes(wanted.value.trim().toLowerCase());
  const found = entries(events.filter((event) => fits(event) && (event.ongoing || Date.now() - (event.ended ?? event.time) <= hours.value * 3_600_000)));
  const listed = showsAll.value ? found : found.slice(0, LISTED);
  const chosen = number ? events.find(({ index }) => String(index) === number) : found[0];
  return (
    <div class="ev">
      <section>
        <input type="search" aria-label="Search the events" value={wanted.value} placeholder="Search the events" onInput={(event) => (wanted.value = event.currentTarget.value)} />
        <select aria-label="Period" onChange={(event) => (hours.value = Number(event.currentTarget.value))}>
          {Object.entries(PERIODS).map(([name, value]) => <option key={name} value={value}>{name}</option>)}
        </select>
        <ol class="list">
          {listed.map((event, position) => {
            const before = found[position - 1];
            return (
              <li key={event.index}>
                {(!before || day(before.time) !== day(event.time)) && <h2 class="small dim">{day(event.time)}</h2>}
                <Happened event={event} chosen={event === chosen} />
              </li>
            );
          })}
        </ol>
        {!found.length && <p class="dim">No events match your search.</p>}
        {found.length > listed.length && <p class="dim">These are the newest {LISTED} events. <button onClick={() => (showsAll.value = true)}>Show all {found.length}</button></p>}
        {events.length >= KEPT && <p class="dim">The cluster keeps only its last {KEPT} events.</p>}
      </section>
      <Details chosen={number}>
        {chosen ? <Chain chosen={chosen} events={events} /> : number && <Empty title={`Event ${number} not found`}>The link is wrong, or the cluster no longer keeps this event.</Empty>}
      </Details>
    </div>
  );
}
