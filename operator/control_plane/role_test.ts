import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { recordResume } from "../../fleet/access/resume_record.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { DEFAULT_BOUNDS, type OperatorConfig } from "../config.ts";
import { ignoreOutage } from "./alarms.ts";
import { detectRestores, stopOnRestore, takeRole } from "./role.ts";
import { SettingsClaim, UNANSWERED_CALLS_MIN } from "./shared_settings.ts";
import { EMBEDDED_STORE, kubernetesStore } from "../../fleet/ports/resource_store.ts";

const CONFIG = { bounds: DEFAULT_BOUNDS, fleetSize: 10, replicas: 1, groups: { source: "device-spec" } } as const;
const FROM_BUCKET = { groups: { source: "bucket" } } as const;

/** An operator whose polls the test makes. */
async function start(broker: MemoryBroker, changes: Partial<OperatorConfig> = {}, namespace?: string) {
  const bus = broker.connect();
  const claim = new SettingsClaim({ ...CONFIG, ...changes });
  const store = namespace === undefined ? EMBEDDED_STORE : kubernetesStore(namespace);
  let role = await takeRole(bus, bus, store, claim);
  return {
    reason: () => role.standby?.reason,
    async poll() {
      if (await role.isOutdated().catch(ignoreOutage)) role = await takeRole(bus, bus, store, claim);
    },
  };
}

async function poll(times: number, ...operators: Awaited<ReturnType<typeof start>>[]) {
  for (let done = 0; done < times; done++) for (const operator of operators) await operator.poll();
  return operators.map(({ reason }) => reason());
}

Deno.test("an operator with another group source stands by, also after the working one has stopped", async () => {
  const broker = new MemoryBroker();
  const [first, twin, other] = [await start(broker), await start(broker), await start(broker, FROM_BUCKET)];
  const reason = "its groups.source is bucket, but the fleet's is device-spec";
  assertEquals(await poll(2 * UNANSWERED_CALLS_MIN, first, twin, other), [undefined, undefined, reason]);
  assertEquals(await poll(2 * UNANSWERED_CALLS_MIN, other), [reason]);

  const restarted = await start(broker, FROM_BUCKET);
  assertEquals(await poll(UNANSWERED_CALLS_MIN - 1, restarted), [reason]);
  assertEquals(await poll(1, restarted, other), [undefined, undefined]);
  assertEquals(await poll(1, first), ["its groups.source is device-spec, but the fleet's is bucket"]);
});

for (
  const [name, changes] of [
    ["fleetSize", { fleetSize: 20 }],
    ["replicas", { replicas: 3 }],
    ["bounds.staleAfterMs", { bounds: { ...DEFAULT_BOUNDS, staleAfterMs: 5_000 } }],
  ] as const
) {
  Deno.test(`the operator that started last sets ${name}, and the other takes over when it stops`, async () => {
    const broker = new MemoryBroker();
    const [earlier, later] = [await start(broker), await start(broker, changes)];
    const [ofEarlier, ofLater] = await poll(2 * UNANSWERED_CALLS_MIN, earlier, later);
    assert(ofEarlier?.startsWith(`its ${name} is`), ofEarlier);
    assertEquals(ofLater, undefined);
    assertEquals(await poll(UNANSWERED_CALLS_MIN + 1, earlier), [undefined]);
  });
}

Deno.test("an operator that stands by resizes no bucket", async () => {
  const broker = new MemoryBroker();
  const working = await start(broker);
  await (await broker.connect().bucket(BUCKETS.resources)).put("device.d1", new Uint8Array(1));
  const size = async () => (await broker.connect().space.usage(BUCKETS.desiredState)).maxBytes;
  const before = await size();
  await start(broker, { ...FROM_BUCKET, fleetSize: 20 });
  assertEquals((await start(broker, { fleetSize: 20 }, "elsewhere")).reason(), "the fleet is in the embedded store");
  assertEquals([await size(), await poll(1, working)], [before, [undefined]]);
});

Deno.test("the settings in a restored backup do not resize the buckets of a running operator", async () => {
  const broker = new MemoryBroker();
  await start(broker);
  const resources = await broker.connect().bucket(BUCKETS.resources);
  const backup = await resources.get("operator.settings");
  assert(backup !== null);
  const grown = await start(broker, { fleetSize: 100_000 });
  const size = async () => (await broker.connect().space.usage(BUCKETS.desiredState)).maxBytes;
  const before = await size();
  await resources.put("operator.settings", backup.value);
  assertEquals([await poll(1, grown), await size()], [["its fleetSize is 100000, but the fleet's is 10"], before]);
  assertEquals(await poll(UNANSWERED_CALLS_MIN, grown), [undefined]);
});

Deno.test("an operator that has missed the hold of a resume starts over before it writes", async () => {
  const bus = new MemoryBroker().connect();
  let stops = 0;
  const admin = stopOnRestore(bus, await detectRestores(bus, bus), () => stops++);
  await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
  await admin.ensureBuckets(BUCKET_SPECS, 10, 1);
  await recordResume(await bus.bucket(BUCKETS.taskHistory));
  await assertRejects(() => admin.ensureBuckets(BUCKET_SPECS, 10, 1), Error, "Cannot write");
  assertEquals([stops, await (await detectRestores(bus, bus))()], [1, false]);
});
