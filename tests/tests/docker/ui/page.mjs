// Uses the web page as a person would. page.mjs PLAYWRIGHT ACT URL [ARGUMENT]
import { createRequire } from "node:module";
import { tooWide } from "../../../../agent/ui/long-names.mjs";
import { checkApplications } from "./applications.mjs";
import { checkInteractions } from "./interactions.mjs";
import { backUp, findBadRelease, findDeadUrl, restore } from "./stack.mjs";
import { checkTruth } from "./truth.mjs";

const [, , playwright, act, url, argument, folder] = process.argv;
const { chromium } = createRequire(`${playwright}/`)("playwright-core");
// Pictures have the fonts that the design was made with.
const env = act === "pictures" ? { ...process.env, FONTCONFIG_FILE: `${folder}/fonts.conf` } : process.env;
// The last argument of this act is the address of a proxy.
const hostRules = act === "maintainer" ? [`--host-resolver-rules=MAP ${new URL(url).host} ${folder}`] : [];
const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox", ...hostRules], env });
// A phone does not know the cluster's CA.
const page = await browser.newPage({ ignoreHTTPSErrors: ["phone", "token", "maintainer"].includes(act), timezoneId: act === "release" ? "Asia/Kolkata" : undefined });
page.setDefaultTimeout(60_000);
const failed = [];
page.on("pageerror", (error) => failed.push(`an error in the page: ${error.message}`));
let asked = 0; // So often the browser has asked before it forgot what was typed.
page.on("dialog", (dialog) => {
  if (dialog.type() === "beforeunload") return void (asked++, dialog.accept());
  failed.push(`a script of a service's name ran: ${dialog.message()}`);
  void dialog.dismiss();
});
page.on("request", (request) => {
  if (!request.url().startsWith(url)) failed.push(`a request to another host: ${request.url()}`);
});

const acts = {
  // With the longest names nothing is cut off, whatever the window's width and the machine's font.
  widths: async () => void failed.push(...(await tooWide(chromium, url, folder))),
  // Stacks, tasks and deploy results, and then editing, navigation and login, with mocked API responses.
  applications: () => checkApplications(page, url).then(() => checkInteractions(browser, url)),
  truth: () => checkTruth(browser, url),
  deadUrl: () => page.goto(`${url}/ui/${argument}`).then(() => findDeadUrl(page)),
  release: () => page.goto(`${url}/ui/${argument}`).then(() => findBadRelease(page, folder)),
  backUp: () => page.goto(`${url}/ui/${argument}`).then(() => backUp(page)),
  restore: () => page.goto(`${url}/ui/${argument}`).then(() => restore(page)),
  // A service fails on one node; another one has a hostile name.
  async overview() {
    await page.goto(`${url}/ui/`);
    await page.getByRole("heading", { name: "2 services on 4 nodes" }).waitFor();
    await page.getByText("<script>alert(1)</script>").first().waitFor();
    await page.getByRole("link", { name: "web", exact: true }).first().click();
    await page.getByRole("heading", { name: "web: 1 of 2 instances healthy" }).waitFor();
    await page.getByText("no space left <b>").waitFor();
    await page.keyboard.press("g");
    await page.keyboard.press("n");
    await page.getByRole("heading", { name: "All 4 nodes are alive" }).waitFor();
  },
  // Another browser changes the key in the meantime: nothing typed is lost.
  async keys() {
    await page.goto(`${url}/ui/#/keys/${encodeURIComponent("config/limits")}`);
    const value = page.getByLabel("Value");
    await value.fill("first");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Last modified at index").waitFor();
    await value.fill("mine");
    await fetch(`${url}/v1/kv/config/limits`, { method: "PUT", body: "theirs" });
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByRole("alert").getByText("theirs").waitFor();
    if ((await value.inputValue()) !== "mine") failed.push("what was typed is lost");
    await page.getByRole("button", { name: "Replace it with my version…" }).click();
    await page.getByRole("button", { name: "Replace it", exact: true }).click();
    await page.getByRole("alert").waitFor({ state: "detached" });
    const put = (path, body) => fetch(`${url}/v1/${path}`, { method: "PUT", body }).then((answer) => answer.json());
    const { ID } = await put("session/create", JSON.stringify({ Name: "nightly" }));
    await put(`kv/jobs/backup?acquire=${ID}`, "running");
    await page.goto(`${url}/ui/#/keys/jobs%2Fbackup`);
    await page.getByText("Locked by w1 (nightly)").waitFor();
    // An older list that comes late does not bring it back.
    const backup = page.getByRole("link", { name: "jobs/backup" });
    await backup.waitFor();
    await page.route(/kv\/\?keys/, async (route) => {
      const response = await route.fetch();
      await new Promise((done) => setTimeout(done, 2000));
      await route.fulfill({ response });
    });
    const late = await page.waitForRequest(/kv\/\?keys/);
    await page.getByRole("button", { name: "Delete…" }).click();
    await page.getByRole("button", { name: "Delete the key" }).click();
    await page.getByRole("heading", { name: "Choose a key" }).waitFor();
    if (await backup.count()) failed.push("the key is still listed");
    await (await late.response()).finished();
    await page.waitForTimeout(100);
    if (await backup.count()) failed.push("the key is listed again");
  },
  // A name, then a value. One that is taken is opened, and one that can't be is refused.
  async create() {
    await fetch(`${url}/v1/kv/shop/?recurse`, { method: "DELETE" });
    const create = async (name) => {
      await page.getByLabel("Name of a new key").fill(name);
      await page.keyboard.press("Enter");
    };
    await page.goto(`${url}/ui/#/keys`);
    await create("shop/new key");
    await page.getByRole("heading", { name: "shop/new key" }).waitFor();
    await page.getByText("This key does not exist yet.").waitFor();
    await page.getByLabel("Value").fill("one");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Last modified at index").waitFor();
    await page.getByRole("link", { name: "shop/new key", exact: true }).waitFor();
    await create("shop/empty");
    await page.getByRole("heading", { name: "shop/empty" }).waitFor();
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Last modified at index").waitFor();
    await create("shop/new key");
    await page.getByText("This key already exists").waitFor();
    if ((await page.getByLabel("Value").inputValue()) !== "one") failed.push("the value of the key that exists is not shown");
    await create("n".repeat(5000));
    await page.getByRole("alert").getByText("Key name is too long").waitFor();
    await page.getByRole("link", { name: "shop/new key" }).click();
    await page.getByLabel("Value").fill("x".repeat(600_000));
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByRole("alert").getByText("too large").waitFor();
  },
  // What was typed is there after a look at another page, and the browser asks before the tab forgets it.
  async typed() {
    await fetch(`${url}/v1/kv/shop/?recurse`, { method: "DELETE" });
    const fields = [["keys/shop%2Ftyped", "Value"], ["keys", "Name of a new key"], ["deploy", "Compose file"], ["deploy", "Stack"], ["run", "Image"]];
    await page.goto(`${url}/ui/#key=none`);
    for (const [at, label] of fields) {
      await page.goto(`${url}/ui/#/${at}`);
      const field = page.getByLabel(label, { exact: true });
      await field.pressSequentially("typed");
      await page.goto(`${url}/ui/#/nodes`);
      await page.getByRole("heading", { name: /nodes are alive$/ }).waitFor();
      await page.goto(`${url}/ui/#/${at}`);
      if ((await field.inputValue()) !== "typed") failed.push(`${at}: ${label} is lost`);
      asked = 0;
      await page.reload();
      if (!asked) failed.push(`${at}: ${label} is lost without a question`);
      await page.getByRole("link", { name: "Nodes", exact: true }).click();
      asked = 0;
      await page.reload();
      if (asked) failed.push(`${at}: there is a question, and nothing to lose`);
    }
    // Somebody goes on typing while the key is saved.
    await page.goto(`${url}/ui/#/keys/shop%2Ftyped`);
    await page.getByLabel("Value").fill("saved");
    await page.route(/cas=/, (route) => setTimeout(() => route.continue(), 1000));
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByLabel("Value").press("End");
    await page.keyboard.type(", and more");
    await page.getByText("Saved, except for what you have typed since").waitFor();
    if ((await page.getByLabel("Value").inputValue()) !== "saved, and more") failed.push("what was typed while it was saved is lost");
  },
  // From every page, with the keyboard alone. Who is no operator finds what anybody may see.
  async search() {
    for (const key of ["a", "b", "c"]) await fetch(`${url}/v1/kv/find/${key}`, { method: "PUT", body: key });
    const chosen = page.getByRole("option", { selected: true });
    const focused = page.getByRole("link", { name: "Nodes", exact: true });
    const chooses = (name) => chosen.getByText(name).waitFor();
    await page.goto(`${url}/ui/`);
    for (const at of ["", "nodes", "nodes/w1", "services", "services/web", "stacks", "images", "keys", "keys/find%2Fa", "events", "run", "deploy", "upgrade"]) {
      await page.goto(`${url}/ui/#/${at}`);
      await focused.focus();
      await page.keyboard.press("/");
      await page.keyboard.type("find/");
      await chooses("find/a");
      await page.keyboard.press("Escape");
      await page.getByRole("dialog").waitFor({ state: "detached" });
      if (!(await focused.evaluate((one) => one === document.activeElement))) failed.push(`#/${at}: the focus is lost`);
    }
    // What is typed at once is for the search, also on a slow machine.
    const machine = await page.context().newCDPSession(page);
    await machine.send("Emulation.setCPUThrottlingRate", { rate: 6 });
    for (let round = 0; round < 10; round++) {
      await focused.focus();
      await page.keyboard.press("/");
      await page.keyboard.type("web");
      const typed = await page.getByLabel("Search everything").inputValue();
      if (typed !== "web") failed.push(`the search has ${typed}`);
      await page.keyboard.press("Escape");
      await page.getByRole("dialog").waitFor({ state: "detached" });
    }
    await machine.send("Emulation.setCPUThrottlingRate", { rate: 1 });
    await page.keyboard.press("/");
    await page.getByText("Not searched: stacks and images, which require operator access").waitFor();
    await page.keyboard.type("find/");
    await chooses("find/a");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Backspace");
    if ((await page.getByLabel("Search everything").inputValue()) !== "find") failed.push("Backspace does nothing in the list");
    await page.keyboard.type("/");
    for (const [key, name] of [["ArrowDown", "find/b"], ["j", "find/c"], ["k", "find/b"]]) await page.keyboard.press(key).then(() => chooses(name));
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "find/b" }).waitFor();
    for (const [name, heading] of [["w1", "w1: "], ["web", "web: "], ["imag", "Images: operator access required"], ["upgr", "Upgrades: operator access required"]]) {
      await focused.focus();
      await page.keyboard.press("/");
      await page.keyboard.type(name);
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { name: heading }).waitFor();
    }
  },
  // An editor has one kind of line end and no bytes: what nobody typed stays as it is all the same.
  async bytes() {
    const flags = "18446744073709551615";
    const at = (key) => `${url}/v1/kv/${encodeURIComponent(key)}`;
    const text = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
    const edits = [
      ["shop/windows.ini", text([0xef, 0xbb, 0xbf], "[a]\r\nb=1\r\n"), text([0xef, 0xbb, 0xbf], "[a]\r\nb=1\r\n!\r\n")],
      ["shop/mixed", text("a\r\nb\nc"), text("a\r\nb\nc!\r\n")],
      ["shop/plain", text("a"), text("a!\n")],
      ["shop/../plain", text("b\n"), text("b\n!\n")],
      ["shop/latin1", text("K", [0xf8], "benhavn"), null],
      ["shop/packed", text([0x1f, 0x00], "x"), null],
    ];
    for (const [key, before] of edits) await fetch(`${at(key)}?flags=${flags}`, { method: "PUT", body: before });
    const value = page.getByLabel("Value");
    for (const [key, before, after] of edits) {
      await page.goto(`${url}/ui/#/keys/${encodeURIComponent(key)}`);
      await page.getByRole("heading", { name: key, exact: true }).waitFor();
      if (after) {
        await value.focus();
        await page.keyboard.press("Control+End");
        await page.keyboard.type("!\n");
        // What was typed outlives a look at another page.
        await page.goto(`${url}/ui/#/nodes`);
        await page.getByRole("heading", { name: /nodes are alive$/ }).waitFor();
        await page.goto(`${url}/ui/#/keys/${encodeURIComponent(key)}`);
        await page.getByRole("button", { name: "Save" }).click();
        await page.getByText("Saved", { exact: true }).waitFor();
        await page.getByText("Saved", { exact: true }).waitFor({ state: "detached" });
      } else {
        await page.getByText(`${before.length} bytes of binary data`).waitFor();
        if (await value.count()) failed.push(`${key} can be edited`);
      }
    }
    for (const [key, before, after] of edits) {
      const found = Buffer.from(await (await fetch(`${at(key)}?raw`)).arrayBuffer());
      if (!found.equals(after ?? before)) failed.push(`${key} is ${JSON.stringify(found.toString("latin1"))}`);
      const entry = await (await fetch(at(key))).text();
      if (!entry.includes(`"Flags":${flags}`)) failed.push(`the flags of ${key} are lost: ${entry}`);
    }
  },
  // Stays open while the cluster loses its quorum, and says so.
  async lost() {
    await page.goto(`${url}/ui/#/keys/config%2Flimits`);
    await page.getByLabel("Value").fill("later");
    console.log("open");
    await page.getByRole("banner").getByText("The cluster has no leader").waitFor();
    const save = page.getByRole("button", { name: "Save" });
    if (await save.isEnabled()) failed.push("a key can be saved without a leader");
    await page.goto(`${url}/ui/#/`);
    await page.getByText("has no leader").last().waitFor();
    await page.getByRole("heading", { name: "No leader: writes fail, but services keep running" }).waitFor();
    await page.getByRole("heading", { name: "2 services on 4 nodes" }).waitFor();
    await page.getByText("Start s2 and s3,").waitFor();
    if (await page.locator("main .m.ok").count()) failed.push("something is shown as healthy without a leader");
    await page.goto(`${url}/ui/#/services/web`);
    await page.getByRole("heading", { name: "The state of web is unknown" }).waitFor();
    await page.goto(`${url}/ui/#/nodes`);
    await page.getByRole("heading", { name: "The state of the nodes is unknown" }).waitFor();
    // What the agent knows itself.
    await page.goto(`${url}/ui/#/keys`);
    await page.getByRole("link", { name: "config/limits" }).waitFor();
    // By then, the surviving server has noted the time without a leader.
    await page.goto(`${url}/ui/#/nodes/s2`);
    await page.getByRole("heading", { name: /s2: unreachable for ((1[89]|[2-9]\d|\d{3}) s|\d+ min)/ }).waitFor();
  },
  // One of the two dead servers is back, and so is the leader.
  async outages() {
    await page.goto(`${url}/ui/#/events`);
    await page.getByRole("link", { name: /s2 is unreachable ?, ended after ((1[5-9]|[2-9]\d|\d{3}) s|\d+ min)/ }).waitFor();
    await page.getByRole("link", { name: /s3 is unreachable ?, ongoing/ }).waitFor();
    await page.getByRole("link", { name: /the cluster has no leader ?, ended after/ }).click();
    await page.getByText("s2 and s3 did not answer.").waitFor();
    await page.goto(`${url}/ui/#/nodes/s3`);
    await page.getByRole("heading", { name: /s3: unreachable for ((1[89]|[2-9]\d|\d{3}) s|\d+ min)/ }).waitFor();
  },
  // 10,000 instances of 500 services on 1,000 nodes: the page keeps only what is visible.
  async many() {
    const nodes = Array.from({ length: 1000 }, (_, at) => ({ Node: { Verb: "set", Node: { Node: `n${at}`, Address: "10.0.0.1" } } }));
    const instances = Array.from({ length: 10_000 }, (_, at) => ({
      Service: { Verb: "set", Node: `n${at % 1000}`, Service: { ID: `i${at}`, Service: `service-${at % 500}`, Port: 80 } },
    }));
    const all = [...nodes, ...instances];
    for (let at = 0; at < all.length; at += 60) {
      const done = await fetch(`${url}/v1/txn`, { method: "PUT", body: JSON.stringify(all.slice(at, at + 60)) });
      if (!done.ok) throw new Error(await done.text());
    }
    await page.goto(`${url}/ui/#/services`);
    await page.getByRole("heading", { name: "All 500 services are healthy" }).waitFor();
    const elements = await page.locator("*").count();
    if (elements > 5000) failed.push(`the page has ${elements} elements`);
    // Chromium ignores the End key until it has drawn the long list. Taking a screenshot waits for that.
    await page.screenshot();
    await page.keyboard.press("End");
    // The last by name.
    await page.getByRole("link", { name: "service-99", exact: true }).click();
    await page.getByRole("heading", { name: "service-99: 20 of 20 instances healthy" }).waitFor();
  },
  // Without the key that `swarmer ui` printed the page is refused; with it, it may do all.
  async operator() {
    const without = await fetch(`${url}/v1/swarmer/status`);
    if (without.status !== 403) failed.push(`without the key: ${without.status}`);
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Images", exact: true }).click();
    await page.getByRole("heading", { name: /images? in 1 repository/ }).waitFor();
    const remove = page.getByRole("button", { name: /^Remove app/ });
    const images = await remove.count();
    await remove.first().click();
    await page.getByRole("button", { name: "Remove the image" }).click();
    await page.getByText(/^Removed app/).waitFor();
    if ((await remove.count()) !== images - 1) failed.push("the image is still listed");
    // Every agent has its own log; that of a dead node is on its disk.
    await page.goto(`${url}/ui/#/nodes/s3`);
    await page.getByText("this node is a member of the cluster").waitFor();
    await page.getByLabel("Search the log").fill("no such line");
    await page.getByText("No lines match your search.").waitFor();
    await page.goto(`${url}/ui/#/nodes/w1`);
    await page.getByText("journalctl -u swarmer").waitFor();
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    await page.getByRole("button", { name: "Remove…" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Remove w1" }).click();
    await page.getByRole("heading", { name: "All 3 nodes are alive" }).waitFor();
  },
  // An operator sees how far `swarmer upgrade` is, pauses it and ends it. There is no Docker here, nor the command.
  async upgrade() {
    const path = `${url}/v1/swarmer/upgrade/roll`;
    const headers = { "X-Swarmer-Key": argument.replace("#key=", "") };
    const kept = async () => (await fetch(path, { headers })).json();
    const status = await (await fetch(`${url}/v1/swarmer/status`, { headers })).json();
    const members = status.members.map((member) => ({ ...member, report: { engine_role: "worker" } }));
    const steps = [{ is: "done" }, { is: "empties" }, { is: "waits" }, { is: "left_out", why: "it has data" }];
    const machines = steps.map((step, at) => ({ name: `m${at}`, role: "worker", id: members[at].id, version: "0.1.0", engine: "", step, since: 0, more: { web: 1, rescaled: 1, removed: 1 } }));
    const services = [{ name: "web", replicas: 2 }, { name: "rescaled", replicas: 5 }].map((service) => ({ ...service, image: "app:1", running: 0, desired: 0, ended: 0, errors: [], stack: null, url_health: [], nodes: [], available: 0, restarts: 0, health: "stopped" }));
    const write = async (state, heard = Date.now()) => fetch(path, { method: "PUT", headers, body: JSON.stringify({ Index: (await kept()).Index, Roll: { begun: 0, state, machines, known: [], driver: { id: "a", heard } } }) });
    const says = (name) => page.getByRole("heading", { name }).waitFor();
    const [put, acts] = [[], []];
    await page.route("**/swarmer/status", (route) => route.fulfill({ json: { ...status, members } }));
    await page.route("**/swarmer/swarm/**", (route) => (acts.push(route.request().url().split("/swarm/")[1]), route.fulfill({ json: services })));
    // The command writes at the same moment.
    await page.route(path, async (route) => {
      if (route.request().method() === "PUT" && put.push(path) === 1) await write({ is: "running" });
      await route.continue();
    });
    await page.goto(`${url}/ui/${argument}`);
    await page.goto(`${url}/ui/#/upgrade`);
    await says("No upgrade is running");
    await write({ is: "running" });
    await says("Upgrading: 1 of 4 nodes done");
    await page.getByRole("button", { name: "Pause after m1" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Pause after m1" }).click();
    await says("The upgrade pauses after m1: 1 of 4 nodes done");
    await write({ is: "running" }, Date.now() - 60_000);
    await page.getByText("seems to have exited").waitFor();
    await write({ is: "stopped", why: "m1: it has failed" });
    await page.goto(`${url}/ui/#/`);
    await page.getByRole("link", { name: "The upgrade stopped: m1: it has failed" }).click();
    // The tasks of m1 were about to move: it is used again.
    await page.getByRole("button", { name: "End…" }).click();
    await page.getByRole("button", { name: "End the upgrade" }).click();
    await says("No upgrade is running");
    const { Roll } = await kept();
    const found = [Roll.state.is, Roll.machines[1].step.is, ...acts.filter((act) => act.includes("?"))].join(" ");
    if (found !== `ended waits nodes/${members[1].name}?availability=active services/web?replicas=1`) failed.push(found);
    // The operator's page must stop polling first.
    await page.goto("about:blank");
    await page.route(path, () => failed.push("it asks for somebody who is no operator"));
    await page.goto(`${url}/ui/?view#/upgrade`);
    await says("Upgrades: operator access required");
  },
  // `swarmer ui --http`: the page is asked with a key, and is no operator's.
  async viewer() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Images", exact: true }).click();
    await page.getByRole("heading", { name: "Images: operator access required" }).waitFor();
    await page.reload();
    await page.getByRole("heading", { name: "Images: operator access required" }).waitFor();
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    await page.getByRole("heading", { name: /nodes are alive$/ }).waitFor();
  },
  // A viewer pastes a token on the TLS port.
  async token() {
    const logIn = async (token) => {
      await page.getByLabel("Token").fill(token);
      await page.getByRole("button", { name: "Log in" }).click();
    };
    await page.goto(`${url}/ui/`);
    await logIn("swarmer-operator-abc");
    await page.getByText("An operator token is accepted only at").waitFor();
    await logIn(` ${argument} `);
    await page.getByRole("link", { name: "Images", exact: true }).click();
    await page.getByRole("heading", { name: /images? in 1 repository|No images yet/ }).waitFor();
    await page.getByRole("link", { name: "Log out" }).click();
    await page.getByRole("heading", { name: "The web UI requires a login" }).waitFor();
  },
  // A maintainer of the stack wiki works at the proxy's address. The stack payroll is somebody else's.
  async maintainer() {
    await page.goto(url);
    await page.getByLabel("Token").fill(argument);
    await page.getByRole("button", { name: "Log in" }).click();
    for (const name of ["Overview", "Stacks", "Volumes", "Events", "Services"]) {
      await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
      await page.getByRole("main").getByText(/wiki/).first().waitFor();
      if ((await page.locator("body").innerText()).includes("payroll")) failed.push(`the page ${name} shows another stack`);
    }
    await page.goto(`${url}/ui/#/services/wiki_web`);
    await page.getByRole("button", { name: "Restart…" }).click();
    if (await page.getByRole("button", { name: "Remove…" }).count()) failed.push("a maintainer is offered a removal");
    await page.getByRole("button", { name: "Restart wiki_web" }).click();
    await page.getByText("Restarting wiki_web").waitFor();
    await page.getByRole("link", { name: "Log out" }).click();
    await page.getByRole("heading", { name: "The web UI requires a login" }).waitFor();
  },
  // The code in the address works once. What it gets ends with the logout.
  async phone() {
    await page.goto(`${url}/ui/`);
    await page.getByRole("heading", { name: "The web UI requires a login" }).waitFor();
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Images", exact: true }).click();
    await page.getByRole("heading", { name: /images? in 1 repository|No images yet/ }).waitFor();
    const other = await browser.newPage({ ignoreHTTPSErrors: true });
    await other.goto(`${url}/ui/${argument}`);
    await other.getByText("this login code has been used").waitFor();
    const token = await page.evaluate(() => sessionStorage.getItem("token"));
    await page.getByRole("link", { name: "Log out" }).click();
    await page.getByRole("heading", { name: "The web UI requires a login" }).waitFor();
    const { status } = await page.evaluate(async (old) => ({ status: (await fetch("../v1/swarmer/tokens", { headers: { "X-Consul-Token": old } })).status }), token);
    if (status !== 403) failed.push(`the token gets status ${status} after the logout`);
  },
  // A service's image has a typing error.
  async typo() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Services", exact: true }).click();
    await page.getByRole("link", { name: "greeter" }).click();
    await page.getByRole("heading", { name: "greeter: 0 of 1 replicas healthy" }).waitFor();
    await page.getByText("No such image: busybox:tset").first().waitFor();
  },
  // That service has got the right image.
  async swarm() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Services", exact: true }).click();
    await page.getByRole("link", { name: "greeter" }).click();
    const act = async (open, label, value, button) => {
      await page.getByRole("button", { name: open }).click();
      if (label) await page.getByRole("dialog").getByLabel(label).fill(value);
      await page.getByRole("dialog").getByRole("button", { name: button }).click();
    };
    await page.getByRole("heading", { name: "greeter: 1 of 1 replicas healthy" }).waitFor();
    // The task's row has its node, age, CPU and memory.
    await page.getByRole("table", { name: "Tasks" }).getByRole("row", { name: /(s1|w1) running busybox:test \d+ (s|min) [\d.]+ % [\d.]+ MiB/ }).waitFor();
    await page.getByText("hello").first().waitFor();
    await act("Scale…", "Replicas", "2", "Scale greeter");
    await page.getByRole("dialog").getByText("2 replicas of greeter would write to greetings at the same time").waitFor();
    await page.getByLabel("I accept the risk").check();
    await page.getByRole("button", { name: "Scale greeter" }).click();
    await page.getByRole("heading", { name: "greeter: 2 of 2 replicas healthy" }).waitFor();
    await act("Restart…", "", "", "Restart greeter");
    await page.getByText("Restarting greeter").waitFor();
    // The list also shows the name that others resolve, and both names lead to the same service.
    await page.getByRole("link", { name: "Services", exact: true }).click();
    await page.getByRole("cell", { name: "greeter hi", exact: true }).waitFor();
    await page.goto(`${url}/ui/#/services/hi`);
    await page.getByRole("heading", { name: "greeter: 2 of 2 replicas healthy" }).waitFor();
    await page.getByRole("heading", { name: "Registered as hi" }).waitFor();
    await page.getByRole("button", { name: "Restart…" }).waitFor();
    await page.getByText("hello").first().waitFor();
  },
  // A Compose file asks for a value and another file, is deployed, and changes.
  async deploy() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Deploy", exact: true }).click();
    const text = "services:\n  web:\n    image: busybox:${TAG}\n    command: sleep 999\n    configs: [page]\nconfigs:\n  page: {file: ./conf/page.html}\n";
    const files = [
      { name: "shop.yml", mimeType: "text/yaml", buffer: Buffer.from(text) },
      { name: "page.html", mimeType: "text/html", buffer: Buffer.from("<h1>") },
    ];
    await page.getByLabel("Choose files").setInputFiles(files);
    await page.getByLabel("TAG").fill("test");
    await page.getByLabel("TAG").press("Enter");
    await page.getByRole("heading", { name: "1 service to create" }).waitFor();
    await page.getByRole("button", { name: /^Deploy to/ }).click();
    await page.getByRole("heading", { name: "shop: deploy 1 succeeded" }).waitFor();
    await page.getByRole("button", { name: "Change the file" }).click();
    await page.getByRole("heading", { name: "No changes" }).waitFor();
    await page.getByRole("button", { name: "Edit" }).click();
    await page.getByLabel("Compose file").fill(`${text}`.replace("    command", "    deploy: {replicas: 2}\n    command"));
    await page.getByText("scales up from 1 to 2 replicas").waitFor();
    await page.getByRole("button", { name: "Show changes" }).click();
    await page.locator("li.new", { hasText: "replicas: 2" }).waitFor();
    await page.getByRole("button", { name: /^Deploy to/ }).click();
    await page.getByRole("heading", { name: "shop: deploy 2 succeeded" }).waitFor();
    // What a Swarm does not have is refused, with its line.
    await page.getByRole("button", { name: "Change the file" }).click();
    await page.getByRole("button", { name: "Edit" }).click();
    await page.getByLabel("Compose file").fill(`${text}`.replace("    command", "    privileged: true\n    command"));
    await page.getByRole("alert").getByText("Line 4").waitFor();
    // What runs is a file again, with which nothing changes.
    await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await page.goto(`${url}/ui/#/services/shop_web`);
    await page.getByRole("button", { name: "Copy as Compose" }).click();
    await page.getByText("Copied").waitFor();
    const copied = await page.evaluate(() => navigator.clipboard.readText());
    await page.getByRole("link", { name: "Deploy", exact: true }).click();
    // What was typed before is still there, and is not replaced without a question.
    await page.getByLabel("Add files").setInputFiles([{ name: "shop.yml", mimeType: "text/yaml", buffer: Buffer.from(copied) }]);
    await page.getByRole("button", { name: "Replace my text" }).click();
    await page.getByRole("heading", { name: "No changes" }).waitFor();
    await page.getByRole("link", { name: "Events", exact: true }).click();
    await page.getByRole("link", { name: /shop_web was changed by a deploy/ }).click();
    await page.getByText("deploy.replicas: 1 -> 2").waitFor();
    // The overview lists the stack's service, which publishes no port, and the failing service without a stack.
    await page.getByRole("link", { name: "Overview" }).click();
    await page.getByRole("heading", { name: "1 stack, 2 services on 2 nodes" }).waitFor();
    await page.getByRole("row", { name: /^web( healthy)+ 2$/ }).waitFor();
    await page.getByText("1 of 2 services is failing").waitFor();
    // A job fails. The plan hides its password, and the result has its log as text.
    await page.getByRole("link", { name: "Deploy", exact: true }).click();
    const job = "services:\n  migrate:\n    image: busybox:test\n    command: [sh, -c, 'echo \"<b>no such table\"; exit 3']\n    environment: {DB_PASSWORD: hunter2}\n    deploy: {mode: replicated-job, restart_policy: {condition: none}}\n";
    await page.getByLabel("Add files").setInputFiles([{ name: "jobs.yml", mimeType: "text/yaml", buffer: Buffer.from(job) }]);
    await page.getByRole("heading", { name: "1 service to create" }).waitFor();
    if (await page.locator(".diff").getByText("hunter2").count()) failed.push("the plan shows a password");
    await page.getByLabel("Show values").check();
    await page.locator(".diff").getByText("hunter2").waitFor();
    await page.getByRole("button", { name: /^Deploy to/ }).click();
    await page.getByRole("heading", { name: "jobs: deploy 1 failed" }).waitFor();
    await page.getByLabel("Last log lines").getByText("<b>no such table").waitFor();
  },
  // A developer runs a service, sees it run, and removes it.
  async run() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Services", exact: true }).click();
    await page.getByRole("link", { name: "Run a service" }).click();
    await page.getByLabel("Image").fill("busybox:test");
    await page.getByLabel("Name").fill("sleeper");
    await page.getByLabel("Replicas").fill("2");
    await page.getByLabel("Container port").fill("80");
    await page.getByRole("button", { name: "Run sleeper" }).click();
    await page.getByRole("heading", { name: /^sleeper: [01] of 2 replicas healthy/ }).waitFor();
    // A name that is taken is refused, in Docker's words.
    await page.goto(`${url}/ui/#/run`);
    await page.getByLabel("Image").fill("busybox:test");
    await page.getByLabel("Name").fill("sleeper");
    await page.getByRole("button", { name: "Run sleeper" }).click();
    await page.getByRole("alert").getByText("already").waitFor();
    await page.goto(`${url}/ui/#/services/sleeper`);
    await page.getByRole("button", { name: "Remove…" }).click();
    await page.getByRole("button", { name: "Remove sleeper" }).click();
    await page.getByRole("heading", { name: /services? (is|are) / }).waitFor();
    await page.getByRole("link", { name: "sleeper" }).waitFor({ state: "detached" });
  },
  // A worker is emptied before somebody works on it, and used again.
  async drain() {
    await page.goto(`${url}/ui/${argument}`);
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    await page.getByRole("link", { name: "w1" }).click();
    await page.getByRole("heading", { name: "w1: healthy" }).waitFor();
    await page.getByRole("button", { name: "Drain…" }).click();
    await page.getByRole("button", { name: "Drain w1" }).click();
    await page.getByText("This node is drained.").waitFor();
    await page.getByText("No tasks are running on this node.").waitFor();
    await page.getByRole("button", { name: "Activate…" }).click();
    await page.getByRole("button", { name: "Activate w1" }).click();
    await page.getByText("This node accepts new tasks.").waitFor();
    await page.getByRole("link", { name: "Events", exact: true }).last().click();
    await page.getByRole("link", { name: /w1 takes tasks again/ }).first().click();
    await page.getByRole("heading", { name: "w1 takes tasks again", level: 1 }).waitFor();
  },
  // What the README shows, in both colour schemes and on a phone.
  async pictures() {
    await page.goto(`${url}/ui/${argument}`);
    const take = async (name) => {
      for (const colorScheme of ["light", "dark"]) {
        await page.emulateMedia({ colorScheme });
        await page.screenshot({ path: `${folder}/${name}-${colorScheme}.png` });
      }
    };
    await page.setViewportSize({ width: 1280, height: 720 });
    await page.getByText(/^\s*Deploy \d+ failed/).waitFor();
    await take("overview");
    await page.setViewportSize({ width: 390, height: 780 });
    await take("phone");
    await page.setViewportSize({ width: 1280, height: 720 });
    await page.getByRole("link", { name: "shop", exact: true }).click();
    await page.setViewportSize({ width: 1280, height: 1000 });
    await page.locator("canvas").nth(4).waitFor();
    await take("stack");
    await page.setViewportSize({ width: 1280, height: 720 });
    await page.getByTitle("shop_web").click();
    await page.getByText("MiB").first().waitFor();
    await take("service");
    await page.getByRole("link", { name: "Deploy", exact: true }).click();
    await page.getByLabel("Choose files").setInputFiles(`${folder}/shop.yml`);
    await page.getByRole("heading", { name: "2 services to update, 1 service to create" }).waitFor();
    await take("deploy");
    // These are for whoever works on the page.
    for (const at of ["nodes", "nodes/s1", "services", "services/postgres", "services/billing_worker", "stacks", "stacks/billing", "images", "keys", "events", "run"]) {
      await page.goto(`${url}/ui/#/${at}`);
      await page.waitForTimeout(1500);
      await take(at.replace("/", "-"));
      await page.setViewportSize({ width: 390, height: 780 });
      await page.screenshot({ path: `${folder}/${at.replace("/", "-")}-phone.png`, fullPage: true });
      await page.setViewportSize({ width: 1280, height: 720 });
    }
  },
  // One of the nodes that ran it is gone.
  async log() {
    await page.goto(`${url}/ui/${argument}`);
    await page.goto(`${url}/ui/#/services/greeter`);
    await page.getByText("node w1 is down, so its log lines are missing").waitFor();
    await page.getByText("hello").first().waitFor();
  },
  // The shop's volumes were copied, and their node is silent.
  async volumes() {
    await page.goto(`${url}/ui/${argument}`);
    await page.goto(`${url}/ui/#/volumes`);
    await page.getByRole("heading", { name: "volume shop_db is unavailable: node w1 is unreachable" }).waitFor();
    await page.getByRole("row", { name: /^shop_db w1 No, not replicated shop_db \d+ kB .* ago off$/ }).waitFor();
  },
  // A page of another origin asks this agent to write.
  async foreign() {
    await page.goto(`${url}/ui/`);
    page.removeAllListeners("request");
    const write = (to) => fetch(to, { method: "PUT", body: "x" }).then((answer) => answer.status, () => "refused");
    const answer = await page.evaluate(write, `${argument}/v1/kv/foreign`);
    if (answer !== "refused") failed.push(`the other agent answered ${answer}`);
  },
};

await acts[act]().catch(async (error) => {
  failed.push(`${error.message}\n${await page.locator("body").innerText()}`);
});
await browser.close();
console.log(failed.join("\n"));
process.exit(failed.length ? 1 : 0);
