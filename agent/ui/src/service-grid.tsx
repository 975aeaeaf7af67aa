// The overview's table: each stack with its services, and the nodes on which their replicas run.
import type { JSX } from "preact";
import { type Member, isSilent, useAnswer } from "./api";
import { type DeployEntry, LastDeploy } from "./deploy-result";
import { ConditionMark, Rows } from "./parts";
import { HealthyCount, ReplicaMarks, ServiceLink, Urls, urlsOf } from "./service-cells";
import type { ServiceRow } from "./service-rows";

interface Group {
  title: string;
  stack: string | null;
  rows: ServiceRow[];
}

/** Groups with a failing service come first. Otherwise, stacks come before the services without a stack. */
function groupByStack(rows: ServiceRow[]): Group[] {
  const groups = new Map<string, Group>();
  for (const row of rows) {
    const title = row.stack ?? (row.swarm ? "Services without a stack" : "Registered in the catalog");
    const group = groups.get(title) ?? { title, stack: row.stack, rows: [] };
    group.rows.push(row);
    groups.set(title, group);
  }
  const fails = (group: Group): number => Number(group.rows.some(({ health }) => health === "failing"));
  const rank = (group: Group): number => (group.stack ? 0 : group.rows[0]?.swarm ? 1 : 2);
  return [...groups.values()].sort((one, other) => fails(other) - fails(one) || rank(one) - rank(other) || one.title.localeCompare(other.title));
}

/** A narrow table shortens `worker-5` to `w5`. */
function NodeHeader({ member }: { member: Member }): JSX.Element {
  const { name, condition } = member;
  const [, first, middle, last] = /^(.)(.*?)(\d*)$/.exec(name) ?? [];
  return (
    <th scope="col" class={isSilent(member) ? "out" : ""}>
      {condition !== "healthy" && <ConditionMark condition={condition} />}
      <a href={`#/nodes/${encodeURIComponent(name)}`} title={name}>{first}{last ? <span class="mid">{middle}</span> : middle}{last}</a>
    </th>
  );
}

function GroupRow({ group: { title, stack, rows }, columns, newest }: { group: Group; columns: number; newest?: DeployEntry | null }): JSX.Element {
  const urls = stack ? urlsOf(rows) : [];
  return (
    <tr class="group">
      <th colSpan={columns}>
        <div>
          {stack ? <a class="name" href={`#/stacks/${encodeURIComponent(stack)}`}>{stack}</a> : <span class="dim">{title}</span>}
          {urls.length > 0 && <span><Urls urls={urls} most={3} /></span>}
          {newest && <span class="last small dim"><LastDeploy deploy={newest} /></span>}
        </div>
      </th>
    </tr>
  );
}

function ServiceLine({ row, members, indented }: { row: ServiceRow; members: Member[] | null; indented: boolean }): JSX.Element {
  const { name, stack, replicas } = row;
  const label = stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
  return (
    <tr>
      <th scope="row" class={indented ? "indented" : ""}><ServiceLink name={name} label={label} /></th>
      {members?.map((member) => {
        const here = replicas.filter(({ node }) => node === member.name);
        return <td key={member.name} class={`${isSilent(member) ? "out" : ""} ${here.length ? "" : "none"}`}><ReplicaMarks replicas={here} /></td>;
      }) ?? <td><ReplicaMarks replicas={replicas} /></td>}
      <td class="num"><HealthyCount row={row} /></td>
    </tr>
  );
}

/** `members` is null if there are too many nodes for one column each. */
export function ServiceGrid({ rows, members }: { rows: ServiceRow[]; members: Member[] | null }): JSX.Element {
  const { answer: stacks } = useAnswer<Record<string, { newest: DeployEntry | null }>>(rows.some(({ stack }) => stack) ? "swarmer/stacks/" : "");
  const grouped = rows.some(({ swarm }) => swarm);
  const lines = grouped ? groupByStack(rows).flatMap((group) => [group, ...group.rows]) : rows;
  const columns = (members?.length ?? 1) + 2;
  return (
    <table class="grid">
      <colgroup>
        <col class="name" />
        {members?.map(({ name }) => <col key={name} />) ?? <col />}
        <col class="sum" />
      </colgroup>
      <thead>
        <tr>
          <th scope="col">Service</th>
          {members?.map((member) => <NodeHeader key={member.name} member={member} />) ?? <th scope="col">Replicas</th>}
          <th scope="col" class="num">Healthy</th>
        </tr>
      </thead>
      <Rows<Group | ServiceRow>
        all={lines}
        columns={columns}
        row={(line) => ("rows" in line
          ? <GroupRow key={line.title} group={line} columns={columns} newest={line.stack ? stacks.value?.[line.stack]?.newest : null} />
          : <ServiceLine key={line.key} row={line} members={members} indented={grouped} />)}
      />
    </table>
  );
}
