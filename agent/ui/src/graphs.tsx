// The graphs of a stack, a service or a node, with the deploys and events of their period.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { useAnswer } from "./api";
import type { ChartData } from "./chart";
import { type DeployEntry, labelOf } from "./deploy-result";
import { type Period, localTime } from "./log";
import { More } from "./service-cells";
import { formatMemory } from "./tasks";

type Kind = "requests" | "errors" | "latency" | "cpu" | "memory" | "disk";

interface Graph {
  kind: Kind;
  lines: { name: string; values: (number | null)[]; summary: number }[];
  omitted: number;
}

/** Times are in Unix seconds. */
interface Answer {
  start: number;
  step: number;
  end: number;
  graphs: Graph[];
  marks: { time: number; what: string }[];
  missing: string[];
}

interface Mark {
  time: number;
  what: string;
  label: string;
}

const number = (value: number): string => value.toLocaleString("en", value < 100 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 });
const duration = (millis: number): string => (millis < 1000 ? `${number(millis)} ms` : `${number(millis / 1000)} s`);
const bytes = (value: number): string => formatMemory(value).replace(".0 ", " ");

/** `summary` names the figure that the legend shows for the whole period. */
const KINDS: Record<Kind, { title: string; summary: string; format: (value: number) => string }> = {
  requests: { title: "Requests per minute", summary: "in total", format: number },
  errors: { title: "5xx responses per minute", summary: "in total", format: number },
  latency: { title: "Latency, 95th percentile", summary: "overall", format: duration },
  cpu: { title: "CPU", summary: "on average", format: (value) => `${number(value)} %` },
  memory: { title: "Memory", summary: "highest", format: bytes },
  disk: { title: "Disk", summary: "highest", format: bytes },
};
const RANGES = ["hour", "day", "week"] as const;
const COLOURS = 8;
const LISTED_MARKS = 5;
/** A request is counted up to 5 seconds after it was logged, and the nodes' clocks differ a little. */
const MARGIN = 10;

/** The graphs begin with the oldest value or mark, but show at least this many intervals. */
const SHORTEST = 30;

function Chart({ graph, answer, marks, from, open }: { graph: Graph; answer: Answer; marks: Mark[]; from: number; open?: (time: number) => void }): JSX.Element {
  const { title, summary, format } = KINDS[graph.kind];
  const place = useRef<HTMLDivElement>(null);
  const [hovered, failed] = [useSignal<number | null>(null), useSignal(false)];
  const timeOf = (index: number): number => answer.start + (from + index) * answer.step;
  // A line has the same colour in all graphs of its kind of subject.
  const isRelated = ({ kind }: Graph): boolean => ["cpu", "memory", "disk"].includes(kind) === ["cpu", "memory", "disk"].includes(graph.kind);
  const names = [...new Set(answer.graphs.filter(isRelated).flatMap(({ lines }) => lines.map(({ name }) => name)))];
  const colour = (name: string): string => `--line-${(names.length > COLOURS ? graph.lines.map((line) => line.name) : names).indexOf(name)}`;
  useEffect(() => {
    let remove: (() => void) | undefined;
    let isShown = true;
    const lines = graph.lines.map(({ name, values }) => ({ values: values.slice(from), colour: colour(name) }));
    // A value stands at the end of its interval, so that an effect is not drawn before its cause.
    const times = lines[0]?.values.map((_, index) => Math.min(timeOf(index + 1), answer.end)) ?? [];
    const data: ChartData = { times, lines, marks, format, binary: format === bytes };
    const pointer = { hover: (index: number | null) => void (hovered.value = index), click: (index: number) => open?.(timeOf(index)) };
    import("./chart").then(({ draw }) => {
      if (isShown && place.current) remove = draw(place.current, data, pointer);
    }, () => (failed.value = true));
    return () => {
      isShown = false;
      remove?.();
      hovered.value = null;
    };
  }, [graph, from, marks.length]);
  const index = hovered.value;
  const figure = ({ values, summary: whole }: Graph["lines"][number]): string => {
    const value = index === null ? whole : (values[from + index] ?? null);
    if (value === null) return "no data";
    return index === null && format === number ? value.toLocaleString("en") : format(value);
  };
  return (
    <figure class={open ? "graph opens" : "graph"} aria-label={title}>
      <figcaption><h3>{title}</h3><span class="dim small">{index === null ? summary : localTime(timeOf(index) * 1000)}</span></figcaption>
      <div ref={place} class="plot">{failed.value && "Cannot load the chart library. Reload the page."}</div>
      <ul class="small">
        {graph.lines.map((line) => <li key={line.name}><i style={{ background: `var(${colour(line.name)})` }} /><span>{line.name}</span> <b>{figure(line)}</b></li>)}
        {graph.omitted > 0 && <li class="dim">and {graph.omitted} smaller ones</li>}
      </ul>
    </figure>
  );
}

function marksOf(answer: Answer, deploys: DeployEntry[]): Mark[] {
  const ofDeploy = (deploy: DeployEntry): Mark => ({
    time: deploy.time / 1000,
    what: `Deploy ${deploy.number} ${labelOf(deploy).text}${deploy.commit ? `: ${deploy.commit.message}` : ""}`,
    label: `#${deploy.number}`,
  });
  const all = [...deploys.map(ofDeploy), ...answer.marks.map((mark) => ({ ...mark, label: "!" }))];
  return all.filter(({ time }) => time >= answer.start).sort((one, other) => other.time - one.time);
}

/** The index of the first interval to show. */
function firstShown({ start, step, end, graphs }: Answer, marks: Mark[]): number {
  const values = graphs.flatMap(({ lines }) => lines.map((line) => line.values.findIndex((value) => value !== null))).filter((index) => index >= 0);
  return Math.max(0, Math.floor(Math.min(...values, ...marks.map(({ time }) => (time - start) / step - 1), (end - start) / step - SHORTEST)));
}

/** `query` names the subject, as in `stack=shop`. `showLogs` gets the period around a moment that the user has chosen. */
export function Graphs({ query, deploys = [], showLogs }: { query: string; deploys?: DeployEntry[]; showLogs?: (period: Period) => void }): JSX.Element {
  const [range, showsAll] = [useSignal<(typeof RANGES)[number]>("hour"), useSignal(false)];
  const { answer: { value: answer }, refused } = useAnswer<Answer>(`swarmer/graphs?${query}&range=${range.value}`, range.value === "hour" ? 10_000 : 60_000);
  const marks = answer ? marksOf(answer, deploys) : [];
  const open = (time: number, length: number): void => showLogs?.({ since: Math.floor(time) - MARGIN, until: Math.floor(time) + length + MARGIN });
  return (
    <section aria-label="Graphs" class={refused.value ? "stale" : ""}>
      <div class="head">
        <h2>Graphs</h2>
        <span class="acts ranges">{RANGES.map((name) => <button key={name} aria-pressed={name === range.value} onClick={() => (range.value = name)}>Last {name}</button>)}</span>
      </div>
      {refused.value && <p class="dim">Cannot load the graphs: {refused.value}</p>}
      {answer?.missing.slice(0, 5).map((why) => <p class="warn" key={why}>{why}</p>)}
      <More count={(answer?.missing.length ?? 0) - 5} />
      {answer?.graphs.length === 0 && !answer.missing.length && <p class="dim">There are no samples of this period. Each node takes one every 10 seconds.</p>}
      <div class="graphs">
        {answer?.graphs.map((graph) => <Chart key={graph.kind} graph={graph} answer={answer} marks={marks} from={firstShown(answer, marks)} open={showLogs && ((time) => open(time, answer.step))} />)}
        {marks.length > 0 && (
          <div class="marked">
            <h3>Marked in the graphs</h3>
            <ul class="small" aria-label="Marked in the graphs">
              {marks.slice(0, showsAll.value ? undefined : LISTED_MARKS).map(({ time, what, label }) => (
                <li key={`${time} ${what}`}>
                  <span class="dim">{label}</span>
                  {showLogs ? <button class="copy as nb" title="Show the logs of this moment" onClick={() => open(time, 60)}>{localTime(time * 1000)}</button> : <time>{localTime(time * 1000)}</time>}
                  <span>{what}</span>
                </li>
              ))}
            </ul>
            {marks.length > LISTED_MARKS && !showsAll.value && <button class="btn bare" onClick={() => (showsAll.value = true)}>Show all {marks.length} marks</button>}
          </div>
        )}
      </div>
    </section>
  );
}
