// The tasks of a Swarm service, with their CPU and memory usage.
import { useSignal } from "@preact/signals";
import { Fragment, type JSX } from "preact";
import { useEffect } from "preact/hooks";
import { type State, ago, hasLeader, now, silent, stale, useAnswer } from "./api";
import { Mark } from "./parts";
import { type SwarmService, withoutDigest } from "./swarm";

interface Task {
  id: string;
  slot: number | null;
  node: string | null;
  state: string;
  /** False if Swarm has replaced the task or no longer wants it. */
  current: boolean;
  /** In Unix milliseconds. */
  created: number;
  image: string;
  error: string | null;
  /** 100 means one core. */
  cpu_percent: number | null;
  memory_bytes: number | null;
  memory_limit_bytes: number | null;
}

/** Docker's task states. All others are steps on the way to `running`. */
const TASK_MARKS: Record<string, State> = { running: "ok", complete: "ok", failed: "bad", rejected: "bad", orphaned: "gone", shutdown: "todo", remove: "todo" };

/** Binary units, as in `docker stats` and in Compose memory limits. */
export function formatMemory(bytes: number): string {
  const mebibytes = bytes / 2 ** 20;
  if (mebibytes >= 1024) return `${(mebibytes / 1024).toFixed(1)} GiB`;
  return `${mebibytes.toFixed(mebibytes < 10 ? 1 : 0)} MiB`;
}

function TaskRow({ task }: { task: Task }): JSX.Element {
  const { id, slot, node, created, image, cpu_percent: cpu, memory_bytes: memory, memory_limit_bytes: limit } = task;
  // Swarm keeps the last state that a node reported.
  const unreachable = task.state === "running" && !!node && silent.value.has(node);
  const state = unreachable ? "node unreachable" : task.state;
  return (
    <tr>
      <td class="nb"><Mark state={unreachable || !hasLeader.value ? "gone" : (TASK_MARKS[task.state] ?? "busy")} word={state} /> {slot ? `${slot} ` : ""}<span class="mono dim">{id.slice(0, 12)}</span></td>
      <td data-of="Node">{node ? <a href={`#/nodes/${encodeURIComponent(node)}`}>{node}</a> : <span class="dim">none</span>}</td>
      <td>{state}</td>
      <td class="only-wide dim"><div title={image}>{withoutDigest(image).split("/").at(-1)}</div></td>
      <td class="num" data-of="Age">{ago(Math.max(1000, now.value - created))}</td>
      <td class="num" data-of="CPU">{cpu === null ? <span class="dim">–</span> : `${cpu.toFixed(1)} %`}</td>
      <td class="num" data-of="Memory">{memory === null ? <span class="dim">–</span> : <>{formatMemory(memory)}{!!limit && <span class="dim"> of {formatMemory(limit)}</span>}</>}</td>
    </tr>
  );
}

/** `useAnswer` polls only while this component is mounted and the tab is visible, so no usage is read otherwise. */
export function Tasks({ service: { name } }: { service: SwarmService }): JSX.Element {
  const [withStats, showEarlier] = [useSignal(false), useSignal(false)];
  const { answer, refused } = useAnswer<Task[]>(`swarmer/swarm/tasks/${encodeURIComponent(name)}${withStats.value ? "?stats" : ""}`);
  const tasks = answer.value;
  // Measuring CPU usage takes a moment, so the first request lists the tasks without it.
  useEffect(() => void (withStats.value = tasks !== null), [tasks !== null]);
  const earlier = tasks?.filter(({ current }) => !current) ?? [];
  const shown = tasks?.filter(({ current }) => current || showEarlier.value) ?? [];
  return (
    <section class={stale.value || refused.value ? "stale" : ""}>
      <div class="head">
        <h2>Tasks</h2>
        {earlier.length > 0 && <button class="btn bare" onClick={() => (showEarlier.value = !showEarlier.value)}>{showEarlier.value ? "Hide" : "Show"} {earlier.length} earlier {earlier.length === 1 ? "task" : "tasks"}</button>}
      </div>
      {refused.value && <p class="dim">Cannot load the tasks: {refused.value}</p>}
      {tasks && !shown.length && <p class="dim">The service has no current tasks.</p>}
      {shown.length > 0 && (
        <table class="folds" aria-label="Tasks">
          <thead>
            <tr>
              {["Task", "Node", "State"].map((title) => <th scope="col" key={title}>{title}</th>)}
              <th scope="col" class="only-wide">Image</th>
              {["Age", "CPU", "Memory"].map((title) => <th scope="col" class="num" key={title}>{title}</th>)}
            </tr>
          </thead>
          <tbody>
            {shown.map((task) => (
              <Fragment key={task.id}>
                <TaskRow task={task} />
                {task.error && <tr class="why"><td colSpan={7}><p class="log">{task.error}</p></td></tr>}
              </Fragment>
            ))}
          </tbody>
        </table>
      )}
    </section>
  );
}
