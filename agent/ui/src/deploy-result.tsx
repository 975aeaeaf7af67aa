// Shows the result that the server has stored for a deploy. The browser never decides whether a deploy succeeded.
import type { JSX } from "preact";
import { type State, ago, now } from "./api";
import { Mark, Text } from "./parts";
import { plain } from "./text";

type Result = "in_progress" | "succeeded" | "failed" | "rolled_back" | "superseded";

/** An entry of a stack's history. */
export interface DeployEntry {
  number: number;
  /** In Unix milliseconds. */
  time: number;
  by: string;
  back_to: number | null;
  state: "wanted" | "done" | "running" | "failed" | "replaced";
  error: string | null;
  changes: string[];
  /** Deploys that version 0.2.0 stored have none. */
  result: Result | null;
  reason: string | null;
  /** The last log lines of the failing container. */
  log: string[];
  /** What its failed health check has printed. */
  health_output?: string[];
  /** What a deploy in progress waits for. */
  waiting: string[];
  /** A sentence about the automatic rollback. */
  rollback: string | null;
  /** The number of the deploy that rolls this one back. */
  rollback_deploy: number | null;
  commit?: { id: string; message: string; author: string; is_modified: boolean };
}

interface Label {
  mark: State;
  /** Completes the sentence "Deploy 4 …". */
  text: string;
}

const RESULTS: Record<Result, Label> = {
  in_progress: { mark: "busy", text: "is in progress" },
  succeeded: { mark: "ok", text: "succeeded" },
  failed: { mark: "bad", text: "failed" },
  rolled_back: { mark: "bad", text: "failed and was rolled back" },
  superseded: { mark: "todo", text: "was superseded" },
};

/** The labels for deploys without a `result`. Their jobs were not checked, so none of these claims success. */
const STATES: Record<DeployEntry["state"], Label> = {
  wanted: RESULTS.in_progress,
  done: { mark: "warn", text: "was applied, but not verified" },
  running: { mark: "ok", text: "was applied, and its replicas started" },
  failed: RESULTS.failed,
  replaced: RESULTS.superseded,
};

export function labelOf({ result, state }: DeployEntry): Label {
  return (result && RESULTS[result]) ?? STATES[state];
}

export function ResultMark({ deploy }: { deploy: DeployEntry }): JSX.Element {
  const { mark, text } = labelOf(deploy);
  return <Mark state={mark} word={text} />;
}

export function LastDeploy({ deploy }: { deploy: DeployEntry }): JSX.Element {
  return <><ResultMark deploy={deploy} /> Deploy {deploy.number} {labelOf(deploy).text}, {ago(Math.max(1000, now.value - deploy.time))} ago</>;
}

/** What a deploy waits for, or why it failed and what became of its rollback. `history` has the stack's deploys. */
export function ResultDetails({ deploy, history }: { deploy: DeployEntry; history: DeployEntry[] }): JSX.Element | null {
  const { waiting, log, health_output: check = [], rollback } = deploy;
  const reason = deploy.reason ?? deploy.error;
  const rollbackDeploy = history.find(({ number }) => number === deploy.rollback_deploy);
  if (!reason && !waiting.length && !log.length && !rollback && !rollbackDeploy) return null;
  return (
    <div class="result">
      {reason && <p class={labelOf(deploy).mark === "bad" ? "bad" : ""}><Text>{reason}</Text></p>}
      {waiting.length > 0 && <ul class="pre" aria-label="Waiting for">{waiting.map((what) => <li key={what}><Mark state="busy" word="waiting" /><span><Text>{what}</Text></span></li>)}</ul>}
      {check.length > 0 && <><p>The health check's last output:</p><pre class="log lines" tabIndex={0} aria-label="Last output of the health check">{plain(check.join("\n"))}</pre></>}
      {log.length > 0 && <pre class="log lines" tabIndex={0} aria-label="Last log lines of the failing container">{plain(log.join("\n"))}</pre>}
      {rollback && <p><Text>{rollback}</Text></p>}
      {rollbackDeploy && <p><ResultMark deploy={rollbackDeploy} /> The rollback (deploy {rollbackDeploy.number}) {labelOf(rollbackDeploy).text}.</p>}
    </div>
  );
}

/** Says that the last poll of a stack's history failed. Polling continues, and the last answer stays on the page. */
export function PollFailure({ error }: { error: string }): JSX.Element | null {
  return error ? <p class="warn" role="status">Cannot read the current state of the deploy, retrying: {error}</p> : null;
}
