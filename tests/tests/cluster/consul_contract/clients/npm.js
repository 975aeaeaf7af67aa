// What programs do with npm's consul. Arguments: host and port of the node that is asked.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const Consul = require("consul");

const [host, port] = process.argv.slice(1);
const consul = new Consul({ host, port });
const step = (name) => console.log("    " + name);

// A watch whose first error ends the program.
function watch(method, options) {
  const watching = consul.watch({ method, options });
  watching.on("error", (error) => { throw error; });
  return watching;
}

async function until(watching, fits) {
  for (;;) {
    const [seen] = await once(watching, "change");
    if (fits(seen)) return;
  }
}

async function main() {
  step("a watch sees a key appear and change");
  const key = watch(consul.kv.get, { key: "row24-npm/a b:ü" });
  for (const value of ["one", "zwei ü"]) {
    const seen = until(key, (entry) => entry?.Value === value);
    assert.equal(await consul.kv.set("row24-npm/a b:ü", value), true);
    await seen;
  }
  key.end();

  step("a lock has one holder");
  const [one, two] = await Promise.all(["one", "two"].map((name) =>
    consul.session.create({ name, ttl: "10s", lockdelay: "0s" })));
  const lock = (how) => consul.kv.set({ key: "row24-npm/lock", value: "", ...how });
  assert.equal(await lock({ acquire: one.ID }), true);
  assert.notEqual(await lock({ acquire: two.ID }), true);
  assert.equal((await consul.session.renew(one.ID))[0].Name, "one");
  assert.equal(await lock({ release: one.ID }), true);
  assert.equal(await lock({ acquire: two.ID }), true);
  await Promise.all([one, two].map(({ ID }) => consul.session.destroy(ID)));

  step("a watch of healthy instances follows a registration and its check");
  const service = { name: "row24-npm", id: "row24-npm/1:2", port: 24, check: { ttl: "10m" } };
  const check = "service:" + service.id;
  const healthy = watch(consul.health.service, { service: service.name, passing: true });
  const ports = (...expected) =>
    until(healthy, (rows) => rows.map((row) => row.Service.Port).join() === expected.join());
  await ports();
  let seen = ports(24);
  await consul.agent.service.register(service);
  await consul.agent.check.pass(check);
  await seen;
  seen = ports();
  await consul.agent.check.fail({ id: check, note: "no disk" });
  await seen;
  const [row] = await consul.health.checks(service.name);
  assert.equal(row.Output, "no disk");
  await consul.agent.service.deregister(service.id);
  healthy.end();

  step("errors have their status");
  const unknown = consul.agent.check.pass("none");
  await assert.rejects(unknown, (error) => error.statusCode === 404);
  assert.equal(await consul.kv.get("row24-npm/none"), undefined);
}

main().then(() => process.exit(), (error) => { console.error(error); process.exit(1); });
