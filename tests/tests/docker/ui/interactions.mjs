// Checks editing, navigation, error messages and login on a desktop's and a phone's screen, with a mocked API.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { JOB, MockedUi, SERVICES, WITH_JOB, cluster, service, urlHealth } from "./applications.mjs";

const SCREENS = { desktop: { viewport: { width: 1280, height: 720 } }, phone: { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true } };
const range = (length, make) => Array.from({ length }, (_, index) => make(index));
export const button = (ui, name) => ui.page.getByRole("button", { name, exact: true });
export const editor = (ui) => ui.page.getByLabel("Value", { exact: true });
const shows = (ui, text) => ui.page.waitForFunction((text) => document.querySelector("textarea")?.value === text, text);

/** Opens a key that behaves like the agent's. The test can call `set`, and replace `afterWrite`. */
export async function openKey(ui, value) {
  const key = { index: 1, value: Buffer.from(value), isReadable: true, afterWrite() {} };
  key.set = (next) => Object.assign(key, { index: key.index + 1, value: Buffer.from(next) });
  const respond = async ({ method, query, body }) => {
    if (method === "GET") return key.isReadable ? [{ ModifyIndex: key.index, Flags: 0, Value: key.value.toString("base64") }] : 500;
    if (Number(query.get("cas")) !== key.index) return false;
    key.set(body ?? "");
    await key.afterWrite();
    return true;
  };
  await ui.open("keys/app", { "kv/": ["app"], "kv/app": respond });
  await ui.heading("app");
  return key;
}

export async function save(ui, message = "Saved") {
  await button(ui, "Save").click();
  await ui.page.getByText(message, { exact: true }).waitFor();
}

async function neverOverwritesAnUnseenChange(ui) {
  const key = await openKey(ui, "old");
  // A colleague writes between the save and the next read, while the user keeps typing.
  key.afterWrite = async () => {
    key.set("theirs");
    await editor(ui).fill("second");
  };
  await editor(ui).fill("first");
  await save(ui, "Saved, but the key has changed again since");
  await button(ui, "Save").click();
  await ui.page.getByRole("alert").getByText("theirs").waitFor();
  assert.equal(key.value.toString(), "theirs");
  await shows(ui, "second");
}

async function keepsAnOpenKeyCurrent(ui) {
  const key = await openKey(ui, "old");
  key.set("new");
  await ui.poll();
  await shows(ui, "new");
  await editor(ui).fill("mine");
  key.afterWrite = () => (key.isReadable = false);
  await save(ui);
  await ui.lacks(/Not saved/);
}

async function transfersBinaryValues(ui) {
  const [stored, chosen] = [Buffer.from([0, 255, 13]), Buffer.from([1, 254, 10, 0])];
  const key = await openKey(ui, stored);
  const [download] = await Promise.all([ui.page.waitForEvent("download"), button(ui, "Download").click()]);
  assert.deepEqual(readFileSync(await download.path()), stored);
  await ui.page.getByLabel("Upload…").setInputFiles({ name: "a.bin", mimeType: "application/octet-stream", buffer: chosen });
  await button(ui, "Store the file").click();
  await ui.text("4 bytes of binary data");
  assert.deepEqual(key.value, chosen);
}

async function plansAPastedFile(ui) {
  const wrong = (more) => ({ errors: [{ line: 5, key: "", problem: "not valid YAML", variable: null, file: null, ...more }] });
  const plan = ({ body }) => {
    const { compose, variables } = JSON.parse(body);
    if (compose.includes("[")) return wrong();
    return variables.PASSWORD ? { services: [], made: [], problems: [] } : wrong({ variable: "PASSWORD" });
  };
  await ui.open("deploy", { "swarmer/stacks/shop": plan });
  const file = ui.page.getByLabel("Compose file", { exact: true });
  await file.fill("services: {}");
  await ui.text("Enter a name for the stack");
  await file.fill("name: shop\nservices: [");
  await ui.text("Line 5: not valid YAML");
  await ui.page.getByLabel("Add files").setInputFiles({ name: "it's mine.yml", mimeType: "text/yaml", buffer: Buffer.from("name: 'shop' # live\nservices: {}") });
  await button(ui, "Replace my text").click();
  await ui.page.getByLabel("PASSWORD").fill("hunter2");
  await button(ui, "swarmer deploy 'it'\\''s mine.yml'").waitFor();
  await ui.lacks(/hunter2/);
}

const NOON = Date.UTC(2026, 5, 1, 12);
const EVENTS = range(300, (at) => ({ index: 1000 - at, time: NOON - at * 1000, kind: "node", subject: "s1", what: `event ${at}`, seen: `detail-${at}.`, by: "anna" }));

async function revealsTheChosenItem(ui) {
  const responses = { "kv/": range(400, (at) => `key${at}`), "kv/key399": [{ ModifyIndex: 1, Value: "" }], "swarmer/events": EVENTS };
  for (const [path, name] of [["keys", "key399"], ["events", "event 199"]]) {
    await ui.open(path, responses);
    await ui.page.locator("li a", { hasText: name }).click();
    const { y } = await ui.page.getByRole("heading", { name, level: 1 }).boundingBox();
    assert.ok(y >= 0 && y < ui.page.viewportSize().height / 2, `${name} is at ${y} px`);
    assert.equal(await ui.page.evaluate(() => document.activeElement.id), "details");
  }
}

async function searchesAllEvents(ui) {
  // The cause was recorded first, but has the later time.
  const chain = [{ ...EVENTS[0], index: 1, what: "cause" }, { ...EVENTS[1], index: 2, cause: 1, what: "effect" }];
  await ui.open("events", { "swarmer/events": ({ query }) => [...chain, ...EVENTS].slice(0, query.get("limit")) });
  await ui.heading("effect");
  assert.deepEqual(await ui.page.locator(".proof time").allInnerTexts(), ["2026-06-01 17:29:59.000", "2026-06-01 17:30:00.000"]);
  await button(ui, "Show all 302").click();
  await ui.text("event 299");
  await ui.page.getByLabel("Search the events").fill("detail-250.");
  await ui.page.getByRole("heading", { name: "event 250", level: 1 }).waitFor();
  await ui.page.getByLabel("Search the events").fill("nothing");
  await ui.text("No events match");
  await ui.lacks(/By anna/);
  await ui.page.evaluate(() => (location.hash = "#/events/7"));
  await ui.heading("Event 7 not found");
}

async function scrollsWithoutJumps(ui) {
  const services = range(150, (at) => service(`s${at}_${"long-".repeat(at % 9)}`, { stack: `s${at}`, url_health: range(at % 5, (number) => urlHealth(`https://host${number}.example.com`)) }));
  await ui.open("", { [SERVICES]: services });
  await ui.text("and 1 more");
  const jumps = await ui.page.evaluate(async () => {
    const found = [];
    for (let step = 0; step < 20; step++) {
      const row = [...document.querySelectorAll(".grid tbody tr:not([aria-hidden])")].find((one) => one.getBoundingClientRect().top > 400);
      const expected = row.getBoundingClientRect().top - 300;
      // Safari has no scroll anchoring that would hide a jump.
      document.body.style.overflowAnchor = "none";
      await new Promise((done) => (addEventListener("scroll", done, { once: true }), scrollBy(0, 300)));
      await new Promise(requestAnimationFrame);
      found.push(Math.abs(row.getBoundingClientRect().top - expected));
    }
    return found;
  });
  assert.ok(Math.max(...jumps) < 2, `rows jump by ${jumps} px`);
}

async function explainsErrorsAndLimits(ui) {
  const lines = range(1000, (at) => ({ time: "2026-01-01T00:00:00Z", text: `line ${at}` }));
  await ui.open("services/shop_web", { [SERVICES]: [service("shop_web", { update: "rollback_completed: rollback completed" })], "swarmer/swarm/log/shop_web": { lines } });
  await ui.text("The last update was rolled back.");
  await ui.page.getByLabel("Search the log").fill("older");
  await ui.text("Only the last 1000 lines are shown and searched.");
  await ui.page.route("**/change-check/**", (route) => route.abort(), { times: 1 });
  await button(ui, "Scale…").click();
  for (const [count, message] of [["2.5", "as a whole number"], ["2", "The connection to the agent failed."]]) {
    await ui.page.getByLabel("Replicas", { exact: true }).fill(count);
    await button(ui, "Scale shop_web").click();
    await ui.page.getByRole("dialog").getByText(message).waitFor();
  }
}

async function resumesAJob(ui) {
  let job = { ...JOB, paused: true, next_due: null };
  await ui.open("services/shop_report", {
    ...WITH_JOB,
    "swarmer/jobs/shop_report": () => job,
    "swarmer/jobs-pause/shop_report": ({ method }) => (method === "DELETE" ? (job = JOB) : 400),
    "swarmer/jobs-log/shop_report": { text: "\x1b[1;31mred\x1b[0m\r\n1%\r100%", unread: [] },
  });
  await ui.text("Next run: paused");
  assert.equal(await ui.page.getByLabel(/^Output of run/).textContent(), "red\n100%");
  await button(ui, "Resume…").click();
  await button(ui, "Resume shop_report").click();
  await ui.text(`Next run: ${JOB.next_due_local}`);
}

async function logsInAndOut(ui) {
  const TOKEN = "swarmer-viewer-abc";
  const guarded = (response) => ({ headers }) => (headers["x-consul-token"] === TOKEN ? response : 403);
  const logOut = async () => {
    await ui.page.getByRole("link", { name: "Services", exact: true }).click();
    await ui.page.getByRole("link", { name: "Log out" }).click();
    await ui.heading("The web UI requires a login");
    assert.equal(await ui.page.evaluate(() => sessionStorage.getItem("token")), null);
  };
  await ui.open("", { "swarmer/status": guarded(cluster()), "swarmer/whoami": guarded({ role: "viewer", stack: null }), "swarmer/page/login": { Token: TOKEN } });
  for (const [token, text] of [["nonsense", "This is not a token"], ["swarmer-viewer-revoked", "error 403"], [` ${TOKEN} `, "Log out"]]) {
    await ui.page.getByLabel("Token").fill(token);
    await button(ui, "Log in").click();
    await (token.includes(TOKEN) ? ui.text(text) : ui.page.getByRole("alert").getByText(text).waitFor());
  }
  await logOut();
  await ui.page.evaluate(() => void (location.hash = "#code=abc"));
  await logOut();
}

const CHECKS = [neverOverwritesAnUnseenChange, keepsAnOpenKeyCurrent, transfersBinaryValues, plansAPastedFile, revealsTheChosenItem, searchesAllEvents, scrollsWithoutJumps, explainsErrorsAndLimits, resumesAJob, logsInAndOut];

/** Runs the checks on the named screens. */
export async function checkInteractions(browser, url, checks = CHECKS, screens = Object.keys(SCREENS)) {
  // The token form and the clipboard require HTTPS. The browser gets the agent's files as if they had come that way.
  const secure = url.replace("http:", "https:");
  for (const name of screens) {
    const page = await browser.newPage({ ...SCREENS[name], timezoneId: "Asia/Kolkata", permissions: ["clipboard-read", "clipboard-write"] });
    const ui = new MockedUi(page, secure);
    const errors = [];
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("dialog", (dialog) => dialog.accept());
    await page.clock.install();
    await page.route("**/v1/**", (route) => ui.respond(route));
    await page.route("**/ui/**", async (route) => {
      const file = await fetch(route.request().url().replace(secure, url));
      await route.fulfill({ contentType: file.headers.get("Content-Type"), body: await file.text() });
    });
    await page.goto(`${secure}/ui/#key=none`);
    for (const check of checks) {
      await check(ui).catch(async (error) => {
        throw new Error(`${check.name} on a ${name}: ${error.message}\n${(await page.locator("body").innerText()).slice(0, 2000)}`);
      });
    }
    assert.deepEqual(errors, []);
    await page.close();
  }
}
