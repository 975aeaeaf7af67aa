// The log of a stack, a service or an agent, oldest line first. It follows new lines, or shows a period.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { ask, sleep, visible } from "./api";
import { Text, download } from "./parts";
import { plain } from "./text";

interface Line {
  /** In UTC, as in `2026-12-21T03:00:00Z`. */
  time: string;
  node?: string;
  service?: string;
  task?: string;
  level?: string;
  text: string;
}

interface Lines {
  lines: Line[];
  unread?: string[];
}

/** In Unix seconds. */
export interface Period {
  since: number;
  until: number;
}

/** Only trouble has a colour. */
const COLOURS: Record<string, string> = { ERROR: "bad", WARN: "warn" };
/** The server's limits for the last lines and for a period. The second is also the most that the page keeps. */
const [LAST_LINES, MOST_LINES] = [1000, 5000];
const POLL_INTERVAL = 3000;
/** Each poll repeats this many seconds, because the lines of another node may arrive later. */
const OVERLAP = 10;

const secondsOf = ({ time }: Line): number => Math.floor(Date.parse(time) / 1000);
const keyOf = ({ time, task, text }: Line): string => `${time} ${task} ${text}`;
/** As in `2026-12-21T04:00:00`, in the browser's time zone. */
const localStamp = (millis: number): string => new Date(millis - new Date(millis).getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19) ?? "";

/** Without the date, if that is today. */
export function localTime(millis: number): string {
  return localStamp(millis).replace(localStamp(Date.now()).slice(0, 11), "").replace("T", " ");
}

/** The known lines stay, even if Docker has deleted their container since. */
function merge(known: Line[], more: Line[]): Line[] {
  const keys = new Set(known.map(keyOf));
  const added = more.filter((line) => !keys.has(keyOf(line)));
  return added.length ? [...known, ...added].sort((one, other) => Number(one.time > other.time) - Number(one.time < other.time)).slice(-MOST_LINES) : known;
}

/** `period` is null to follow the log, and undefined for an agent's log, whose route has no parameters. */
function useLines(path: string, period?: Period | null): { log: Lines | null; refused: string } {
  const [log, refused] = [useSignal<Lines | null>(null), useSignal("")];
  useEffect(() => {
    const outdated = new AbortController();
    let since = 0;
    const read = async (): Promise<void> => {
      const known = log.peek()?.lines ?? [];
      const newest = known.at(-1);
      // The lines of a node that could not be read are still to come.
      if (newest && !log.peek()?.unread?.length) since = Math.min(secondsOf(newest), Math.floor(Date.now() / 1000)) - OVERLAP;
      const query = period ? `lines=${MOST_LINES}&since=${period.since}&until=${period.until}` : `lines=${LAST_LINES}&since=${since}`;
      const { lines, unread = [] }: Lines = await (await ask(period === undefined ? path : `${path}?${query}`, { signal: AbortSignal.any([outdated.signal, AbortSignal.timeout(60_000)]) })).json();
      const [first] = lines;
      const hasGap = newest && first && lines.length >= LAST_LINES && first.time > newest.time;
      const gap = hasGap ? [{ time: first.time, level: "WARN", text: "The log grows too fast to follow, so lines are missing here. Choose a period to see them." }] : [];
      if (!outdated.signal.aborted) [log.value, refused.value] = [{ lines: merge(known, [...gap, ...lines]), unread }, ""];
    };
    [log.value, refused.value] = [null, ""];
    void (async () => {
      // A period is read until that has succeeded after its end.
      for (let isComplete = false; !isComplete && !outdated.signal.aborted; await sleep(POLL_INTERVAL), await visible()) {
        const hasEnded = !!period && period.until < Date.now() / 1000;
        await read().then(() => (isComplete = hasEnded), (error: Error) => outdated.signal.aborted || (refused.value = error.message));
      }
    })();
    return () => outdated.abort();
  }, [path, period]);
  return { log: log.value, refused: refused.value };
}

function downloadLines(name: string, lines: Line[]): void {
  const text = lines.map(({ time, service, node, level, text }) => `${[time, service, node, level, text].filter((part) => part !== undefined).join(" ")}\n`);
  download(`${name}.log`, text);
}

function PeriodFields({ period }: { period: Signal<Period | null> }): JSX.Element {
  const field = (end: keyof Period, label: string): JSX.Element => {
    const set = (text: string): void => {
      const time = Math.floor(Date.parse(text) / 1000);
      if (!(time > 0)) return;
      const { since, until } = period.value ?? { since: time, until: Math.floor(Date.now() / 1000) };
      // The other end gives way, so that the period is never empty.
      period.value = end === "since" ? { since: time, until: until > time ? until : time + 600 } : { since: since < time ? since : time - 600, until: time };
    };
    return <label class="option">{label}<input type="datetime-local" step={1} defaultValue={period.value ? localStamp(period.value[end] * 1000) : ""} ref={(input) => void (input && input !== document.activeElement && (input.value = input.defaultValue))} onChange={(event) => set(event.currentTarget.value)} /></label>;
  };
  return <>{field("since", "From")}{field("until", "To")}<button aria-pressed={!period.value} onClick={() => (period.value = null)}>Follow</button></>;
}

/** Without `period`, the log can only be followed. `name` is the download's file name, and is left out of service names. */
export function Log({ title, name, path, period }: { title: string; name: string; path: string; period?: Signal<Period | null> }): JSX.Element {
  const chosen = period?.value;
  const { log, refused } = useLines(path, chosen);
  const wanted = useSignal("");
  const fits = ({ service = "", node = "", level = "", text }: Line): boolean => `${service} ${node} ${level} ${plain(text)}`.toLowerCase().includes(wanted.value.toLowerCase());
  const found = useMemo(() => log?.lines.filter(fits) ?? [], [log?.lines, wanted.value]);
  const rows = useMemo(() => found.map((line) => (
    <div key={keyOf(line)} class={COLOURS[line.level ?? ""]}>
      <span class="dim">{[localTime(Date.parse(line.time)), line.service?.replace(`${name}_`, ""), line.node].filter(Boolean).join(" ")}</span> {plain(line.text)}
    </div>
  )), [found]);
  // The view follows new lines, unless the reader has scrolled up.
  const box = useRef<HTMLPreElement>(null);
  const [follows, top] = [useRef(true), useRef(0)];
  const scrolled = ({ scrollHeight, scrollTop, clientHeight }: HTMLElement): void => {
    follows.current = scrollHeight - scrollTop - clientHeight < 8 || (follows.current && scrollTop >= top.current);
    top.current = scrollTop;
  };
  useLayoutEffect(() => {
    if (!box.current) follows.current = true;
    else if (follows.current && !chosen) box.current.scrollTop = box.current.scrollHeight;
  });
  const last = log?.lines.at(MOST_LINES - 1);
  const count = log?.lines.length ?? 0;
  const isCut = chosen ? !!last : count >= LAST_LINES;
  const noMatch = isCut ? `None of these ${count} lines matches your search.` : "No lines match your search.";
  const empty = chosen ? "There are no lines of this period. Docker deletes a container's log together with the container." : "The log is empty.";
  return (
    <section id="log" aria-label={title}>
      <div class="head"><h2>{title}</h2></div>
      <div class="tools">
        <input type="search" class="narrow" aria-label="Search the log" placeholder={`Search ${count} lines`} onInput={(event) => (wanted.value = event.currentTarget.value)} />
        {period && <PeriodFields period={period} />}
        <button disabled={!found.length} onClick={() => downloadLines(name, found)}>Download</button>
      </div>
      {refused && <p class="dim"><Text>{`Cannot read the log: ${refused}`}</Text></p>}
      {log?.unread?.map((why) => <p class="dim" key={why}>{why}</p>)}
      {period && isCut && !chosen && <p class="dim">Only the last {count} lines are shown and searched. Choose a period to see earlier lines.</p>}
      {!period && log && <p class="dim">Only the agent's most recent lines are shown and searched. The node's journal has the full log.</p>}
      {period && chosen && last && (
        <p>These are the first {MOST_LINES} lines of the period. <button onClick={() => (period.value = { ...chosen, since: Math.max(chosen.since + 1, secondsOf(last)) })}>Show later lines</button></p>
      )}
      <div class={chosen ? "room" : ""}>
        {log && !found.length && <p class="dim">{count ? noMatch : empty}</p>}
        {found.length > 0 && <pre class="log lines" tabIndex={0} ref={box} onScroll={(event) => scrolled(event.currentTarget)}>{rows}</pre>}
      </div>
    </section>
  );
}

/** The period of a page's log, and a function that shows another one. */
export function usePeriod(): [Signal<Period | null>, (period: Period) => void] {
  const period = useSignal<Period | null>(null);
  return [period, (chosen) => {
    period.value = chosen;
    requestAnimationFrame(() => document.getElementById("log")?.scrollIntoView());
  }];
}
