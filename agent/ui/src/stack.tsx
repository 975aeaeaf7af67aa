// One application: its URLs, services, volumes and jobs, its graphs and deploys, and its logs.
import type { JSX } from "preact";
import { ago, hasLeader, maintains, now, seesSwarm, seesVolumes, stale, status, useAnswer } from "./api";
import { BackUpButton, JobState, type Volume, useVolumeJob } from "./backups";
import { type DeployEntry, LastDeploy, PollFailure } from "./deploy-result";
import { Graphs } from "./graphs";
import { type Job, LastResult } from "./jobs";
import { Log, usePeriod } from "./log";
import { Empty, ForOperators, Found } from "./parts";
import { HealthyCount, ReplicaMarks, ServiceLink, UrlState, Urls } from "./service-cells";
import { type ServiceRow, isAbout, summarize, useServiceList } from "./service-rows";
import { StackDeploys } from "./stack-deploys";
import { withoutDigest } from "./swarm";

const hostOf = (url: string): string => url.split("/")[2] ?? url;
const shortName = (stack: string, name: string): string => (name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name);

function ServiceTable({ stack, rows }: { stack: string; rows: ServiceRow[] }): JSX.Element {
  return (
    <section aria-label="Services">
      <div class="head"><h2>Services</h2></div>
      <table class="folds">
        <tbody>
          {rows.map((row) => (
            <tr key={row.key}>
              <td><ServiceLink name={row.name} label={shortName(stack, row.name)} /></td>
              <td><span class="marks"><ReplicaMarks replicas={row.replicas} /></span></td>
              <td class={row.health === "failing" ? "bad" : "dim"}><div>{row.reason || withoutDigest(row.swarm?.image ?? "").split("/").at(-1)}</div></td>
              <td class="num sum"><HealthyCount row={row} /></td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function VolumeTable({ stack, volumes, refresh }: { stack: string; volumes: Volume[]; refresh: () => Promise<void> }): JSX.Element {
  const job = useVolumeJob();
  return (
    <section aria-label="Volumes">
      <div class="head"><h2>Volumes</h2>{maintains && volumes.some((one) => one.stack === stack) && <BackUpButton job={job} name={stack} refresh={refresh} isStack />}</div>
      <JobState job={job} />
      <table class="folds">
        <tbody>
          {volumes.map(({ name, home, services, newest, replication }) => (
            <tr key={name}>
              <td><a href={`#/volumes/${encodeURIComponent(name)}`} title={name}>{shortName(stack, name)}</a> {!services.length && <span class="tag">not in use</span>}</td>
              <td class="dim"><div>{home && `on ${home}`}{replication?.enabled && hasLeader.value && (replication.risk ? ", not in sync" : `, in sync on ${replication.standby}`)}</div></td>
              <td class="num dim">{newest ? `backed up ${ago(Math.max(1000, now.value - newest.time))} ago` : "no backup"}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function JobTable({ stack, rows }: { stack: string; rows: ServiceRow[] }): JSX.Element {
  const { answer } = useAnswer<Job[]>("swarmer/jobs/");
  return (
    <section aria-label="Scheduled jobs">
      <div class="head"><h2>Scheduled jobs</h2></div>
      <table class="folds">
        <tbody>
          {rows.map(({ name, swarm }) => (
            <tr key={name}>
              <td><ServiceLink name={name} label={shortName(stack, name)} /> {swarm?.health === "stopped" && <span class="tag">{swarm.paused ? "paused" : "stopped"}</span>}</td>
              <td class="mono dim"><div>{swarm?.schedule}</div></td>
              <td>{answer.value && <LastResult run={answer.value.find((job) => job.name === name)?.last_result ?? null} />}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function Variables({ stack }: { stack: string }): JSX.Element | null {
  const names = useAnswer<{ names: string[] }>(`swarmer/variables/${encodeURIComponent(stack)}`).answer.value?.names;
  if (!names?.length) return null;
  return (
    <section aria-label="Variables">
      <div class="head"><h2>Variables</h2></div>
      <p class="mono dim">{names.join(", ")}</p>
    </section>
  );
}

export function StackPage({ name }: { name: string }): JSX.Element {
  const encoded = encodeURIComponent(name);
  const { answer, refused } = useAnswer<DeployEntry[]>(seesSwarm ? `swarmer/stacks/${encoded}` : "");
  const { answer: allVolumes, refresh } = useAnswer<Volume[]>(seesVolumes ? "swarmer/volumes/" : "");
  const list = useServiceList();
  const [period, showLogs] = usePeriod();
  if (!seesSwarm) return <ForOperators what="Stacks" />;
  const [deploys, rows] = [answer.value ?? [], list.rows.filter(({ stack }) => stack === name)];
  const [newest] = deploys;
  if (!newest && !rows.length) {
    if (refused.value) return <Empty title={`Cannot load the stack ${name}`}>{refused.value}</Empty>;
    if (!answer.value || list.coverage === "loading") return <p class="dim">Loading {name}…</p>;
    return <Empty title={`Stack ${name} not found`}>{list.note || "No stack has this name."} <a href="#/stacks">All stacks</a></Empty>;
  }
  const volumes = allVolumes.value?.filter(({ stack, services }) => stack === name || rows.some((row) => services.includes(row.name))) ?? [];
  const urls = rows.flatMap((row) => row.urls);
  const names = [...rows, ...volumes].map((one) => one.name).concat(urls.map(({ url }) => hostOf(url)));
  const findings = status.value?.findings.filter((one) => one.subject === `stack ${name}` || isAbout(one, names)) ?? [];
  const [jobs, services] = [true, false].map((isJob) => rows.filter(({ swarm }) => !!swarm?.schedule === isJob));
  const summary = rows.length || list.coverage !== "complete" ? summarize({ ...list, rows }) : "no services";
  return (
    <>
      <header>
        <div>
          <h1 aria-live="polite">{name}: {summary.charAt(0).toLowerCase()}{summary.slice(1)}</h1>
          <p>{newest ? <LastDeploy deploy={newest} /> : answer.value && "Deployed with another tool"}</p>
          {list.note && <p class="warn">{list.note}</p>}
          <PollFailure error={refused.value} />
        </div>
        {urls.length > 0 && <ul class="urls" aria-label="URLs">{urls.map((one) => <li key={one.url}><Urls urls={[one.url]} /> <span class="dim"><UrlState health={one} /></span></li>)}</ul>}
      </header>
      {findings.length > 0 && <ul class="findings">{findings.map((finding) => <Found key={finding.subject + finding.problem} finding={finding} />)}</ul>}
      <div class={`halves${stale.value || list.coverage === "failed" ? " stale" : ""}`}>
        {!!services?.length && <ServiceTable stack={name} rows={services} />}
        <div class="stack">
          {volumes.length > 0 && <VolumeTable stack={name} volumes={volumes} refresh={refresh} />}
          {!!jobs?.length && <JobTable stack={name} rows={jobs} />}
          <Variables stack={name} />
        </div>
      </div>
      <Graphs query={`stack=${encoded}`} deploys={deploys} showLogs={showLogs} />
      {newest && <StackDeploys stack={name} deploys={deploys} />}
      {rows.length > 0 && <Log title="Logs" name={name} path={`swarmer/swarm/stack-log/${encoded}`} period={period} />}
    </>
  );
}
