import { ago, stale, status } from "./api";
import { size } from "./images";
import { Copy, Empty, Found, Rows } from "./parts";

/** Times are in milliseconds. */
interface Volume {
  name: string;
  home: string;
  services: string[];
  bytes: number | null;
  every: number;
  newest: { time: number } | null;
  doing: string | null;
}

const DOING: Record<string, string> = { move: "is being moved", copy: "is being backed up", restore: "is being restored" };

export function Volumes() {
  const seen = status.value;
  const leader = seen?.members.find((member) => member.leader);
  if (!seen || !leader) return <Empty title="Cannot load the volumes">The cluster has no leader.</Empty>;
  const volumes: Volume[] = JSON.parse(leader.report.volumes_pinned ?? "[]");
  if (!volumes.length) {
    return <Empty title="No pinned volumes">Run <Copy text="swarmer deploy --pin FILE" /> to keep a stack's services on the same node as their volumes and to back up those volumes.</Empty>;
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
              {["Volume", "Node", "Used by"].map((title) => <th scope="col" key={title}>{title}</th>)}
              {["Size", "Latest backup", "Backup interval"].map((title) => <th scope="col" class="num" key={title}>{title}</th>)}
            </tr>
          </thead>
          <Rows
            all={volumes}
            columns={6}
            row={({ name, home, services, bytes, every, newest, doing }) => (
              <tr key={name}>
                <td>{name} <span class="dim">{DOING[doing ?? ""]}</span></td>
                <td data-of="Node">{home ? <a href={`#/nodes/${encodeURIComponent(home)}`}>{home}</a> : "none yet"}</td>
                <td data-of="Used by">{services.map((one) => <a key={one} class="tag" href={`#/services/${encodeURIComponent(one)}`}>{one}</a>)}</td>
                <td class="num" data-of="Size">{bytes === null ? "" : size(bytes)}</td>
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
