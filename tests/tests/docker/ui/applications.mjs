// Checks how the web UI shows stacks, tasks and deploy results. The browser replaces the API's responses, so that
// states that are slow or hard to cause in a cluster take no time. page.mjs runs these checks.
import assert from "node:assert/strict";

const MARKUP = "<img src=x onerror=alert(1)>";
export const SERVICES = "swarmer/swarm/services/";
const HISTORY = "swarmer/stacks/shop";
const TASKS = "swarmer/swarm/tasks/shop_web";
const POLL_INTERVAL = 3000;

export const member = (name, more) => ({ id: name, name, role: "server", status: "alive", version: "0.3.0", condition: "healthy", since: 60_000, report: { engine_role: "manager" }, ...more });
export const cluster = (more) => ({ stack: "shop", dc: "prod", node: "s1", expect: 1, leader: "s1", voters: ["s1"], members: [member("s1"), member("s2")], findings: [], ...more });
export const service = (name, more) => ({
  name, registered: null, image: "app:1", replicas: 1, running: 1, available: more?.running ?? 1, desired: 1, ended: 0, update: null, errors: [],
  stack: "shop", url_health: [], nodes: ["s1"], restarts: 0, health: "healthy", reason: null, schedule: null, ...more,
});
export const urlHealth = (url, more) => ({ url, condition: "healthy", reason: null, since: null, ...more });
export const deploy = (number, more) => ({ number, time: Date.now(), by: "anna", back_to: null, state: "running", error: null, changes: [], log: [], waiting: [], ...more });
const task = (id, more) => ({ id, slot: 1, node: "s1", state: "running", current: true, created: Date.now() - 250_000, image: "app:1", error: null, cpu_percent: null, memory_bytes: null, memory_limit_bytes: null, ...more });

const HEALTHY = [
  service("shop_web", { running: 2, desired: 2, nodes: ["s1", "s2"], url_health: [urlHealth("https://shop.example.com")] }),
  service("shop_worker"),
  service("shop_migrate", { running: 0, desired: 0, ended: 1, nodes: [], health: "completed" }),
  service("cron", { stack: null }),
];
const CATALOG = [{ name: "shop_web", health: "healthy", instances: [["s1", "passing"], ["s2", "passing"]] }, { name: "postgres", health: "healthy", instances: [["s2", "passing"]] }];
const withService = (changed) => HEALTHY.map((one) => (one.name === changed.name ? changed : one));

/** A response with status 409. */
class Conflict {
  constructor(code, risks) {
    const body = risks ? JSON.stringify({ error: code, risks }) : code;
    this.response = { status: 409, body, headers: { "X-Swarmer-Error": code } };
  }
}

/** The web UI in front of an API whose responses the test sets. */
export class MockedUi {
  /** By path. A response is a JSON value, an HTTP error status, a Conflict, or a function from the request to one of these. */
  responses = {};
  requests = [];

  constructor(page, url) {
    Object.assign(this, { page, url });
  }

  async respond(route) {
    const { pathname, searchParams } = new URL(route.request().url());
    const request = { path: pathname.replace("/v1/", ""), query: searchParams, method: route.request().method(), headers: route.request().headers(), body: route.request().postDataBuffer() };
    // A blocking query waits for a change of the catalog, which never comes.
    if (searchParams.has("index")) return;
    this.requests.push(request);
    const response = this.responses[request.path] ?? 404;
    const body = typeof response === "function" ? await response(request) : response;
    if (body instanceof Conflict) return route.fulfill(body.response);
    await route.fulfill(typeof body === "number" ? { status: body, body: `error ${body}` } : { json: body, headers: { "X-Consul-Index": "1" } });
  }

  /** Loads a page afresh, with a healthy cluster except for the given responses. */
  async open(path, responses = {}, query = "") {
    await this.page.goto("about:blank");
    this.responses = { "swarmer/status": cluster(), "swarmer/services": CATALOG, [SERVICES]: HEALTHY, ...responses };
    await this.page.goto(`${this.url}/ui/${query}#/${path}`);
  }

  heading(name) {
    return this.page.getByRole("heading", { name, exact: true }).waitFor();
  }

  text(text) {
    return this.page.getByText(text).first().waitFor();
  }

  async lacks(pattern) {
    assert.doesNotMatch(await this.page.locator("main").innerText(), pattern);
  }

  /** Lets the page's next poll start now. */
  poll() {
    return this.page.clock.fastForward(POLL_INTERVAL);
  }
}

async function overviewStartsFromStacks(ui) {
  await ui.open("", { "swarmer/stacks/": { shop: { services: 3, newest: deploy(4, { result: "rolled_back" }) } } });
  await ui.heading("1 stack, 5 services on 2 nodes");
  await ui.text("All 5 services are healthy.");
  await ui.text("Deploy 4 failed and was rolled back");
  const names = await ui.page.locator(".grid tbody th").allInnerTexts();
  assert.deepEqual(names.map((name) => name.split("\n")[0]), ["shop", "migrate", "web", "worker", "Services without a stack", "cron", "Registered in the catalog", "postgres"]);
  await ui.page.getByRole("row", { name: "migrate completed" }).waitFor();

  const members = Array.from({ length: 30 }, (_, index) => member(`s${index}`));
  await ui.open("", { "swarmer/status": cluster({ members }) });
  await ui.page.getByRole("link", { name: "worker", exact: true }).waitFor();

  const withoutDocker = cluster({ members: [member("s1", { report: {} })] });
  await ui.open("", { "swarmer/status": withoutDocker, [SERVICES]: 400 });
  await ui.text("All 2 services are healthy.");
  await ui.lacks(/Cannot load|Only registered/);
}

async function neverClaimsHealthWrongly(ui) {
  const failing = "1 of 5 services is failing";
  const failingPort = { name: "shop_web-443", instances: [["s1", "critical"], ["s2", "passing"]] };
  const cases = [
    // A service that crashes repeatedly has all its replicas for a moment.
    [{ [SERVICES]: withService(service("shop_worker", { health: "failing", reason: MARKUP })) }, failing, MARKUP],
    [{ [SERVICES]: withService(service("shop_worker", { running: 0, nodes: [], health: "starting" })) }, "1 of 5 services is starting"],
    [{ "swarmer/services": [...CATALOG, failingPort], [SERVICES]: withService({ ...HEALTHY[0], health: "failing" }) }, failing, "shop_web: 1 of 2 replicas healthy"],
    [{ [SERVICES]: 500 }, "The state of the Swarm's services is unknown", "error 500"],
  ];
  for (const [responses, heading, detail] of cases) {
    await ui.open("", responses);
    await ui.heading(heading);
    if (detail) await ui.text(detail);
    await ui.lacks(/services are healthy/);
    await ui.page.getByRole("link", { name: "Services", exact: true }).click();
    await ui.page.getByLabel("Search the services").waitFor();
    await ui.heading(heading);
  }

  ui.requests = [];
  await ui.open("services", {}, "?view");
  await ui.heading("2 registered services");
  await ui.text("require operator access");
  assert.deepEqual(ui.requests.filter(({ path }) => path === SERVICES), []);
}

async function marksOnlyTheDeadNode(ui) {
  const findings = [
    { severity: "fails", subject: "s2", problem: "is unreachable" },
    { severity: "fails", subject: "s1", problem: "cannot reach the proxy on s2", cause: "s2 is unreachable" },
  ];
  // Swarm has replaced the replica of shop_web, but still counts that of shop_worker as running.
  await ui.open("", {
    "swarmer/status": cluster({ members: [member("s1"), member("s2", { status: "lapsed", condition: "unreachable" })], voters: ["s1", "s2"], findings }),
    "swarmer/services": [{ name: "shop_web", instances: [["s1", "passing"], ["s1", "passing"], ["s2", "critical"]] }],
    [SERVICES]: [service("shop_web", { running: 2, desired: 2 }), service("shop_worker", { available: 0, nodes: [], health: "failing", reason: "node s2 is unreachable" })],
  });
  await ui.text("1 of 2, 1 unreachable");
  await ui.heading("1 problem");
  await ui.text("As a result: s1 cannot reach the proxy on s2.");
  assert.equal(await ui.page.locator(".finding:visible").count(), 1);
  await ui.text("1 of 2 services is failing.");
  await ui.text("shop_worker: 0 of 1 replicas healthy (node s2 is unreachable)");
  assert.deepEqual(await ui.page.locator(".grid thead th:has(.m)").allInnerTexts(), ["s2"]);
  assert.equal(await ui.page.locator(".grid .m.bad").count(), 0);
}

async function readsUsageOnlyWhileShown(ui) {
  const usage = { cpu_percent: 12.34, memory_bytes: 31 * 2 ** 20, memory_limit_bytes: 2 ** 30 };
  const tasks = ({ query }) => [task("new", query.has("stats") && usage), task("old", { current: false, state: "failed", error: MARKUP })];
  await ui.open("services/shop_web", { [TASKS]: tasks });
  await ui.page.getByRole("row", { name: "1 new s1 running app:1 4 min 12.3 % 31 MiB of 1.0 GiB" }).waitFor();
  await ui.page.getByRole("button", { name: "Show 1 earlier task" }).click();
  await ui.text(MARKUP);

  const setHidden = (value) => ui.page.evaluate((value) => Object.defineProperty(document, "hidden", { value, configurable: true }), value);
  const staysIdle = async () => {
    // The request orders the count after all requests that the page has already started.
    const flush = () => ui.page.evaluate(() => fetch("../v1/flush").then(() => {}));
    await flush();
    ui.requests = [];
    await ui.poll();
    await ui.poll();
    await flush();
    assert.deepEqual(ui.requests.filter(({ query }) => query.has("stats")), []);
  };
  await setHidden(true);
  await staysIdle();
  // The user leaves the page while a request is pending.
  ui.responses[TASKS] = () => new Promise(() => {});
  const pending = ui.page.waitForRequest(/\?stats/);
  await setHidden(false);
  await ui.poll();
  await pending;
  await ui.page.getByRole("link", { name: "Overview" }).click();
  await ui.heading("1 stack, 5 services on 2 nodes");
  await staysIdle();

  await ui.open("services/shop_web");
  await ui.text("Cannot load the tasks");

  const lines = Array.from({ length: 200 }, (_, index) => ({ time: "2026-01-01T00:00:00Z", text: `line ${index}` }));
  await ui.open("services/shop_web", { "swarmer/swarm/log/shop_web": { lines } });
  const log = ui.page.locator(".lines");
  assert.match(await log.innerText(), /line 0\n[^]*line 199\s*$/);
  assert.ok(await log.evaluate((box) => box.scrollTop > 0), "the newest lines are in view");
}

async function showsTheServersResult(ui) {
  let history = [deploy(5, { state: "done", result: "in_progress", waiting: ["shop_migrate has not completed"] })];
  const plan = ({ query }) => {
    const changes = [{ key: ["environment", "PASSWORD"], from: null, to: query.has("show_values") ? "hunter2" : "(hidden)" }];
    return { services: [{ name: "shop_web", act: "update", changes, how: "" }], made: [], problems: [], ...(!query.has("dry_run") && { number: 5 }) };
  };
  await ui.open("deploy", { [HISTORY]: (request) => (request.method === "PUT" ? plan(request) : history) });
  await ui.page.getByLabel("Choose files").setInputFiles({ name: "shop.yml", mimeType: "text/yaml", buffer: Buffer.from("services: {}") });
  await ui.text("(hidden)");
  await ui.page.getByLabel("Show values").check();
  await ui.text("hunter2");
  await ui.page.getByLabel("Show values").uncheck();
  await ui.text("(hidden)");
  await ui.page.getByLabel("Roll back if the deploy fails").check();
  await ui.text("swarmer deploy --rollback-on-failure shop.yml");
  ui.requests = [];
  await ui.page.getByRole("button", { name: /^Deploy to/ }).dblclick();
  // All services are healthy, which must not count as success.
  await ui.heading("shop: deploy 5 is in progress");
  await ui.text("shop_migrate has not completed");
  const started = ui.requests.filter(({ method, query }) => method === "PUT" && !query.has("dry_run"));
  assert.deepEqual(started.map(({ query }) => [...query.keys()]), [["detach", "rollback_on_failure"]]);

  history = 503;
  await ui.poll();
  await ui.text("retrying: error 503");
  await ui.heading("shop: deploy 5 is in progress");
  // A request that never returns does not end the watch either.
  history = new Promise(() => {});
  const pending = ui.page.waitForRequest(/stacks\/shop$/);
  await ui.poll();
  await pending;
  await ui.page.clock.fastForward(30_000);
  const failed = deploy(5, { result: "rolled_back", reason: "shop_migrate exited with code 1", log: [MARKUP], rollback: "Rolled back to deploy 4.", rollback_deploy: 6 });
  history = [deploy(6, { result: "succeeded", back_to: 4 }), failed, deploy(4, { result: "superseded" }), deploy(3, { state: "failed", error: "no network" })];
  await ui.heading("shop: deploy 5 failed and was rolled back");
  for (const text of [failed.reason, MARKUP, failed.rollback, "The rollback (deploy 6) succeeded."]) await ui.text(text);
  await ui.lacks(/retrying/);

  await ui.page.getByRole("link", { name: "History and rollback" }).click();
  await ui.heading("shop: all 3 services are healthy");
  for (const text of ["Deploy 6 succeeded", MARKUP, "Deploy 4 was superseded", "Deploy 3 failed", "no network"]) await ui.text(text);
}

/** A stack whose plan changes after it was first shown. */
async function confirmsThePlanOnTheScreen(ui) {
  const risk = (code) => ({ code, fails: false, risk: true, what: `the risk ${code}` });
  const warning = { code: "job_running", fails: false, what: "only a warning" };
  const plans = [{ id: "old", problems: [risk("a"), risk("b"), warning] }, { id: "new", problems: [risk("a"), risk("c")] }];
  const deployFile = async () => {
    await ui.page.getByLabel("Choose files").setInputFiles({ name: "shop.yml", mimeType: "text/yaml", buffer: Buffer.from("services: {}") });
    return ui.page.getByRole("button", { name: /^Deploy to/ });
  };
  const rollBack = async () => {
    await ui.page.getByRole("button", { name: "Roll back to deploy 1" }).click();
    return ui.page.getByRole("dialog").getByRole("button", { name: "Roll back to deploy 1" });
  };
  for (const [path, begin] of [["deploy", deployFile], ["stacks/shop", rollBack]]) {
    let plan = plans[0];
    const sent = [];
    const stack = ({ method, query }) => {
      if (method === "GET") return [deploy(2), deploy(1)];
      if (!query.has("dry_run")) sent.push(`${query.get("plan")} ${query.get("accept")}`);
      return query.has("dry_run") || query.get("plan") === plan.id ? { services: [], made: ["network"], ...plan } : new Conflict("plan_changed");
    };
    await ui.open(path, { [HISTORY]: stack });
    const button = await begin();
    const accept = async (...texts) => {
      for (const text of texts) await ui.text(text);
      assert.ok(await button.isDisabled());
      await ui.page.getByLabel("I accept the risks").check();
    };
    await accept("the risk a", "the risk b", warning.what);
    plan = plans[1];
    await button.click();
    await accept("the risk c", "Review the new plan");
    await ui.lacks(/the risk b/);
    await button.click();
    await button.waitFor({ state: "detached" });
    assert.deepEqual(sent, ["old a,b", "new a,c"]);
  }
}

const REPORT = service("shop_report", { replicas: 0, running: 0, desired: 0, nodes: [], health: "scheduled", schedule: "0 3 * * *" });
const run = (id, more) => ({ id, due: Date.now(), state: "succeeded", started: Date.now() - 9000, ended: Date.now() - 5000, exit_code: 0, node: "s1", ...more });
const RUNS = [run("202601030300", { state: "skipped", started: null, exit_code: null }), run("202601020300", { state: "failed", exit_code: 7 }), run("202601010300")];
export const JOB = { name: REPORT.name, cron: REPORT.schedule, error: null, next_due: Date.now() + 86_400_000, next_due_local: "2026-01-04 03:00 CET", last_result: RUNS[1], runs: RUNS };
export const WITH_JOB = {
  [SERVICES]: [...HEALTHY, REPORT],
  "swarmer/jobs/": [JOB],
  "swarmer/jobs/shop_report": JOB,
  "swarmer/jobs-log/shop_report": ({ query }) => ({ text: `${MARKUP} of ${query.get("run")}`, is_cut: false, unread: [] }),
};

async function showsTheRunsOfAJob(ui) {
  await ui.open("jobs", WITH_JOB);
  await ui.page.getByRole("row", { name: /shop_report.*2026-01-04 03:00 CET.*failed with exit code 7/ }).waitFor();
  await ui.page.getByRole("link", { name: "shop_report" }).click();
  await ui.heading("shop_report is scheduled");
  await ui.text(`${MARKUP} of 202601020300`);
  await ui.page.getByRole("button", { name: "Show the output of run 202601010300" }).click();
  await ui.text(`${MARKUP} of 202601010300`);
  await ui.lacks(/Scale…|Restart…/);
  ui.requests = [];
  await ui.page.getByRole("button", { name: "Run now…" }).click();
  await ui.page.getByRole("button", { name: "Run shop_report" }).click();
  await ui.text("Started a run of shop_report");
  assert.deepEqual(ui.requests.filter(({ method }) => method === "PUT").map(({ path }) => path), ["swarmer/jobs/shop_report"]);
}

async function asksBeforeARiskyChange(ui) {
  const [CHECK, CHANGE] = ["swarmer/swarm/change-check/shop_web", `${SERVICES}shop_web`];
  const result = (more) => ({ refusal: null, risks: [], start_first_risk: null, warnings: [], ...more });
  const changes = () => ui.requests.filter(({ method }) => method === "PUT").map(({ query }) => query.toString());
  const button = (name) => ui.page.getByRole("button", { name, exact: true });
  const accept = ui.page.getByLabel("I accept the risk");
  await ui.open("services/shop_web", { [CHANGE]: {}, [CHECK]: ({ query }) => result({ risks: [`${query.get("replicas")} writers`], risk_codes: ["writer_added"] }) });
  ui.requests = [];
  await button("Scale…").click();
  await ui.text("shop_web has 1 replica of app:1, running on s1, s2.");
  await ui.lacks(/Update…|Roll back…/);
  // Pressing Enter again accepts nothing, and an accepted risk does not cover another count.
  for (const count of ["3", "4"]) {
    await ui.page.getByLabel("Replicas", { exact: true }).fill(count);
    await ui.page.keyboard.press("Enter");
    await ui.text(`${count} writers`);
    await Promise.all([ui.page.waitForResponse(/change-check/), ui.page.keyboard.press("Enter")]);
    assert.ok(await button("Scale shop_web").isDisabled());
    await ui.page.evaluate(() => fetch("../v1/flush").then(() => {}));
    await accept.check();
  }
  await button("Scale shop_web").click();
  await ui.text("Scaling shop_web to 4 replicas");

  for (const [action, response, text] of [
    ["Restart", result({ refusal: { problem: "its node is paused", next: "Activate it." } }), "its node is paused. Activate it."],
    ["Restart", result({ start_first_risk: "two containers." }), "swarmer restart shop_web"],
    ["Restart", result({ risks: ["not pinned"], risk_codes: ["data_not_pinned"] }), "not pinned"],
    ["Scale", 500, "error 500"],
  ]) {
    ui.responses[CHECK] = response;
    await button(`${action}…`).click();
    await button(`${action} shop_web`).click();
    await ui.page.getByRole("dialog").getByText(text).waitFor();
    await button("Cancel").click();
  }
  assert.deepEqual(changes(), ["replicas=4&accept=writer_added"]);

  // The server finds a risk that was not known when the dialog opened.
  ui.responses[CHECK] = result();
  ui.responses[CHANGE] = ({ query }) => (query.get("accept") === "late" ? {} : new Conflict("risk_not_accepted", [{ code: "late", what: "a late risk" }]));
  await button("Restart…").click();
  await button("Restart shop_web").click();
  await ui.text("a late risk");
  await accept.check();
  await button("Restart shop_web").click();
  await ui.text("Restarting shop_web");
}

async function closesADialogWithItsPage(ui) {
  await ui.open("services");
  await ui.page.getByRole("link", { name: "cron", exact: true }).click();
  await ui.page.getByRole("button", { name: "Remove…" }).click();
  await ui.page.getByRole("dialog").waitFor();
  await ui.page.goBack();
  await ui.page.getByRole("dialog").waitFor({ state: "detached" });
}

async function isReadOnlyWithARestrictedToken(ui) {
  for (const [role, pages] of [["viewer", ["Overview", "Stacks", "Services", "Volumes", "Jobs", "Nodes", "Images", "Events"]], ["deployer", ["Overview", "Stacks", "Services", "Jobs"]]]) {
    await ui.open("services/shop_report", { ...WITH_JOB, [HISTORY]: [deploy(2), deploy(1)] }, `?${role}`);
    await ui.text(`${MARKUP} of 202601020300`);
    assert.deepEqual(await ui.page.getByRole("navigation", { name: "Pages" }).getByRole("link").allInnerTexts(), pages);
    await ui.lacks(/Run now…|Remove…/);
    await ui.page.getByRole("link", { name: "shop", exact: true }).click();
    await ui.text("Deploy 1");
    await ui.lacks(/Roll back…/);
    await ui.open("keys", {}, `?${role}`);
    await ui.heading(`A ${role} token cannot open this page`);
  }
}

export async function checkApplications(page, url) {
  const ui = new MockedUi(page, url);
  await page.clock.install();
  await page.route("**/v1/**", (route) => ui.respond(route));
  await page.goto(`${url}/ui/#key=none`);
  for (const check of [overviewStartsFromStacks, neverClaimsHealthWrongly, marksOnlyTheDeadNode, readsUsageOnlyWhileShown, showsTheServersResult, confirmsThePlanOnTheScreen, showsTheRunsOfAJob, asksBeforeARiskyChange, closesADialogWithItsPage, isReadOnlyWithARestrictedToken]) {
    await check(ui).catch((error) => {
      throw new Error(`${check.name}: ${error.message}`);
    });
  }
}
