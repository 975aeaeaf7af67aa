// The one dialog in which the user confirms an act.
import { type Signal, signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { Refused, type Risk } from "./api";
import { Mark, Option, Problem, Text } from "./parts";
import { guard } from "./unsaved";

/** An act, and what it costs, before it happens. */
export interface Question {
  title: string;
  costs: string[];
  /** Shown below the costs. */
  details?: ComponentChildren;
  /** Why the act cannot be confirmed. */
  obstacle?: string;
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
/** Only a check can be cancelled, because the act's request may have arrived. */
const phase = signal<"asking" | "checking" | "acting">("asking");
guard(() => !!asked.value?.field && typed.value !== asked.value.field.value);
// A question is about the page on which it was asked, but the result of its act must be seen.
addEventListener("hashchange", () => phase.value === "acting" || (asked.value = null));

function setTyped(value: string) {
  [typed.value, refused.value, risks.value, accepted.value] = [value, "", asked.value?.risks ?? [], false];
}

export function confirm(question: Question): void {
  [asked.value, phase.value] = [question, "asking"];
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
export function Risks({ all, accepted }: { all: Risk[]; accepted: Signal<boolean> }): JSX.Element | null {
  if (!all.length) return null;
  return (
    <>
      <ul class="pre" role="alert">{all.map(({ what }) => <li key={what}><Mark state="bad" /><span><Text>{what}</Text></span></li>)}</ul>
      <Option label={all.length === 1 ? "I accept the risk" : "I accept the risks"} checked={accepted} />
    </>
  );
}

/** Once closed, a dialog gives the focus back. */
export function open(dialog: HTMLDialogElement | null): void {
  if (dialog && !dialog.open) dialog.showModal();
}

async function perform(question: Question, close: () => void) {
  // A second click must not do it again: two rollbacks are none.
  if (phase.value !== "asking") return;
  [phase.value, refused.value] = ["checking", ""];
  const value = typed.value.trim();
  try {
    if (await mayAct(question, value)) {
      phase.value = "acting";
      await question.act(value, risks.value);
      phase.value = "asking";
      if (asked.value === question) close();
    }
  } catch (error) {
    await showFailure(question, error as Error);
  }
  if (asked.value === question) phase.value = "asking";
}

export function Confirm(): JSX.Element | null {
  const dialog = useRef<HTMLDialogElement>(null);
  const question = asked.value;
  useLayoutEffect(() => open(dialog.current), [question]);
  if (!question) return null;
  const { title, costs, details, obstacle, field, button, risk } = question;
  const [isBusy, isActing] = [phase.value !== "asking", phase.value === "acting"];
  const close = () => dialog.current?.close();
  const go = () => void perform(question, close);
  // A browser closes a dialog at the second Escape, whatever the page says.
  const closed = () => (phase.value === "acting" ? open(dialog.current) : (asked.value = null));
  // The first click of a double click may have opened the dialog, or changed its question.
  const once = (act: () => void) => (event: MouseEvent) => event.detail < 2 && act();
  return (
    <dialog aria-label={title} aria-busy={isBusy} class={details ? "wide" : ""} ref={dialog} onCancel={(event) => isActing && event.preventDefault()} onClose={closed}>
      <h2>{title}</h2>
      {costs.length > 0 && <ul>{costs.map((cost) => <li key={cost}><Mark state="warn" /><span><Text>{cost}</Text></span></li>)}</ul>}
      {details}
      {field && <input aria-label={field.label} value={typed.value} readOnly={isActing} onInput={(event) => setTyped(event.currentTarget.value)} onKeyDown={(event) => event.key === "Enter" && go()} />}
      <Risks all={risks.value} accepted={accepted} />
      <Problem>{refused.value || (obstacle ?? "")}</Problem>
      <footer>
        {isBusy && <p role="status"><Mark state="busy" word="busy" /> {isActing ? "In progress. This can no longer be cancelled." : "Checking…"}</p>}
        <button disabled={isActing} onClick={once(close)}>Cancel</button>
        <button class={risk || risks.value.length ? "btn risk" : "btn main"} disabled={isBusy || !!obstacle || (risks.value.length > 0 && !accepted.value)} onClick={once(go)}>{button}</button>
      </footer>
    </dialog>
  );
}
