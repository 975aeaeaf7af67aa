import { useSignal, useSignalEffect } from "@preact/signals";
import { type Service, type State, ask, operator, services, stale, stateOn, status } from "./api";
import { passing } from "./overview";
import { Copy, Empty, Mark, Rows } from "./parts";
import { Acts, AsCompose, InSwarm, type SwarmService, useSwarm, withoutDigest } from "./swarm";

interface Check {
  Name: string;
  Status: string;
  Output: string;
}

interface Instance {
  Node: { Node: string; Address: string };
  Service: { ID: string; Address: string; Port: number; Tags: string[] };
  Checks: Check[];
}

const worst = ({ Checks }: Instance) => ["critical", "warning"].find((word) => Checks.some((check) => check.Status === word)) ?? "passing";

/** A service as its users know it: registered, run by the Swarm, or both. */
interface Row {
  name: string;
  image: string;
  marks: State[];
  good: number;
  all: number;
}

/** With several ports, each is registered as `NAME-PORT`. */
function isOf(name: string, { name: own, registered }: SwarmService) {
  const known = registered ?? own;
  return name === known || (name.startsWith(`${known}-`) && /^\d+$/.test(name.slice(known.length + 1)));
}

export function rows(registered: Service[], swarm: SwarmService[]): Row[] {
  const known = registered.map((service) => {
    const runs = swarm.find((one) => isOf(service.name, one));
    const { good, all } = passing(service);
    const missing = runs ? Math.max(0, runs.desired - runs.running) : 0;
    const marks: State[] = service.instances.map(([node, check]) => stateOn(node, check));
    return { name: service.name, image: runs?.image ?? "", marks: [...marks, ...Array<State>(missing).fill("busy")], good, all: all + missing };
  });
  const others = swarm.filter((one) => !registered.some(({ name }) => isOf(name, one)));
  const unknown = others.map(({ name, image, running, desired, ended, errors }) => {
    // What has ended well is as good as what runs.
    const [good, all] = [running + ended, desired + ended];
    const marks = Array.from({ length: all }, (_, at): State => (at < good ? "ok" : errors.length ? "bad" : "busy"));
    return { name, image, marks, good, all };
  });
  const fails = ({ good, all }: Row) => Number(good < all);
  return [...known, ...unknown].sort((one, other) => fails(other) - fails(one) || one.name.localeCompare(other.name));
}

function verdict(all: Row[]): string {
  if (!all.length) return "No services yet";
  const wrong = all.filter(({ good, all }) => good < all);
  // What only lacks instances that are on their way does not fail.
  const failing = wrong.filter(({ marks }) => marks.some((state) => state !== "ok" && state !== "busy")).length;
  if (failing) return `${failing} of ${all.length} services ${failing === 1 ? "has" : "have"} failing instances`;
  return wrong.length ? `${wrong.length} of ${all.length} services ${wrong.length === 1 ? "is" : "are"} starting` : `All ${all.length} services are healthy`;
}

export function Services() {
  const wanted = useSignal("");
  const { answer: swarm } = useSwarm();
  const all = rows(services.value, swarm.value ?? []);
  const fits = ({ name, image }: Row) => `${name} ${image}`.toLowerCase().includes(wanted.value.toLowerCase());
  const found = all.filter(fits);
  return (
    <>
      <header>
        <div>
          <h1>{verdict(all)}</h1>
        </div>
        {operator && <div class="acts"><a class="btn" href="#/entry">HTTPS proxy</a><a class="btn" href="#/stacks">Stacks</a><a class="btn" href="#/volumes">Volumes</a><a class="btn main" href="#/run">Run a service</a></div>}
      </header>
      <section class={stale.value ? "stale" : ""}>
        <input type="search" aria-label="Search the services" placeholder={`Search ${all.length} services`} onInput={(event) => (wanted.value = event.currentTarget.value)} />
        <table class="folds">
          <thead><tr><th scope="col">Service</th><th scope="col">Instances</th>{operator && <th scope="col" class="only-wide">Image</th>}<th scope="col" class="num">Healthy</th></tr></thead>
          <Rows
            all={found}
            columns={operator ? 4 : 3}
            row={({ name, image, marks, good, all }) => (
              <tr key={name}>
                <td><a href={`#/services/${encodeURIComponent(name)}`}>{name}</a></td>
                <td>{marks.slice(0, 60).map((state, at) => <span key={at}><Mark state={state} /> </span>)}</td>
                {operator && <td class="only-wide dim">{withoutDigest(image)}</td>}
                <td class="num sum">{good === all ? all : <b class={good ? "warn" : "bad"}>{good} of {all}</b>}</td>
              </tr>
            )}
          />
        </table>
      </section>
    </>
  );
}

function title(name: string, good: number, all: number, runs?: SwarmService): string {
  if (runs && runs.running < runs.desired) return `${name}: ${runs.running} of ${runs.desired} replicas running`;
  if (runs?.ended && !runs.desired) return `${name} completed successfully`;
  if (!all) return `${name}: ${runs?.desired ?? 0} of ${runs?.desired ?? 0} replicas running`;
  return `${name}: ${good} of ${all} instances healthy`;
}

export function ServicePage({ name }: { name: string }) {
  const found = useSignal<Instance[] | null>(null);
  const { answer: swarm, refused } = useSwarm();
  useSignalEffect(() => {
    // Again with every change of the catalog.
    void services.value;
    const path = `health/service/${encodeURIComponent(name)}?stale`;
    void ask(path).then(async (answer) => (found.value = await answer.json())).catch(() => {});
  });
  const instances = found.value;
  if (!instances || (operator && !swarm.value && !refused.value)) return <p class="dim">Loading {name}…</p>;
  const runs = swarm.value?.find((one) => one.name === name) ?? swarm.value?.find((one) => isOf(name, one));
  if (!instances.length && !runs) {
    return <Empty title={`Service ${name} not found`}>No instance of this service is registered. <a href="#/services">All services</a></Empty>;
  }
  const good = instances.filter((instance) => worst(instance) !== "critical").length;
  return (
    <>
      <header>
        <div>
          <h1>{title(name, good, instances.length, runs)}</h1>
          {runs && <p class="dim"><Copy dim text={withoutDigest(runs.image)} />{runs.update && ` ${runs.update}`} <AsCompose service={runs} /></p>}
        </div>
        {runs && <Acts service={runs} />}
      </header>
      {instances.length > 0 && <Registered name={name} instances={instances} />}
      {runs && <InSwarm service={runs} />}
    </>
  );
}

/** What the catalog knows: where it is, and which checks fail. */
function Registered({ name, instances }: { name: string; instances: Instance[] }) {
  const domain = `${status.value?.dc}.${status.value?.stack}`;
  const fails = (instance: Instance) => Number(worst(instance) === "critical");
  const sorted = [...instances].sort((one, other) => fails(other) - fails(one));
  return (
    <div class="split">
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead><tr>{["Node", "Address", "Tags"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr></thead>
          <tbody>
            {sorted.map((instance) => ({ ...instance, state: stateOn(instance.Node.Node, worst(instance)) })).map(({ Node, Service, Checks, state }) => (
              <>
                <tr key={Node.Node + Service.ID}>
                  <td><Mark state={state} /> <a href={`#/nodes/${encodeURIComponent(Node.Node)}`}>{Node.Node}</a></td>
                  <td><Copy text={`${Service.Address || Node.Address}:${Service.Port}`} /></td>
                  <td>{Service.Tags.map((tag) => <span class="tag" key={tag}>{tag}</span>)}</td>
                </tr>
                {Checks.filter((check) => check.Status !== "passing").map((check) => (
                  <tr class="why" key={check.Name}>
                    <td colSpan={3}><p class="log"><span class="dim">{check.Name}</span><br />{check.Output || "no output"}</p></td>
                  </tr>
                ))}
              </>
            ))}
          </tbody>
        </table>
      </section>
      <aside>
        <div class="head"><h2>DNS names</h2></div>
        <ul>
          <li><Copy text={`${name}.service.${domain}`} /></li>
          <li><Copy text={`${name}.service.consul`} /></li>
        </ul>
        {instances.some(fails) && <p class="dim small">DNS answers for both names leave out failing instances.</p>}
      </aside>
    </div>
  );
}
