// Opens socket.io sessions from Chromium through the proxy to two replicas, and prints which replica served each one.
// It runs in a network namespace of its own. Usage: socket_io.mjs TARGET_DIRECTORY SWARMER SCRATCH_DIRECTORY
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const [, , target, swarmer, scratch] = process.argv;
const { chromium } = createRequire(`${target}/playwright/`)("playwright-core");
const { Server } = createRequire(`${target}/socket.io/`)("socket.io");
const SESSIONS = 4;
const HOSTS = ["sticky.test", "plain.test"];

async function startReplica(name) {
  const http = createServer((_, response) => {
    response.setHeader("Content-Type", "text/html");
    response.end('<link rel="icon" href="data:,"><script src="/socket.io/socket.io.js"></script>');
  });
  new Server(http).on("connection", (socket) => socket.on("name", (reply) => reply(name)));
  await once(http.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${http.address().port}`;
}

// Configures the proxy as its agent would.
async function startProxy(replicas) {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout key -out chain";
  execFileSync("openssl", request.split(" "), { cwd: scratch, stdio: "ignore" });
  const keys = { chain: readFileSync(`${scratch}/chain`, "utf8"), key: readFileSync(`${scratch}/key`, "utf8") };
  spawn(swarmer, ["proxy", "serve", "--socket", `${scratch}/socket`], { stdio: ["ignore", "ignore", "inherit"] });
  let agent;
  do {
    await sleep(50);
    agent = connect(`${scratch}/socket`);
  } while (!(await once(agent, "connect").catch(() => false)));
  const site = (host) => ({ id: host, name: host, places: [{ host, path: "" }], sticky: host === HOSTS[0], compress: true });
  for (const message of [
    ...HOSTS.map((host) => ({ certificate: [host, keys] })),
    { instances: Object.fromEntries(HOSTS.map((host) => [host, replicas])) },
    { sites: HOSTS.map(site) },
    { serve: { web: true, trusted: [] } },
  ]) {
    agent.write(`${JSON.stringify(message)}\n`);
  }
  for await (const line of createInterface({ input: agent })) {
    if (JSON.parse(line).open.includes(443)) return;
  }
}

// Runs in the page. A session begins with long polling, and then upgrades to a WebSocket.
function session() {
  return new Promise((resolve) => {
    const socket = globalThis.io({ reconnection: false });
    socket.on("connect_error", () => resolve(null));
    socket.on("disconnect", () => resolve(null));
    socket.io.engine.on("upgrade", () => socket.emit("name", resolve));
  });
}

setTimeout(() => {
  console.error("the sessions did not end within two minutes");
  process.exit(1);
}, 120_000);
await startProxy([await startReplica("a"), await startReplica("b")]);
const args = ["--no-sandbox", "--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1"];
const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args });
const page = await browser.newPage({ ignoreHTTPSErrors: true });
const replicas = {};
for (const host of HOSTS) {
  replicas[host] = [];
  for (let count = 0; count < SESSIONS; count++) {
    await page.context().clearCookies();
    await page.goto(`https://${host}/`);
    replicas[host].push(await page.evaluate(session));
  }
}
console.log(JSON.stringify(replicas));
await browser.close();
process.exit(0);
