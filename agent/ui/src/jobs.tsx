// Scheduled jobs: the list of all jobs, and the runs of one job with their output.
import { useSignal } from "@preact/signals";
import { Fragment, type JSX } from "preact";
import { type State, ago, ask, maintains, now, seesSwarm, stale, useAnswer } from "./api";
import { localTime } from "./log";
import { confirm } from "./dialog";
import { Copy, Empty, ForOperators, Mark } from "./parts";
import { ServiceLink } from "./service-cells";
import { plain, quote } from "./text";

/** Times are in Unix milliseconds. */
interface Run {
  id: string;
  due: number;
  /** Only a manual run has one. */
  request?: string | null;
  state: "pending" | "running" | "succeeded" | "failed" | "timed_out" | "skipped";
  started?: number | null;
  ended?: number | null;
  exit_code?: number | null;
  node?: string | null;
  message?: string | null;
  /** The number of consecutive due times that a skipped run stands for. */
  skipped?: number;
}

export interface Job {
  name: string;
  cron: string;
  time_zone?: string | null;
  timeout?: string | null;
  /** Why the job is not scheduled. */
  error: string | null;
  paused?: boolean;
  /** Whether `swarmer stop` has stopped the job. */
  stopped?: boolean;
  next_due: number | null;
  /** The same time in the job's time zone. */
  next_due_local: string | null;
  last_result: Run | null;
  /** Newest first. */
  runs: Run[];
}

interface RunOutput {
  text: string;
  is_cut: boolean;
  unread: string[];
}

const RUN_MARKS: Record<Run["state"], State> = { pending: "busy", running: "busy", succeeded: "ok", failed: "bad", timed_out: "bad", skipped: "todo" };

const isActive = ({ state }: Run): boolean => state === "pending" || state === "running";
const wholeSeconds = (time: number): string => ago(Math.max(1000, time));

function Result({ run: { state, skipped = 0 } }: { run: Run }): JSX.Element {
  const word = state.replace("_", " ");
  return <><Mark state={RUN_MARKS[state]} word={word} /> {word}{skipped > 1 && ` ${skipped} times`}</>;
}

export function LastResult({ run }: { run: Run | null }): JSX.Element {
  if (!run) return <span class="dim">none yet</span>;
  return <><Result run={run} />{!!run.exit_code && ` with exit code ${run.exit_code}`}, {wholeSeconds(now.value - (run.ended ?? run.due))} ago</>;
}

function NextRun({ job: { name, paused, stopped, error, next_due, next_due_local } }: { job: Job }): JSX.Element {
  if (stopped) return <span class="dim">stopped until you run <Copy text={`swarmer start ${quote(name)}`} /></span>;
  if (paused) return <span class="dim">paused</span>;
  if (next_due === null) return <span class={error ? "bad" : "dim"}>{error ?? "never"}</span>;
  return <>{next_due_local} <span class="dim">(in {wholeSeconds(next_due - now.value)})</span></>;
}

function PauseButton({ job: { name, paused }, changed }: { job: Job; changed: (job: Job) => void }): JSX.Element {
  const verb = paused ? "Resume" : "Pause";
  const cost = paused ? "The runs that were due during the pause are not made up for." : "No scheduled run starts until you resume the job. A run in progress continues.";
  const act = async () => changed(await (await ask(`swarmer/jobs-pause/${encodeURIComponent(name)}`, { method: paused ? "DELETE" : "PUT" })).json());
  return <button class="btn small" disabled={!!stale.value} title={stale.value} onClick={() => confirm({ title: `${verb} the schedule of ${name}?`, costs: [cost], button: `${verb} ${name}`, act })}>{verb}…</button>;
}

export function Jobs(): JSX.Element {
  const { answer, refused } = useAnswer<Job[]>(seesSwarm ? "swarmer/jobs/" : "");
  const jobs = answer.value;
  if (!seesSwarm) return <ForOperators what="Scheduled jobs" />;
  if (!jobs) return refused.value ? <Empty title="Cannot load the scheduled jobs">{refused.value}</Empty> : <p class="dim">Loading scheduled jobs…</p>;
  if (!jobs.length) {
    return <Empty title="No scheduled jobs">To schedule a service, add a label such as <Copy text={'swarmer.cron: "0 3 * * *"'} /> under deploy.labels in its Compose file.</Empty>;
  }
  return (
    <>
      <header><div><h1>{jobs.length} scheduled {jobs.length === 1 ? "job" : "jobs"}</h1></div></header>
      <section class={stale.value || refused.value ? "stale" : ""}>
        <table class="folds">
          <thead><tr>{["Job", "Schedule", "Next run", "Last result"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
          <tbody>
            {jobs.map((job) => (
              <tr key={job.name}>
                <td><ServiceLink name={job.name} /> {job.runs.filter(isActive).map(({ id, state }) => <span class="tag" key={id}>{state}</span>)}</td>
                <td class="mono" data-of="Schedule">{job.cron}</td>
                <td data-of="Next run"><NextRun job={job} /></td>
                <td data-of="Last result"><LastResult run={job.last_result} /></td>
              </tr>
            ))}
          </tbody>
        </table>
      </section>
    </>
  );
}

function RunRow({ run, show }: { run: Run; show?: () => void }): JSX.Element {
  const { id, due, request, started, ended, exit_code, node } = run;
  return (
    <tr>
      <td class="nb"><span class="mono">{id}</span> {request && <span class="tag">manual</span>}</td>
      <td class="nb"><Result run={run} /></td>
      <td data-of="Node">{node ?? <span class="dim">–</span>}</td>
      <td class="num" data-of="Exit code">{exit_code ?? <span class="dim">–</span>}</td>
      <td class="num" data-of="Started" title={localTime(started ?? due)}>{started ? `${wholeSeconds(now.value - started)} ago` : <span class="dim">–</span>}</td>
      <td class="num" data-of="Duration">{started ? ago(Math.max(0, (ended ?? now.value) - started)) : <span class="dim">–</span>}</td>
      <td class="num">{show && <button class="btn small" aria-label={`Show the output of run ${id}`} onClick={show}>Output</button>}</td>
    </tr>
  );
}

function Output({ name, run }: { name: string; run: Run }): JSX.Element {
  const { answer, refused } = useAnswer<RunOutput>(`swarmer/jobs-log/${encodeURIComponent(name)}?run=${encodeURIComponent(run.id)}`);
  const output = answer.value;
  return (
    <div class="result">
      {refused.value && <p class="dim">Cannot read the output: {refused.value}</p>}
      {output?.unread.map((why) => <p class="dim" key={why}>{why}</p>)}
      {output?.is_cut && <p class="dim">Only the end of the output is shown.</p>}
      {output && !output.text && <p class="dim">{isActive(run) ? "No output yet." : "No output was recorded."}</p>}
      {output?.text && <pre class="log lines" tabIndex={0} aria-label={`Output of run ${run.id}`}>{plain(output.text)}</pre>}
    </div>
  );
}

/** The part of a service's page that replaces its tasks and its log if the service is a scheduled job. */
export function JobRuns({ name }: { name: string }): JSX.Element {
  const { answer, refused, change } = useAnswer<Job>(`swarmer/jobs/${encodeURIComponent(name)}`);
  const chosen = useSignal("");
  const job = answer.value;
  if (!job) return <p class="dim">{refused.value ? `Cannot load the runs: ${refused.value}` : "Loading the runs…"}</p>;
  const withOutput = job.runs.filter(({ state }) => state !== "skipped");
  const shown = withOutput.find(({ id }) => id === chosen.value) ?? withOutput[0];
  return (
    <section class={stale.value || refused.value ? "stale" : ""}>
      <div class="head"><h2>Runs</h2><Copy dim text={`swarmer job history ${quote(name)}`} /></div>
      <p class="facts">
        <span>Schedule <span class="mono">{job.cron}</span> in {job.time_zone ?? "UTC"}</span>
        {job.timeout && <span>Timeout {job.timeout}</span>}
        <span>Next run: <NextRun job={job} /></span>
        {maintains && !job.stopped && <PauseButton job={job} changed={(next) => change(() => next)} />}
      </p>
      {!job.runs.length && <p class="dim">The job has not run yet.</p>}
      {job.runs.length > 0 && (
        <table class="folds" aria-label="Runs">
          <thead>
            <tr>
              {["Run", "Result", "Node"].map((title) => <th scope="col" key={title}>{title}</th>)}
              {["Exit code", "Started", "Duration"].map((title) => <th scope="col" class="num" key={title}>{title}</th>)}
              <th />
            </tr>
          </thead>
          <tbody>
            {job.runs.map((run) => (
              <Fragment key={run.id}>
                <RunRow run={run} show={run !== shown && withOutput.includes(run) ? () => (chosen.value = run.id) : undefined} />
                {run.message && <tr class="why"><td colSpan={7}><p class="log">{run.message}</p></td></tr>}
                {run === shown && <tr class="why"><td colSpan={7}><Output name={name} run={run} /></td></tr>}
              </Fragment>
            ))}
          </tbody>
        </table>
      )}
    </section>
  );
}
