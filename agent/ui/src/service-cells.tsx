// The table cells that the overview and the list of services share.
import type { JSX } from "preact";
import { ago } from "./api";
import { ConditionMark, Mark } from "./parts";
import { type Replica, type ServiceRow, healthWord } from "./service-rows";
import type { UrlHealth } from "./swarm";

/** More marks than this do not fit into a row. */
const MAX_MARKS = 60;

export function ServiceLink({ name, label = name }: { name: string; label?: string }): JSX.Element {
  return <a href={`#/services/${encodeURIComponent(name)}`} title={name}>{label}</a>;
}

/** Ends a list that was cut off. */
export function More({ count }: { count: number }): JSX.Element | null {
  return count > 0 ? <span class="dim small"> and {count} more</span> : null;
}

export function ReplicaMarks({ replicas }: { replicas: Replica[] }): JSX.Element {
  return <>{replicas.slice(0, MAX_MARKS).map(({ state }, index) => <Mark key={index} state={state} />)}<More count={replicas.length - MAX_MARKS} /></>;
}

/** The number of healthy replicas, or a word where the number would mislead. */
export function HealthyCount({ row }: { row: ServiceRow }): JSX.Element {
  const { health, healthy, wanted, reason } = row;
  if (health === "healthy") return <>{healthy < wanted ? `${healthy} of ${wanted}` : wanted}</>;
  if (health !== "failing" && health !== "starting") return <span class="dim">{healthWord(row)}</span>;
  // A service that crashes repeatedly has all its replicas for a moment after each restart.
  const text = healthy < wanted ? `${healthy} of ${wanted}` : health;
  if (health === "starting") return <span class="busy" title={reason}>{text}</span>;
  return <b class={healthy > 0 && healthy < wanted ? "warn" : "bad"} title={reason}>{text}</b>;
}

/** A service's URLs come from its labels. Only HTTP URLs without a wildcard become links. */
export function Urls({ urls, most = Infinity }: { urls: string[]; most?: number }): JSX.Element {
  return (
    <>
      {urls.slice(0, most).map((url) => (/^https?:\/\/[^*]+$/.test(url) ? <a key={url} class="tag" href={url} rel="noreferrer" target="_blank">{url}</a> : <span key={url} class="tag">{url}</span>))}
      <More count={urls.length - most} />
    </>
  );
}

export function UrlState({ health: { condition, reason, since } }: { health: UrlHealth }): JSX.Element {
  return <><ConditionMark condition={condition} /> {condition}{!!since && ` for ${ago(since)}`}{reason && `: ${reason}`}</>;
}

export const urlsOf = (rows: ServiceRow[]): string[] => [...new Set(rows.flatMap(({ urls }) => urls.map(({ url }) => url)))];
