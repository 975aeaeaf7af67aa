// Backs a volume up and restores it, with the checks and warnings of `swarmer volume`.
import { type Signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { Refused, type Risk, accepting, ago, ask, now, sleep, stale, status } from "./api";
import { localTime } from "./log";
import { confirm } from "./dialog";
import { Mark, Text } from "./parts";
import { quote } from "./text";

/** Times are in milliseconds. */
export interface Volume {
  name: string;
  home: string;
  services: string[];
  stack?: string;
  bytes: number | null;
  every: number;
  newest: { time: number } | null;
  doing: string | null;
  failures: Record<string, { why: string }>;
  backup_health?: { damage: object | null };
  replication?: { enabled: boolean; standby: string; risk: string | null };
}

type Progress = { state: "done"; node: string; path: string } | { state: "failed"; reason: string } | { state: "requested" | "running" };

/** What the page says about the job that it has started. */
type Job = Signal<{ state: "busy" | "ok" | "bad"; text: string } | null>;

export const useVolumeJob = (): Job => useSignal(null);

const route = (act: string, name: string): string => `swarmer/volumes${act}/${encodeURIComponent(name)}`;
const read = async <T,>(path: string): Promise<T> => (await ask(path)).json();
const cluster = (): string => `${status.value?.stack}:${status.value?.dc}`;

/** Reads until `hasEnded`. The cluster continues the job while no server answers. */
async function poll<T>(path: string, hasEnded: (found: T) => boolean): Promise<T> {
  for (;; await sleep(1000)) {
    const found = await read<T>(path).catch((error) => (error instanceof Refused && error.status < 500 ? Promise.reject(error) : null));
    if (found && hasEnded(found)) return found;
  }
}

async function waitFor(name: string, kind: "copy" | "restore", participle: string): Promise<Volume> {
  const volume = await poll<Volume>(route("", name), ({ doing }) => doing !== kind);
  const failure = volume.failures[kind];
  if (failure) throw new Error(`${name} was not ${participle}: ${failure.why}`);
  return volume;
}

function follow(job: Job, text: string, result: Promise<string>): void {
  job.value = { state: "busy", text };
  result.then((done) => (job.value = { state: "ok", text: done }), (error: Error) => (job.value = { state: "bad", text: error.message }));
}

export function JobState({ job: { value } }: { job: Job }): JSX.Element | null {
  return value && <p role={value.state === "bad" ? "alert" : "status"}><Mark state={value.state} word={{ busy: "running", ok: "done", bad: "failed" }[value.state]} /> <Text>{value.text}</Text></p>;
}

/** `refresh` reads the page's list again, so that it has the backup as soon as that is reported. */
export function BackUpButton({ job, name, refresh, isStack }: { job: Job; name: string; refresh: () => Promise<void>; isStack?: boolean }): JSX.Element {
  const backUp = async (): Promise<string> => {
    const answer = await ask(route(isStack ? "-copy-stack" : "-copy", name), { method: "PUT" });
    const names: string[] = isStack ? await answer.json() : [name];
    for (const volume of names) {
      const { backup_health: health } = await waitFor(volume, "copy", "backed up");
      if (health?.damage) throw new Error(`The backup of ${volume} may not restore, because its repository is damaged. The overview names the next step.`);
    }
    await refresh().catch(() => {});
    return `Backed up ${names.join(", ")}.`;
  };
  return <button disabled={!!stale.value || job.value?.state === "busy"} title={stale.value} onClick={() => follow(job, `Backing up ${name}…`, backUp())}>Back up now</button>;
}

/** Names the jobs, such as migrations, whose changes the restored data lacks. */
async function undoneJobs({ stack }: Volume): Promise<string> {
  const project = stack ? await read<{ undone_jobs?: Record<string, string>; command?: string }>(`swarmer/projects/${encodeURIComponent(stack)}`).catch(() => null) : null;
  const next = (job: string): string => (project?.command === "up" ? "The next `swarmer up` runs it again." : `To run it again, use \`swarmer restart ${quote(job)}\`.`);
  return Object.entries(project?.undone_jobs ?? {}).map(([job, volume]) => ` The job ${job} ran after this backup, so ${volume} lacks its changes. ${next(job)}`).join("");
}

const madeAt = (time: number): string => `The backup was made at ${localTime(time)}, ${ago(Math.max(1000, now.value - time))} ago.`;

async function restore(job: Job, name: string, time: number): Promise<void> {
  const path = `${route("-restore", name)}?time=${time}`;
  const undoPoint = async (): Promise<number | undefined> => (await read<{ next?: { time: number } }>(route("-undo", name)).catch(() => null))?.next?.time;
  const result = async (earlier?: number): Promise<string> => {
    const volume = await waitFor(name, "restore", "restored");
    const point = await undoPoint();
    const undo = point && point !== earlier ? ` To bring back the data from before this restore, run \`swarmer volume restore ${name} --undo\`.` : "";
    return `Restored ${name} on ${volume.home}.${await undoneJobs(volume)}${undo}`;
  };
  const act = async (_: string, accepted: Risk[]): Promise<void> => {
    const earlier = await undoPoint();
    await ask(accepting(path, accepted), { method: "PUT" });
    follow(job, `Restoring ${name}…`, result(earlier));
  };
  confirm({ title: `Restore ${name} on ${cluster()}?`, costs: [madeAt(time), ...(await read<string[]>(path))], button: `Restore ${name}`, risk: true, act });
}

function restoreAs(job: Job, name: string, time: number): void {
  const result = async (path: string, copy: string): Promise<string> => {
    const progress = await poll<Progress>(path, ({ state }) => state === "done" || state === "failed");
    if (progress.state !== "done") throw new Error(`${name} was not restored as ${copy}: ${"reason" in progress ? progress.reason : ""}`);
    return `${copy} is on ${progress.node}, in \`${progress.path}\`. Remove it there with \`docker volume rm ${copy}\`.`;
  };
  confirm({
    title: `Restore ${name} into which new volume on ${cluster()}?`,
    costs: [madeAt(time), `${name} and its services are not touched. The new volume is not pinned or backed up.`],
    field: { label: "Name of the new volume", value: `${name}_restored` },
    button: "Restore into a new volume",
    act: async (copy, accepted) => {
      const path = `${route("-restore-as", name)}?time=${time}&as=${encodeURIComponent(copy)}`;
      await ask(accepting(path, accepted), { method: "PUT" });
      follow(job, `Restoring ${name} as ${copy}…`, result(path, copy));
    },
  });
}

/** `time` identifies the backup. */
export function RestoreButtons({ job, name, time }: { job: Job; name: string; time: number }): JSX.Element {
  const disabled = !!stale.value || job.value?.state === "busy";
  return (
    <span class="acts">
      <button class="btn small" disabled={disabled} onClick={() => void restore(job, name, time).catch((error: Error) => (job.value = { state: "bad", text: error.message }))}>Restore…</button>
      <button class="btn small" disabled={disabled} onClick={() => restoreAs(job, name, time)}>Restore as…</button>
    </span>
  );
}
