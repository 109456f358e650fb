import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { EXIT } from "../../errors.ts";

function device(name: string, metadata = {}) {
  return { apiVersion: API_VERSION, kind: "Device", metadata: { name, ...metadata }, spec: { groups: ["edge"] } };
}

const devices = (count: number) => Array.from({ length: count }, (_, index) => device(`d${index}`));
const input = (text: string) => ({ readInput: () => Promise.resolve(new TextEncoder().encode(text)) });
const manifest = (items: readonly object[]) => input(JSON.stringify({ kind: "List", items }));

/** Applies through a store that logs each call as `METHOD NAME`, and its end as `end METHOD NAME`. */
async function applyLogged(fleet: MemoryFleet, items: readonly object[], refused: Record<string, string> = {}) {
  const log: string[] = [];
  const store = new Proxy(fleet.store, {
    get: (target, method: string) =>
      method === "id" ? target.id : Reflect.get(target, method) &&
        (async (kind: string, subject?: string | { name: string }, ...rest: unknown[]) => {
          const call = `${method} ${method === "list" ? kind : typeof subject === "object" ? subject.name : subject}`;
          log.push(call);
          if (refused[call]) throw new FleetError(`Cannot ${call}`, { code: refused[call] });
          const result = await Reflect.get(target, method).call(target, kind, subject, ...rest);
          log.push(`end ${call}`);
          return result;
        }),
  });
  const openFleet = () => Promise.resolve({ ...fleet.access, store, close: () => Promise.resolve() });
  return { ...await runLine(fleet, "apply -f x", { ...manifest(items), openFleet }), log };
}

Deno.test("apply writes many devices at once, canaries first and releases last, and prints in file order", async () => {
  const { apiVersion, kind, spec } = release({ name: "next" });
  const canary = device("last", { labels: { canary: "true" } });
  const items = [{ apiVersion, kind, metadata: { name: "next" }, spec }, ...devices(60), canary];
  const { code, log, out } = await applyLogged(await MemoryFleet.open(), items);
  assertEquals(code, EXIT.ok);
  assertEquals(out.match(/(?<=\/)\w+(?= created)/g), items.map(({ metadata }) => metadata.name));
  const writes = log.filter((call) => call.includes("create"));
  assertEquals(writes.slice(0, 4), ["create last", "end create last", "create d0", "create d1"]);
  assertEquals(writes.slice(-2), ["create next", "end create next"]);
});

Deno.test("apply lists the fleet only for a large file, and reads by name if it may not list", async () => {
  const fleet = await MemoryFleet.open();
  assertEquals((await applyLogged(fleet, devices(199))).log.includes("list Device"), false);
  assertEquals((await applyLogged(fleet, devices(200))).log.filter((call) => !call.startsWith("end")), [
    "list FleetDeployment",
    "list Device",
    "create d199",
  ]);
  const { code, out } = await applyLogged(fleet, devices(200), { "list Device": "E_STORE_AUTH" });
  assertEquals([code, out.match(/unchanged/g)?.length], [EXIT.ok, 200]);
});

Deno.test("apply writes nothing after an outdated document, however many it writes at once", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d30", []);
  const { code, err } = await applyLogged(fleet, devices(100).with(30, device("d30", { generation: 7 })));
  assertEquals([code, (await fleet.store.list("Device")).length], [EXIT.conflict, 31]);
  assertStringIncludes(err, "30 of 100 documents were applied before the error");
});

Deno.test("apply stops at a failed write, and reports exactly the writes that were under way", async () => {
  const fleet = await MemoryFleet.open();
  const { code, err, out } = await applyLogged(fleet, devices(100), { "create d30": "E_BUS_TIMEOUT" });
  const stored = (await fleet.store.list("Device")).map(({ metadata }) => metadata.name);
  assertEquals([code, out.match(/d\d+/g)?.sort()], [5, stored]);
  assert(stored.length < 35, out);
  assertStringIncludes(err, `${stored.length} of 100 documents were applied before the error`);
});

/** Applies 100 devices. The reply to the 31st write waits for `delay`, which must interrupt the command. */
async function applyInterrupted(fleet: MemoryFleet, delay: (interrupt: () => void) => Promise<unknown>) {
  const [terminal, stop] = [new MemoryTerminal(), new AbortController()];
  const create = fleet.store.create.bind(fleet.store);
  fleet.store.create = async (kind, input) => {
    const written = await create(kind, input);
    if (input.name === "d30") await delay(() => stop.abort(new Error("stopped")));
    return written;
  };
  const changes = { ...manifest(devices(100)), signal: stop.signal, terminal };
  await assertRejects(() => runLine(fleet, "apply -f x", changes), Error, "stopped");
  return terminal;
}

Deno.test("apply starts no write after an interrupt, and prints all that it has stored", async () => {
  const fleet = await MemoryFleet.open();
  const { stderr: err, stdout: out } = await applyInterrupted(fleet, (interrupt) => Promise.resolve(interrupt()));
  const stored = (await fleet.store.list("Device")).map(({ metadata }) => metadata.name);
  assertEquals(out.match(/d\d+/g)?.sort(), stored);
  assert(stored.length <= 35, out);
  assertStringIncludes(err, `${stored.length} of 100 documents were applied before the interrupt`);
});

Deno.test("an interrupted apply gives up on a write that gets no answer, and says so", async () => {
  const reply = Promise.withResolvers<void>();
  const terminal = await applyInterrupted(await MemoryFleet.open(), (interrupt) => {
    const { sleep } = systemClock;
    Object.assign(systemClock, { sleep: () => Promise.resolve() });
    interrupt();
    Object.assign(systemClock, { sleep });
    return reply.promise;
  });
  assertStringIncludes(terminal.stderr, "some writes got no answer");
  // A real program would have exited by now.
  reply.resolve();
  await waitUntil("the abandoned batch to end", () => terminal.stderr.includes("were applied"));
});

Deno.test("apply --dry-run warns of a secret that is not set for a deployment's targets", async () => {
  const fleet = await MemoryFleet.open();
  const { apiVersion, kind, spec } = deployment({ name: "shop" });
  const containers = spec.podmanV0.containers.map((one) => ({ ...one, secrets: [{ name: "db", env: "DB" }] }));
  const shop = { apiVersion, kind, metadata: { name: "shop" }, spec: { ...spec, podmanV0: { containers } } };
  const warnings = async (items: readonly object[], changes = {}) => {
    const openFleet = () => Promise.resolve({ ...fleet.access, ...changes, close: () => Promise.resolve() });
    const { code, err } = await runLine(fleet, "apply -f x --dry-run", { ...manifest(items), openFleet });
    assertEquals(code, EXIT.ok, err);
    return err;
  };
  assertEquals(
    await warnings([shop]),
    "fleetctl: warning: fleetdeployment/shop: secret db is not set for group edge; " +
      "unless it was made on the device, run 'fleetctl secret set db --group edge'\n",
  );
  const list: FleetAccess["secrets"]["list"] = () => Promise.reject(new FleetError("Denied", { code: "E_STATE" }));
  assertEquals(await warnings([shop], { secrets: { list } }), "");
  await runLine(fleet, "secret set db --device d0", input("own"));
  assertStringIncludes(await warnings([shop, ...devices(3)]), "secret db is not set for 2 targets (d1, d2)");
  await runLine(fleet, "secret set db --group edge", input("shared"));
  assertEquals(await warnings([shop, ...devices(3)]), "");
});

Deno.test("the previews of apply and task run suggest a device's group for a misspelled one", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d0", ["edge"]);
  const { apiVersion, kind, spec } = deployment({ name: "shop", allowedGroups: ["edge", "egde", "harbour"] });
  const shop = manifest([{ apiVersion, kind, metadata: { name: "shop" }, spec }]);
  for (const line of ["apply -f x", "task run patch --group edge --group egde --group harbour"]) {
    const { err } = await runLine(fleet, `${line} --dry-run`, shop);
    assertEquals(err.match(/no device is in .*/g), ["no device is in group egde; did you mean edge?"], line);
  }
});
