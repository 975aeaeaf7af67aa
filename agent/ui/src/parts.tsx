// The few parts that all pages are made of.
import { type Signal, signal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Finding, Refused, type Risk, type State, WORDS, ago, status } from "./api";
import { guard } from "./unsaved";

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
  return children ? <p role="alert"><b class="bad">{children}</b></p> : null;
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

export function Option({ label, checked }: { label: string; checked: Signal<boolean> }) {
  return <label class="option"><input type="checkbox" checked={checked.value} onChange={(event) => (checked.value = event.currentTarget.checked)} />{label}</label>;
}

/** An act, and what it costs, before it happens. */
export interface Question {
  title: string;
  costs: string[];
  /** Repeats the act. */
  button: string;
  /** It can't be undone. */
  risk?: boolean;
  /** What to ask for with it. */
  field?: { label: string; value: string };
  /** The risks that are known before the question is asked. */
  risks?: Risk[];
  /** Gets the field's value before the act. It returns the risks that the operator must accept, or throws a refusal. */
  check?: (value: string) => Promise<Risk[]>;
  /** Gets the field's value. If the server refuses further risks, the dialog shows them, and the act can be repeated. */
  act: (value: string, accepted: Risk[]) => Promise<unknown>;
  /** Returns the question about the present plan, after the server has refused an outdated one. */
  renew?: () => Promise<Question>;
}

export const PLAN_CHANGED = "Nothing was changed, because the plan has changed since it was shown. Review the new plan.";

const asked = signal<Question | null>(null);
const refused = signal("");
const typed = signal("");
/** The risks of the act with the typed value. */
const risks = signal<Risk[]>([]);
const accepted = signal(false);
guard(() => !!asked.value?.field && typed.value !== asked.value.field.value);
// A question is about the page on which it was asked.
addEventListener("hashchange", () => (asked.value = null));

function setTyped(value: string) {
  [typed.value, refused.value, risks.value, accepted.value] = [value, "", asked.value?.risks ?? [], false];
}

export function confirm(question: Question) {
  asked.value = question;
  setTyped(question.field?.value ?? "");
}

/** Runs the question's check, and shows the risks that the operator has not accepted yet. */
async function mayAct(question: Question, value: string): Promise<boolean> {
  const found = (await question.check?.(value)) ?? [];
  // The operator may have cancelled, or typed another value, while the check ran.
  if (asked.value !== question || typed.value.trim() !== value) return false;
  if (!found.every(isShown)) showRisks(found);
  return accepted.value || !risks.value.length;
}

const isShown = ({ what }: Risk) => risks.value.some((risk) => risk.what === what);

function showRisks(found: Risk[]) {
  [refused.value, risks.value, accepted.value] = ["", [...risks.value, ...found.filter((risk) => !isShown(risk))], false];
}

/** Shows why the act has failed, and what the operator can confirm instead. */
async function showFailure(question: Question, error: Error) {
  const isOutdated = error instanceof Refused && error.code === "plan_changed";
  const renewed = isOutdated ? await question.renew?.().catch(() => undefined) : undefined;
  if (asked.value !== question) return;
  if (error instanceof Refused && error.risks.length) return showRisks(error.risks);
  if (renewed) confirm(renewed);
  refused.value = renewed ? PLAN_CHANGED : error.message;
}

/** All risks of an act, with one answer for them. */
export function Risks({ all, accepted }: { all: Risk[]; accepted: Signal<boolean> }) {
  if (!all.length) return null;
  return (
    <>
      <ul class="pre" role="alert">{all.map(({ what }) => <li key={what}><Mark state="bad" /><span>{what}</span></li>)}</ul>
      <Option label={all.length === 1 ? "I accept the risk" : "I accept the risks"} checked={accepted} />
    </>
  );
}

/** Once closed, a dialog gives the focus back. */
export function open(dialog: HTMLDialogElement | null) {
  if (dialog && !dialog.open) dialog.showModal();
}

export function Confirm() {
  const dialog = useRef<HTMLDialogElement>(null);
  const acting = useRef<Question | null>(null);
  const question = asked.value;
  useLayoutEffect(() => open(dialog.current), [question]);
  if (!question) return null;
  const { title, costs, field, button, risk, act } = question;
  const close = () => dialog.current?.close();
  const go = async () => {
    // A second click must not do it again: two rollbacks are none.
    if (acting.current === question) return;
    acting.current = question;
    const value = typed.value.trim();
    try {
      if (await mayAct(question, value)) await act(value, risks.value).then(() => asked.value === question && close());
    } catch (error) {
      await showFailure(question, error as Error);
    }
    acting.current = null;
  };
  return (
    <dialog aria-label={title} ref={dialog} onClose={() => (asked.value = null)}>
      <h2>{title}</h2>
      <ul>
        {costs.map((cost) => <li key={cost}><Mark state="warn" /><span>{cost}</span></li>)}
      </ul>
      {field && <input aria-label={field.label} value={typed.value} onInput={(event) => setTyped(event.currentTarget.value)} onKeyDown={(event) => event.key === "Enter" && void go()} />}
      <Risks all={risks.value} accepted={accepted} />
      <Problem>{refused.value}</Problem>
      <footer>
        <button onClick={close}>Cancel</button>
        <button class={risk || risks.value.length ? "btn risk" : "btn main"} disabled={risks.value.length > 0 && !accepted.value} onClick={() => void go()}>{button}</button>
      </footer>
    </dialog>
  );
}

/** Moves the view and the keyboard's focus to the details of the chosen item. */
export function reveal(): void {
  const details = document.getElementById("details");
  details?.focus({ preventScroll: true });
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
