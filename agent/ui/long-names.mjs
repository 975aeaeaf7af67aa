// The longest names that a cluster may have, to see whether the page has room for them: the story of the page uses it.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";

const HOST = "ip-10-20-135-201.eu-central-1.compute.internal";
const NAME = "platform_checkout-recommendations-worker";
const IMAGE = `registry.service.prod.warehouse:5000/platform/${NAME}:2026.12.21-4f2c9e1b`;
const KEY = `config/platform/checkout/${NAME}/limits.json`;

/** What a cluster with long names answers, by the beginning of the path. */
function longNames(status) {
  const [first, ...members] = status.members;
  const report = { ...first.report, disk_free: "7", disk_size: "100", clock_offset: "-1234", swarm: "manager, unreachable" };
  const worker = { ...first, name: `x${HOST}`, address: "fd12:3456:789a:1234:5678:9abc:def0:1234", role: "worker", voter: false, leader: false, report };
  const finding = { severity: "fails", subject: worker.name, problem: "is unreachable", since: 240_000, evidence: `${IMAGE} ${KEY}.`, cost: "It costs.", next: `\`swarmer members remove ${worker.name}\`` };
  const errors = [{ node: HOST, error: `No such image: ${IMAGE}` }];
  const swarm = { name: NAME, registered: null, image: `${IMAGE}@sha256:1`, replicas: 3, running: 1, available: 1, desired: 3, ended: 0, update: "the update is paused", errors, stack: `${NAME}-stack`, url_health: [{ url: `https://${NAME}.${HOST}`, condition: "failing", reason: errors[0].error, since: 240_000 }], nodes: [HOST], restarts: 4, health: "failing", reason: errors[0].error };
  const task = { id: "4f2c9e1b4f2c9e1b4f2c9e1b4", slot: 12, node: HOST, state: "running", current: true, created: status.time - 9e8, image: IMAGE, error: errors[0].error, cpu_percent: 1234.5, memory_bytes: 999e6, memory_limit_bytes: 16e9 };
  const deployed = { number: 128, time: status.time, by: `someone.with.a.long.name@${HOST}`, back_to: 127, state: "failed", error: `${IMAGE} is not there`, changes: [`${NAME}: image ${IMAGE} → ${IMAGE}`], result: "rolled_back", reason: `${IMAGE} is not there`, log: [IMAGE.repeat(3)], waiting: [IMAGE], rollback: `${NAME} was rolled back.`, rollback_deploy: 127 };
  const check = { CheckID: "a", Name: `Service '${NAME}' check`, Status: "critical", Output: `GET http://${HOST}:8080/health: 503`, ServiceName: NAME };
  const line = { time: "2026-12-20T03:00:00Z", node: HOST, level: "WARN", text: `${IMAGE} `.repeat(3) };
  const event = { index: 123_456, time: status.time, kind: "node", subject: HOST, what: `${NAME} was changed by a deploy`, seen: IMAGE, decided: KEY, by: HOST };
  const tasks = [{ service: NAME, image: IMAGE, state: "running", global: false }];
  const machines = ["waits", "empties", "done", "left_out"].map((is) => ({ id: is, name: `${is}.${HOST}`, role: "server", version: "0.10.0-rc.1", step: { is, why: is === "left_out" ? `it is the only one with ${KEY}` : undefined }, since: status.time, successor: is === "done" ? first.id : undefined }));
  const roll = { begun: status.time, state: { is: "running" }, machines, driver: { heard: Number.MAX_SAFE_INTEGER } };
  const change = { key: ["image"], from: IMAGE, to: IMAGE, line: 3 };
  const run = { id: "202612210300", due: status.time, request: "a", state: "timed_out", started: status.time - 9e8, ended: status.time, exit_code: 137, node: HOST, message: IMAGE };
  const job = { name: `${NAME}-cron`, cron: "0,15,30,45 3-23 * JAN-NOV MON-FRI", time_zone: "America/Argentina/Buenos_Aires", timeout: "90m", error: null, next_due: status.time + 9e8, next_due_local: "2026-12-21 03:00 -03", last_result: run, runs: [run, { ...run, id: "202612200300" }] };
  return {
    [`swarmer/jobs/${job.name}`]: job,
    "swarmer/jobs/": [job],
    "swarmer/jobs-log/": { text: line.text, is_cut: true, unread: [] },
    "swarmer/status": { ...status, stack: "warehouse-logistics", dc: "eu-central-1", members: [{ ...first, name: HOST, report }, ...members, worker, { ...worker, name: `y${HOST}`, status: "lapsed", condition: "unreachable", since: 240_000 }], findings: [finding] },
    "swarmer/services": [{ name: NAME, health: "failing", instances: Array(30).fill([HOST, "critical"]) }, { name: "web", health: "healthy", instances: [[HOST, "passing"]] }],
    "swarmer/swarm/services/": [swarm, { ...swarm, name: `${NAME}-2`, running: 3, errors: [] }, { ...swarm, name: "job", stack: null, health: "completed" }, { ...swarm, name: job.name, health: "scheduled", schedule: job.cron }],
    "swarmer/swarm/tasks/": [task, { ...task, id: "b", current: false }],
    [`swarmer/swarm/services/${NAME}`]: { compose: "services:" },
    "swarmer/images/": [null, "2026.12.21-4f2c9e1b"].map((tag) => ({ repository: `platform/${NAME}`, tag, digest: "sha256:4f2c9e1b4f2c9e1b4f2c9e1b4f2c9e1b", bytes: 61e6, pushed: status.time / 1000 - 9e5 })),
    "swarmer/stacks/": { [swarm.stack]: { services: 12, newest: deployed } },
    [`swarmer/stacks/${NAME}`]: [{ ...deployed, commit: { id: "4f2c9e1b", message: line.text, author: HOST, is_modified: true } }, { ...deployed, number: 127 }],
    [`swarmer/stacks/${NAME}?dry_run`]: { services: [{ name: NAME, act: "update", changes: [change], how: `${NAME} is replaced`, line: 2 }], made: [KEY], problems: [{ fails: false, what: `${IMAGE} is on no node` }] },
    "swarmer/swarm/nodes/": { availability: "pause", state: "ready", engine: "27.5.1", memory: 16e9, tasks },
    "swarmer/agent-log/": { lines: [line] },
    "swarmer/graphs": { start: 0, step: 10, end: 20, graphs: [{ kind: "cpu", lines: [{ name: NAME, values: [1, null], summary: 1 }], omitted: 3 }], marks: [{ time: 5, what: `${NAME} crashed on ${HOST}` }], missing: [`${HOST} is unreachable`] },
    "swarmer/swarm/stack-log/": { lines: [{ ...line, service: NAME }] },
    "swarmer/swarm/log/": { lines: [line], unread: [`${HOST} is down: its part is missing`] },
    "swarmer/events": [event, { ...event, index: 123_455, cause: undefined }],
    "health/node/": [check, { ...check, CheckID: "b", Status: "passing" }],
    "health/service/": [{ Node: { Node: HOST, Address: worker.address }, Service: { ID: NAME, Address: "", Port: 30_001, Tags: ["a-long-tag-of-traefik.http.routers.checkout.rule=Host"] }, Checks: [check] }],
    "kv/?keys": [KEY, "a"],
    "swarmer/upgrade/roll": { Index: 1, Roll: roll },
  };
}

/** Every page, with names that are as long as they get. */
const PAGES = ["", "nodes", `nodes/${HOST}`, "services", `services/${NAME}`, "jobs", `services/${NAME}-cron`, "stacks", `stacks/${NAME}`, "volumes", "images", "keys", `keys/${encodeURIComponent(KEY)}`, "events", "run", "deploy", "upgrade"];

/** What is wider than its place, or beyond the window's edge. A plot is clipped, and follows its place a frame later. */
function cut() {
  const wide = (one) => one.scrollWidth > one.clientWidth + 1 && getComputedStyle(one).display !== "inline" && !one.matches("input, textarea, .unseen");
  const out = (one) => one.getBoundingClientRect().width > 0 && one.getBoundingClientRect().right > innerWidth + 1;
  const said = (one) => `${one.tagName}.${one.className} ${one.textContent.slice(0, 60)}`;
  return [...document.querySelectorAll("body, body *")].filter((one) => one.checkVisibility() && !one.closest(".plot") && (wide(one) || out(one))).map(said);
}

/** A browser on a machine whose texts and code have these fonts. */
async function withFonts(chromium, text, code) {
  const folder = mkdtempSync(`${tmpdir()}/fonts-`);
  const first = (font, test) => `<match><test name="family" ${test}><string>mono</string></test><edit name="family" mode="prepend_first" binding="strong"><string>${font}</string></edit></match>`;
  const fonts = first(code, 'qual="any" compare="contains"') + first(text, 'qual="all" compare="not_contains"');
  writeFileSync(`${folder}/fonts.conf`, `<fontconfig><dir>/usr/share/fonts</dir>${fonts}</fontconfig>`);
  const other = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"], env: { ...process.env, FONTCONFIG_FILE: `${folder}/fonts.conf` } });
  other.on("disconnected", () => rmSync(folder, { recursive: true }));
  return other;
}

/** Where a page has no room, in windows of several widths and with several fonts. */
export async function tooWide(chromium, url, folder) {
  const failed = [];
  const answers = longNames(await (await fetch(`${url}/v1/swarmer/status`)).json());
  const paths = Object.keys(answers).sort((one, other) => other.length - one.length);
  for (const [font, code] of [["DejaVu Sans", "DejaVu Sans Mono"], ["Inter", "JetBrains Mono"]]) {
    const other = await withFonts(chromium, font, code);
    const page = await other.newPage();
    await page.route("**/v1/**", async (route) => {
      const asked = decodeURIComponent(route.request().url().split("/v1/")[1]);
      const path = paths.find((path) => asked.startsWith(path));
      if (/[?&]index=/.test(asked)) return;
      await (path ? route.fulfill({ json: answers[path], headers: { "X-Consul-Index": "1" } }) : route.continue());
    });
    await page.goto(`${url}/ui/#key=none`);
    for (const at of [...PAGES, "search"]) {
      await page.goto(`${url}/ui/#/${at}`);
      if (at === "search") await page.keyboard.press("/");
      if (at === "deploy") {
        await page.getByLabel("Choose files").setInputFiles([{ name: `${NAME}.yml`, mimeType: "text/yaml", buffer: Buffer.from(`services:\n  web:\n    image: ${IMAGE}\n`) }]);
        await page.getByRole("heading", { name: "1 service to update" }).waitFor();
      }
      await page.waitForTimeout(300);
      for (const width of [320, 390, 900, 1280]) {
        await page.setViewportSize({ width, height: 780 });
        const found = await page.evaluate(cut);
        if (found.length) failed.push(`${width} px, ${font}, #/${at}:\n  ${found.slice(0, 6).join("\n  ")}`);
        if (folder) await page.screenshot({ path: `${folder}/${font.slice(0, 2)}-${width}-${at.split("/").length > 1 ? "one-" : ""}${at.split("/")[0] || "overview"}.png`, fullPage: true });
      }
    }
    await other.close();
  }
  return failed;
}
