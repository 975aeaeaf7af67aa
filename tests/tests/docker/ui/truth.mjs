// Checks that a page shows the server's verdict, and that a click does what the user saw. The API is mocked.
import assert from "node:assert/strict";
import { SERVICES, WITH_JOB, cluster, deploy, member, service, urlHealth } from "./applications.mjs";
import { button, checkInteractions, editor, openKey, save } from "./interactions.mjs";

const go = (ui, path) => ui.page.evaluate((path) => void (location.hash = `#/${path}`), path);
const dialog = (ui) => ui.page.getByRole("dialog");
const focused = (ui, id) => ui.page.waitForFunction((id) => document.activeElement.id === id, id);
const fitsTheScreen = async (ui) => assert.equal(await ui.page.evaluate(() => document.documentElement.scrollWidth), ui.page.viewportSize().width);

async function showsTheServersVerdictOnAUrl(ui) {
  const dead = urlHealth("https://shop.example.com", { condition: "failing", reason: "no answer", since: 89_000 });
  const entry = { Setting: { ca: "own" }, Sites: [{ Service: "shop_web", Places: ["shop.example.com"] }] };
  await ui.open("stacks/shop", { [SERVICES]: [service("shop_web", { url_health: [dead] })], "swarmer/entry": entry, "swarmer/stacks/shop": [] });
  for (const [path, heading] of [["stacks/shop", /^shop:/], ["proxy", /^The proxy/], ["services/shop_web", /^shop_web/]]) {
    await go(ui, path);
    await ui.page.getByRole("heading", { name: heading, level: 1 }).waitFor();
    await ui.text("failing for 89 s: no answer");
  }
  ui.responses[SERVICES] = 500;
  await ui.poll();
  await ui.heading("The state of shop_web is unknown");
}

async function namesWhatIsPausedOrUnused(ui) {
  const paused = service("shop_report", { health: "stopped", paused: true, schedule: "0 3 * * *" });
  const volumes = [{ name: "shop_old", stack: "shop", services: [], home: "s1", newest: null }];
  await ui.open("stacks/shop", { ...WITH_JOB, [SERVICES]: [paused], "swarmer/stacks/shop": [], "swarmer/volumes/": volumes });
  await ui.page.getByRole("cell", { name: "report paused" }).waitFor();
  await ui.page.getByRole("cell", { name: "old not in use" }).waitFor();
  await go(ui, "services/shop_report");
  await ui.heading("shop_report is paused");
  ui.responses["health/node/s1"] = [{ CheckID: "_node_maintenance", Name: "Maintenance", Status: "critical", Output: "", Notes: "a new disk" }];
  await go(ui, "nodes/s1");
  await ui.text("a new disk");
}

async function listsAnOutageWhileItLasts(ui) {
  const event = (index, what, more) => ({ index, what, time: Date.now() - 7_200_000, kind: "node", subject: "s1", by: "the leader", ...more });
  await ui.open("events", { "swarmer/events": [event(3, "lasting", { ongoing: true }), event(2, "recent", { ended: Date.now() }), event(1, "old")] });
  await ui.page.getByRole("link", { name: /old$/ }).waitFor();
  await ui.page.getByLabel("Period").selectOption("Last hour");
  await ui.page.getByRole("link", { name: /old$/ }).waitFor({ state: "detached" });
  assert.equal(await ui.page.locator(".list a").count(), 2);
}

async function aSecondSaveOverwritesNothing(ui) {
  const theirs = "x".repeat(400);
  const key = await openKey(ui, "old");
  await editor(ui).fill("mine");
  key.set(theirs);
  await button(ui, "Save").press("Enter");
  await focused(ui, "conflict");
  await ui.page.keyboard.press("Enter");
  assert.ok(await button(ui, "Save").isDisabled());
  await fitsTheScreen(ui);
  // The second click of a double click lands on whatever the first one has put there.
  await button(ui, "Replace it with my version…").click();
  await button(ui, "Replace it").dispatchEvent("click", { detail: 2 });
  await button(ui, "Cancel").click();
  assert.equal(key.value.toString(), theirs);
  await button(ui, "Delete…").click();
  const [removal] = await Promise.all([ui.page.waitForRequest((request) => request.method() === "DELETE"), button(ui, "Delete the key").click()]);
  assert.match(removal.url(), /cas=2$/);
}

async function aSlowSaveClaimsOnlyWhatItSaved(ui) {
  const key = await openKey(ui, "old");
  const slow = Promise.withResolvers();
  key.afterWrite = () => slow.promise;
  await editor(ui).fill("first");
  await button(ui, "Save").click();
  await editor(ui).fill("second");
  assert.ok(await button(ui, "Save").isDisabled());
  slow.resolve();
  await ui.text("Saved, except for what you have typed since");
  await save(ui);
  assert.equal(key.value.toString(), "second");
}

async function onlyTheUserChangesLineEndings(ui) {
  const [undo, paste] = [["Control+a", "Delete", "Control+z", "Control+End", "y"], ["Control+End", "Control+v"]];
  for (const [before, keys, after] of [
    ["\uFEFF[a]\r\nx=1\r\n", undo, "\uFEFF[a]\r\nx=1\r\ny"],
    ["a\r\nb\nc\r\n", undo, "a\r\nb\nc\r\ny"],
    ["a\r\n", paste, "a\r\npasted\r\n"],
  ]) {
    const key = await openKey(ui, before);
    await ui.page.evaluate(() => navigator.clipboard.writeText("pasted\n"));
    for (const press of keys) await editor(ui).press(press);
    await save(ui);
    assert.equal(key.value.toString(), after);
  }
  const key = await openKey(ui, "a\r\nb\n");
  await ui.page.getByLabel("Line endings").selectOption("CRLF");
  await save(ui);
  assert.equal(key.value.toString(), "a\r\nb\r\n");
}

async function typingAfterCreateGoesToTheEditor(ui) {
  await ui.open("keys", { "kv/": ["app"] });
  const name = ui.page.getByLabel("Name of a new key");
  await name.fill("..");
  await name.press("Enter");
  await ui.text("A browser cannot address a key named ..");
  await name.fill("new");
  await button(ui, "Create").click();
  await focused(ui, "value");
  await ui.page.keyboard.type("d");
  assert.equal(await editor(ui).inputValue(), "d");
}

async function offersNoCancelThatCannotCancel(ui) {
  const slow = Promise.withResolvers();
  await ui.open("services", { [`${SERVICES}cron`]: ({ method }) => (method === "DELETE" ? slow.promise : 404) });
  await ui.page.getByRole("link", { name: "cron", exact: true }).click();
  await button(ui, "Remove…").click();
  await button(ui, "Remove cron").click();
  await ui.text("This can no longer be cancelled.");
  assert.ok(await button(ui, "Cancel").isDisabled());
  for (let presses = 0; presses < 2; presses++) await ui.page.keyboard.press("Escape");
  await ui.page.goBack();
  slow.resolve(500);
  await dialog(ui).getByText("error 500").waitFor();
  await button(ui, "Cancel").click();
  await dialog(ui).waitFor({ state: "detached" });
}

async function aRollbackShowsItsPlan(ui) {
  const changes = [{ key: ["environment", "A".repeat(53)], from: "the old value", to: "the new value" }];
  let services = [{ name: "shop_web", act: "update", changes, how: "" }, { name: "shop_db", act: "remove", changes: [], how: "" }];
  const stack = ({ method }) => (method === "GET" ? [deploy(2), deploy(1)] : { services, made: [], problems: [{ fails: false, what: "run `swarmer ps`" }] });
  await ui.open("stacks/shop", { "swarmer/stacks/shop": stack });
  const rollBack = ui.page.getByRole("region", { name: "Deploys" }).getByRole("button", { name: "Roll back to deploy 1" });
  await rollBack.click();
  await dialog(ui).getByRole("heading", { name: "db will be removed" }).waitFor();
  await dialog(ui).getByRole("button", { name: "swarmer ps", exact: true }).waitFor();
  const { width } = await dialog(ui).locator("dd").boundingBox();
  assert.ok(width > 120, `the values have ${width} px`);
  await button(ui, "Cancel").click();
  services = [{ name: "shop_web", act: "keep", changes: [], how: "" }];
  await rollBack.click();
  await ui.text("This rollback would change nothing.");
  assert.ok(await dialog(ui).getByRole("button", { name: "Roll back to deploy 1" }).isDisabled());
}

async function hasAControlForEachAdvisedFlag(ui) {
  const plan = ({ query }) => ({ services: [], made: [], problems: [{ fails: false, what: `prune ${query.has("prune")}, timeout ${query.get("timeout")}` }] });
  await ui.open("deploy", { "swarmer/stacks/shop": plan });
  await ui.page.getByLabel("Compose file", { exact: true }).fill("name: shop\nservices: {}");
  await ui.page.getByLabel("--prune").check();
  await ui.page.getByLabel("--timeout").fill("20m");
  await ui.text("prune true, timeout 20m");
  await ui.text("swarmer deploy --prune --timeout 20m compose.yml");
  await fitsTheScreen(ui);
}

async function findsAnImageAndItsUsers(ui) {
  const image = (tag, digest) => ({ repository: "app", tag, digest: `sha256:${digest}`, bytes: 1e6, pushed: 0 });
  await ui.open("images", { "swarmer/images/": [image("1", "4f2c9e1b"), image("2", "77aa")], [SERVICES]: [service("shop_web", { image: "registry:5000/app:1" })] });
  await ui.page.getByLabel("Search images").fill("nothing");
  await ui.text("No images match your search.");
  await ui.page.getByLabel("Search images").fill("4f2c ");
  await ui.page.getByRole("row", { name: /^app.* 1 .*shop_web/ }).waitFor();
  await ui.lacks(/No images match/);
}

async function forgetsTheClusterAfterARevocation(ui) {
  const findings = [{ severity: "fails", subject: "s2", problem: "is unreachable" }];
  await ui.open("", { "swarmer/status": cluster({ members: [member("s1")], findings }) });
  await ui.heading("1 problem");
  ui.responses["swarmer/status"] = 403;
  await ui.poll();
  await ui.text("Paste the token");
  assert.equal(await ui.page.title(), "Swarmer");
}

export const CHECKS = [
  showsTheServersVerdictOnAUrl, namesWhatIsPausedOrUnused, listsAnOutageWhileItLasts, aSecondSaveOverwritesNothing, aSlowSaveClaimsOnlyWhatItSaved, onlyTheUserChangesLineEndings,
  typingAfterCreateGoesToTheEditor, offersNoCancelThatCannotCancel, aRollbackShowsItsPlan, hasAControlForEachAdvisedFlag, findsAnImageAndItsUsers, forgetsTheClusterAfterARevocation,
];

export const checkTruth = (browser, url) => checkInteractions(browser, url, CHECKS, ["phone"]);
