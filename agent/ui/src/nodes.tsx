import { type Member, type Risk, accepting, ago, ask, describe, isSilent, leaderless, operator, stale, status } from "./api";
import { confirm } from "./dialog";
import { ConditionMark, Copy, Share, say } from "./parts";

interface Price {
  costs: string[];
  loses: string | null;
}

/** Asks first what it costs, as `swarmer members remove` does. */
export async function remove({ name }: Member, cluster: string) {
  const path = `swarmer/members/remove/${encodeURIComponent(name)}`;
  const { costs, loses }: Price = await (await ask(path)).json();
  const act = (_: string, accepted: Risk[]) => ask(accepting(loses ? `${path}?force=${loses}` : path, accepted), { method: "PUT" }).then(() => say(`Removed ${name} from the cluster`));
  confirm({ title: `Remove ${name} from ${cluster}?`, costs, button: `Remove ${name}`, risk: true, act });
}

export function Nodes() {
  const seen = status.value;
  if (!seen) return null;
  const isAlive = (member: Member) => !isSilent(member) && member.condition !== "leaving" && member.condition !== "unknown";
  const alive = seen.members.filter(isAlive).length;
  // Who is unreachable comes first.
  const members = [...seen.members].sort(
    (one, other) => Number(isSilent(other)) - Number(isSilent(one)) || one.name.localeCompare(other.name),
  );
  return (
    <>
      <header>
        <div>
          <h1>{leaderless.value ? "The state of the nodes is unknown" : alive === members.length ? `All ${alive} nodes are alive` : `${alive} of ${members.length} nodes are alive`}</h1>
          {leaderless.value && <p class="dim">There has been no leader for {leaderless.value}. {seen.node} can only tell which servers do not answer it.</p>}
        </div>
      </header>
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead>
            <tr>
              {["Node", "Role", "Address"].map((title) => <th scope="col" key={title}>{title}</th>)}
              <th scope="col" class="num">Instances</th>
              <th scope="col">Disk used</th>
              <th scope="col" class="num">Lease age</th>
              <th scope="col" class="num">Clock offset</th>
              {["Swarm", "Version"].map((title) => <th scope="col" key={title}>{title}</th>)}
            </tr>
          </thead>
          <tbody>
            {members.map((member) => {
              const role = member.leader ? "leader" : member.voter ? "voter" : member.role;
              const { disk_free, disk_size, clock_offset, swarm } = member.report;
              return (
                <tr key={member.name}>
                  <td><ConditionMark condition={member.condition} /> <a href={`#/nodes/${encodeURIComponent(member.name)}`}>{member.name}</a></td>
                  <td class="dim">{role}</td>
                  <td><Copy text={member.address} /></td>
                  <td class="num" data-of="Instances">{member.services}</td>
                  {isAlive(member) ? (
                    <>
                      <td data-of="Disk used"><Share free={disk_free} size={disk_size} /></td>
                      <td class="num dim" data-of="Lease age">{member.lease_age !== null && ago(member.lease_age)}</td>
                      <td class="num dim" data-of="Clock offset">{clock_offset && `${clock_offset} ms`}</td>
                      <td class="dim" data-of="Swarm">{swarm}</td>
                      <td class="dim" data-of="Version">{member.version}</td>
                    </>
                  ) : (
                    <td colSpan={5}>
                      <b>{describe(member)}</b>{" "}
                      {operator && member.condition !== "unknown" && (
                        <button class="btn small" disabled={!!stale.value} title={stale.value} onClick={() => void remove(member, `${seen.stack}:${seen.dc}`).catch((error: Error) => say(error.message))}>
                          Remove…
                        </button>
                      )}
                    </td>
                  )}
                </tr>
              );
            })}
          </tbody>
        </table>
      </section>
    </>
  );
}
