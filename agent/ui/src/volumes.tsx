import { type State, ago, hasOwnStacks, maintains, now, operator, seesVolumes, stale, status, useAnswer } from "./api";
import { BackUpButton, JobState, RestoreButtons, type Volume, useVolumeJob } from "./backups";
import { PollFailure } from "./deploy-result";
import { size } from "./images";
import { localTime } from "./log";
import { Copy, Empty, ForOperators, Found, Mark, Rows } from "./parts";
import { quote } from "./text";

/** A backup is identified by its time. Backups that version 0.2.0 stored have no size. */
interface VolumeDetails {
  copies: { time: number; snapshot: string; paused: number }[];
  sizes: { time: number; bytes: number; files: number | null }[];
  repository: string;
  backup_health?: { held: { backup: number }[]; incomplete: number[]; damage: object | null };
}

/** Rounds up like the CLI, so that only an empty volume shows 0 kB. */
const volumeSize = (bytes: number) => size(Math.ceil(bytes / 1000) * 1000);

const DOING: Record<string, string> = { move: "is being moved", copy: "is being backed up", restore: "is being restored" };

/** Whether the volume would fail over now. The reason why not includes the progress of a resync. */
function Protection({ replication }: Pick<Volume, "replication">) {
  if (!replication?.enabled) return <span class="dim">No, not replicated</span>;
  if (replication.risk) return <><Mark state="warn" /> No, {replication.risk}</>;
  return <><Mark state="ok" /> Yes, in sync on {replication.standby}</>;
}

export function Volumes() {
  const seen = status.value;
  const { answer: own, refused } = useAnswer<Volume[]>(hasOwnStacks ? "swarmer/volumes/" : "");
  const leader = seen?.members.find((member) => member.leader);
  if (!seen || !leader) return <Empty title="Cannot load the volumes">The cluster has no leader.</Empty>;
  if (hasOwnStacks && !own.value) return <p class="dim">{refused.value || "Loading…"}</p>;
  const volumes: Volume[] = own.value ?? JSON.parse(leader.report.volumes_pinned ?? "[]");
  if (!volumes.length) {
    return <Empty title="No pinned volumes">A deploy pins the volumes in which its services keep data.</Empty>;
  }
  const findings = seen.findings.filter(({ subject }) => subject.startsWith("volume "));
  return (
    <>
      <header><div><h1>{volumes.length} pinned {volumes.length === 1 ? "volume" : "volumes"}</h1></div></header>
      {findings.length > 0 && <ul class="findings">{findings.map((finding) => <Found key={finding.subject + finding.problem} finding={finding} />)}</ul>}
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead>
            <tr>
              {["Volume", "Node", "Survives its node", "Used by"].map((title) => <th scope="col" key={title}>{title}</th>)}
              {["Size", "Latest backup", "Backup interval"].map((title) => <th scope="col" class="num" key={title}>{title}</th>)}
            </tr>
          </thead>
          <Rows
            all={volumes}
            columns={7}
            row={({ name, home, services, bytes, every, newest, doing, replication }) => (
              <tr key={name}>
                <td><a href={`#/volumes/${encodeURIComponent(name)}`}>{name}</a> <span class="dim">{DOING[doing ?? ""]}</span></td>
                <td data-of="Node">{home ? <a href={`#/nodes/${encodeURIComponent(home)}`}>{home}</a> : "none yet"}</td>
                <td data-of="Survives its node"><Protection replication={replication} /></td>
                <td data-of="Used by">{services.map((one) => <a key={one} class="tag" href={`#/services/${encodeURIComponent(one)}`}>{one}</a>)}{!services.length && <span class="dim">not in use</span>}</td>
                <td class="num" data-of="Size">{bytes === null ? "" : volumeSize(bytes)}</td>
                <td class="num" data-of="Latest backup">{newest ? `${ago(Math.max(0, seen.time - newest.time))} ago` : "none"}</td>
                <td class="num dim" data-of="Backup interval">{every ? ago(every) : "off"}</td>
              </tr>
            )}
          />
        </table>
      </section>
    </>
  );
}

/** The same states as in `swarmer volume ls VOLUME`. */
function stateOf({ backup_health: health }: VolumeDetails, time: number): [State, string] {
  if (health?.incomplete.includes(time)) return ["bad", "incomplete"];
  if (health?.held.some(({ backup }) => backup === time)) return ["warn", "held"];
  return health?.damage ? ["bad", "may be damaged"] : ["ok", "ok"];
}

/** The backups of one volume, newest first. */
export function VolumePage({ name }: { name: string }) {
  const { answer, refused, refresh } = useAnswer<VolumeDetails>(seesVolumes ? `swarmer/volumes/${encodeURIComponent(name)}` : "");
  const [details, job] = [answer.value, useVolumeJob()];
  if (!seesVolumes) return <ForOperators what="Backups" />;
  if (refused.value && !details) return <Empty title={`Cannot load the backups of ${name}`}>{refused.value}</Empty>;
  if (!details) return <p class="dim">Loading {name}…</p>;
  const backups = [...details.copies].reverse();
  const findings = status.value?.findings.filter(({ subject }) => subject.endsWith(`volume ${name}`)) ?? [];
  return (
    <>
      <header>
        <div>
          <h1>{name}: {backups.length} {backups.length === 1 ? "backup" : "backups"}</h1>
          <p class="dim">Repository: {details.repository || "cluster"}</p>
          <PollFailure error={refused.value} />
        </div>
        <div class="acts"><Copy dim text={`swarmer volume ls ${quote(name)}`} />{maintains && <BackUpButton job={job} name={name} refresh={refresh} />}</div>
      </header>
      <JobState job={job} />
      {findings.length > 0 && <ul class="findings">{findings.map((finding) => <Found key={finding.subject + finding.problem} finding={finding} />)}</ul>}
      <section class={stale.value || refused.value ? "stale" : ""}>
        <table class="folds">
          <thead>
            <tr>
              {["Backup", "State"].map((title) => <th scope="col" key={title}>{title}</th>)}
              {["Created", "Size", "Files", "Pause"].map((title) => <th scope="col" class="num" key={title}>{title}</th>)}
              {operator && <th />}
            </tr>
          </thead>
          <tbody>
            {backups.map(({ time, snapshot, paused }) => {
              const known = details.sizes.find((one) => one.time === time);
              const [mark, state] = stateOf(details, time);
              return (
                <tr key={time}>
                  <td><Copy text={snapshot.slice(0, 8)} /></td>
                  <td data-of="State"><Mark state={mark} /> {state}</td>
                  <td class="num" data-of="Created" title={localTime(time)}>{ago(Math.max(0, now.value - time))} ago</td>
                  <td class="num" data-of="Size">{known ? volumeSize(known.bytes) : "unknown"}</td>
                  <td class="num" data-of="Files">{known?.files?.toLocaleString("en") ?? "unknown"}</td>
                  <td class="num dim" data-of="Pause">{paused} ms</td>
                  {operator && <td class="num"><RestoreButtons job={job} name={name} time={time} /></td>}
                </tr>
              );
            })}
          </tbody>
        </table>
      </section>
    </>
  );
}
