import { effect, signal } from "@preact/signals";
import { render } from "preact";
import { type Role, age, ago, denied, hasToken, heard, logOut, maintains, restricted, role, seesSwarm, stale, start, status } from "./api";
import { Deploy } from "./deploy";
import { Events } from "./events";
import { Images } from "./images";
import { Jobs } from "./jobs";
import { Keys } from "./keys";
import { Login } from "./login";
import { NodePage } from "./node";
import { Nodes } from "./nodes";
import { Overview, problems } from "./overview";
import { Confirm } from "./dialog";
import { Empty, said, say } from "./parts";
import { ProxyPage } from "./proxy";
import { RunService } from "./run";
import { Search, searching } from "./search";
import { ServicePage, Services } from "./services";
import { StackPage } from "./stack";
import { Stacks } from "./stacks";
import { Upgrade } from "./upgrade";
import { VolumePage, Volumes } from "./volumes";
import "./tokens.css";
import "./page.css";

/** The pages whose data the agent refuses to a restricted token. */
const FOR_OPERATORS = ["keys", "deploy", "run", "upgrade"];
const OF_CLUSTER = [...FOR_OPERATORS, "nodes", "images", "proxy"];
const CLOSED: Partial<Record<Role, string[]>> = {
  viewer: FOR_OPERATORS,
  "stack-viewer": OF_CLUSTER,
  maintainer: OF_CLUSTER,
  deployer: [...OF_CLUSTER, "events", "volumes"],
};
const ROLE_NAME = role.replace("stack-", "");
const isOpen = (page: string): boolean => !CLOSED[role]?.includes(page);

/** The address, the title and the keyboard shortcut. */
const PAGES = ([
  ["", "Overview", "o"],
  ["stacks", "Stacks", "a"],
  ["services", "Services", "s"],
  ["volumes", "Volumes", "v"],
  ["jobs", "Jobs", "j"],
  ["nodes", "Nodes", "n"],
  ["images", "Images", "i"],
  ["keys", "Keys", "k"],
  ["events", "Events", "e"],
] as const).filter(([path]) => isOpen(path));
/** Applications come first. Without credentials, the key-value store is one of the few things to see. */
const TABS = PAGES.filter(([path]) => (seesSwarm ? path !== "keys" : path !== "stacks" && path !== "jobs"));

/** What the search finds, too. */
const ALL = [
  ...PAGES.map(([path, name]) => ({ kind: "page", name, to: `#/${path}` })),
  { kind: "page", name: "Deploy a Compose file", to: "#/deploy" },
  { kind: "page", name: "Run a service", to: "#/run" },
  { kind: "page", name: "HTTPS proxy", to: "#/proxy" },
  { kind: "page", name: "Upgrade", to: "#/upgrade" },
].filter(({ to }) => isOpen(to.slice(2)));

/** Pages that belong to another one. */
const PARTS: Record<string, string> = { run: "services", proxy: "services", upgrade: "nodes", ...(seesSwarm && { keys: "services" }) };

const place = signal(location.hash);
addEventListener("hashchange", () => (place.value = location.hash));

/** `#/services/web`: the page and what it shows. */
function where(): [string, string] {
  const [, page = "", rest = ""] = /^#\/([^/]*)\/?(.*)$/.exec(place.value) ?? [];
  try {
    return [page, decodeURIComponent(rest)];
  } catch {
    // Typed by hand, as in `#/keys/100%`.
    return [page, rest];
  }
}

function Live() {
  if (!stale.value) return <span class="live"><i class="m ok" role="img" aria-label="live" /> live<span class="where"> from {status.value?.node}</span></span>;
  return <span class="live" role="status"><b class="bad">{stale.value}</b>{age.value > 3000 && heard.value ? `, last updated ${ago(age.value)} ago` : ""}</span>;
}

function Page() {
  const seen = status.value;
  const [page, name] = where();
  if (denied.value) return <Login />;
  if (!seen) return <main><p class="dim">Connecting to the agent…</p></main>;
  const shown = {
    nodes: () => (name ? <NodePage key={name} name={name} /> : <Nodes />),
    services: () => (name ? <ServicePage key={name} name={name} /> : <Services />),
    stacks: () => (name ? <StackPage key={name} name={name} /> : <Stacks />),
    jobs: () => <Jobs />,
    run: () => <RunService />,
    deploy: () => <Deploy />,
    events: () => <Events at={name} />,
    images: () => <Images key={name} at={name} />,
    keys: () => <Keys at={name} />,
    proxy: () => <ProxyPage />,
    volumes: () => (name ? <VolumePage key={name} name={name} /> : <Volumes />),
    upgrade: () => <Upgrade />,
  }[page];
  return (
    <>
      <header class="bar">
        <a class="cluster" href="#/">{seen.stack}:{seen.dc}</a>
        <nav aria-label="Pages">
          {TABS.map(([path, title]) => (
            <a key={path} href={`#/${path}`} aria-current={path === (PARTS[page] ?? page) ? "page" : undefined}>{title}</a>
          ))}
          {!restricted && <a class="only-narrow" href="#/deploy">Deploy</a>}
          {hasToken && <a href="#/" onClick={() => void logOut().catch((error: Error) => say(`You are still logged in. ${error.message}`))}>Log out</a>}
        </nav>
        <Live />
        <button class="find" onClick={() => (searching.value = true)}><span>Search</span><kbd>/</kbd></button>
        {restricted ? <span class="tag only-wide">{ROLE_NAME}{!maintains && ", read-only"}</span> : <a class="btn" href="#/deploy">Deploy</a>}
      </header>
      <main>{isOpen(page) ? (shown?.() ?? <Overview />) : <Empty title={`A ${ROLE_NAME} token cannot open this page`}><a href="#/">Overview</a></Empty>}</main>
      <Confirm />
      {searching.value && <Search pages={ALL} />}
      {said.value && <div class="toast" role="status">{said.value}</div>}
    </>
  );
}

let last = "";
addEventListener("keydown", (event) => {
  const target = event.target as HTMLElement;
  const types = target.matches("input:not([type=file]), textarea");
  if (types || event.metaKey || event.ctrlKey || document.querySelector("dialog[open]")) return;
  const to = PAGES.find(([, , key]) => key === event.key);
  if (last === "g" && to) location.hash = `#/${to[0]}`;
  else if (event.key === "d" && !restricted) location.hash = "#/deploy";
  if (event.key === "/") {
    event.preventDefault();
    searching.value = true;
  }
  last = event.key;
});

effect(() => {
  const seen = status.value;
  document.title = seen && !denied.value ? [`${seen.stack}:${seen.dc}`, problems()].filter(Boolean).join(": ") : "Swarmer";
});
start();
render(<Page />, document.body);
