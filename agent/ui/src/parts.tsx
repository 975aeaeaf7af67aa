// The few parts that all pages are made of.
import { type Signal, signal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Condition, type Finding, MARKS, type State, WORDS, ago, restricted, status } from "./api";
import { plain } from "./text";

export const said = signal("");
let clearing = 0;

/** For what the page does not show anyway. */
export function say(text: string) {
  said.value = text;
  clearTimeout(clearing);
  clearing = setTimeout(() => (said.value = ""), 2500) as unknown as number;
}

export function Mark({ state, word = WORDS[state] }: { state: State; word?: string }) {
  return <i class={`m ${state}`} role="img" aria-label={word} />;
}

export function ConditionMark({ condition }: { condition: Condition }) {
  return <Mark state={MARKS[condition]} word={condition} />;
}

/** Text that gets pasted elsewhere. */
export function Copy({ text, dim, as }: { text: string; dim?: boolean; as?: string }) {
  const copy = () => navigator.clipboard?.writeText(text).then(() => say("Copied"));
  return (
    <button class={`copy${dim ? " dim" : ""}${as ? " as" : ""}`} onClick={copy}>
      {as ?? text}
    </button>
  );
}

export function download(name: string, parts: BlobPart[]): void {
  const link = Object.assign(document.createElement("a"), { download: name, href: URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" })) });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export function ChooseFiles({ label, multiple, take }: { label: string; multiple?: boolean; take: (files: File[]) => unknown }): VNode {
  const choose = (field: HTMLInputElement) => {
    take([...(field.files ?? [])]);
    // Or the same file could not be chosen again.
    field.value = "";
  };
  return <label class="btn">{label}<input type="file" multiple={multiple} class="unseen" onChange={(event) => choose(event.currentTarget)} /></label>;
}

/** Why something was not done. */
export function Problem({ children }: { children: string }) {
  return children ? <p role="alert"><b class="bad"><Text>{children}</Text></b></p> : null;
}

/** `swarmer …` in backticks is a command to copy. */
export function Text({ children }: { children: string }) {
  const parts = children.split("`");
  return <>{parts.map((part, at) => (at % 2 ? <Copy text={part} /> : part))}</>;
}

/** Evidence is quoted as it is, often without a full stop. */
const sentence = (text: string) => (/[.!?:`…]$/.test(text.trim()) ? text : `${text}.`);

export function Found({ finding }: { finding: Finding }) {
  const { subject, problem, since, evidence, cost, next, steps = [] } = finding;
  const consequences = status.value?.findings.filter(({ cause }) => cause === `${subject} ${problem}`) ?? [];
  const more = [evidence, cost, steps.length ? "" : next].filter((text) => text !== undefined && text !== "");
  return (
    <li class="finding">
      <Mark state={finding.severity === "fails" ? "bad" : "warn"} />
      <div>
        <h3>
          {subject} {problem} {since !== undefined && <time>{ago(since)}</time>}
        </h3>
        <p>
          <Text>{more.map((text) => sentence(text ?? "")).join(" ")}</Text>
        </p>
        {consequences.length > 0 && (
          <details>
            <summary>As a result: {consequences.map((one) => `${one.subject} ${one.problem}`).join("; ")}.</summary>
            <ul>{consequences.map((one) => <Found key={one.subject + one.problem} finding={one} />)}</ul>
          </details>
        )}
        {steps.length > 0 && <ol class="advice" aria-label="What to do">{steps.map((step) => <li key={step}><Text>{step}</Text></li>)}</ol>}
      </div>
    </li>
  );
}

export interface Check {
  CheckID: string;
  Name: string;
  Status: string;
  Output: string;
  /** For maintenance, its reason. */
  Notes?: string;
  ServiceName: string;
}

export function CheckOutput({ check: { Output, Notes = "" } }: { check: Check }) {
  return <>{plain([Notes, Output].filter(Boolean).join("\n")) || (restricted ? "The output is shown only to operators." : "no output")}</>;
}

export function Option({ label, checked }: { label: ComponentChildren; checked: Signal<boolean> }) {
  return <label class="option"><input type="checkbox" checked={checked.value} onChange={(event) => (checked.value = event.currentTarget.checked)} />{label}</label>;
}

/** Moves the view and the keyboard's focus to the details of the chosen item. */
export function reveal(): void {
  const details = document.getElementById("details");
  if (!details?.contains(document.activeElement)) details?.focus({ preventScroll: true });
  details?.scrollIntoView();
}

/** The details beside a list. `chosen` names the item that the user has chosen, if any. */
export function Details({ chosen, children }: { chosen: string; children: ComponentChildren }): VNode {
  useLayoutEffect(() => void (chosen && reveal()), [chosen]);
  return <article id="details" class={chosen ? "stack chosen" : "stack"} tabIndex={-1}>{children}</article>;
}

/** Rows that are about to be seen, above and below. */
const MORE = 8;

/** A table's rows, of which only those that are visible are in the page: thousands would make it slow. */
export function Rows<T>({ all, columns, row }: { all: T[]; columns: number; row: (one: T, at: number) => VNode }) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [{ from, to }, set] = useState({ from: 0, to: 60 });
  /** The height of each row that has been shown, and a fixed estimate for the others. */
  const heights = useRef<{ known: number[]; estimate?: number }>({ known: [] }).current;
  const heightOf = (at: number): number => heights.known[at] ?? heights.estimate ?? 32;
  const start = Math.min(from, Math.max(0, all.length - MORE));
  useLayoutEffect(() => {
    const look = () => {
      const shown = [...(body.current?.querySelectorAll(":scope > tr:not([aria-hidden])") ?? [])].map((one) => one.getBoundingClientRect().height);
      shown.forEach((height, at) => (heights.known[start + at] = height));
      heights.estimate ??= shown.sort((one, other) => one - other)[shown.length >> 1];
      let top = body.current?.getBoundingClientRect().top ?? 0;
      let at = 0;
      while (at < all.length && top + heightOf(at) < 0) top += heightOf(at++);
      const from = Math.max(0, at - MORE);
      while (at < all.length && top < innerHeight) top += heightOf(at++);
      set((old) => (old.from === from && old.to === at + MORE ? old : { from, to: at + MORE }));
    };
    look();
    addEventListener("scroll", look, { passive: true });
    addEventListener("resize", look);
    return () => {
      removeEventListener("scroll", look);
      removeEventListener("resize", look);
    };
  }, [all.length, start, to]);
  const gap = (first: number, end: number) => {
    const height = all.slice(first, end).reduce((sum: number, _, at) => sum + heightOf(first + at), 0);
    return height > 0 && <tr aria-hidden="true"><td colSpan={columns} class="gap" style={{ height: `${height}px` }} /></tr>;
  };
  return (
    <tbody ref={body}>
      {gap(0, start)}
      {all.slice(start, to).map((one, at) => row(one, start + at))}
      {gap(to, all.length)}
    </tbody>
  );
}

export function Share({ free, size }: { free?: string; size?: string }) {
  const used = 100 - (100 * Number(free)) / Number(size);
  if (!Number.isFinite(used)) return <span class="dim">–</span>;
  const share = Math.round(used);
  return (
    <span class="nb">
      <span class={`only-wide share ${used > 90 ? "warn" : "dim"}`} style={{ "--of": `${share}%` }} /> {share} %
    </span>
  );
}

export function Empty({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <section class="void">
      <h2>{title}</h2>
      <p class="dim">{children}</p>
    </section>
  );
}

export function ForOperators({ what }: { what: string }) {
  return (
    <Empty title={`${what}: operator access required`}>
      To open the web UI as an operator, run <Copy text={`swarmer ui ${status.value?.stack}:${status.value?.dc}`} /> on your machine, or <Copy text="sudo swarmer ui" /> on a node.
    </Empty>
  );
}
