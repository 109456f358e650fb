import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { CLOCK_STEP_KEY } from "../../../fleet/liveness/clock_step.ts";
import { AdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { REBUILD_EXCESS, spanLimit } from "../../../operator/cleanup/heartbeat_compactor.ts";
import { bytes } from "../../../testing/bytes.ts";
import { natsBroker, testOnNats } from "../../../testing/operator/brokers.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { TEST_BOUNDS } from "../../../testing/operator/start_operator.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { ageBucket } from "../../../testing/servers/nats/aged_bucket.ts";
import { startClusterServer, testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const NAME = BUCKETS.deviceHeartbeat;

/** Leaves the device `off` stale, a clock step after its last heartbeat, and no operator running. */
async function switchOff(fleet: InProcessFleet): Promise<void> {
  const stop = await fleet.operator({ bounds: TEST_BOUNDS });
  const device = new ScriptedDevice(fleet.bus, "off", {});
  await device.publishInfo();
  await device.heartbeat();
  await fleet.untilDevice("off", ({ liveness }) => liveness === "Stale");
  await stop();
  const bucket = await fleet.bus.bucket(NAME);
  for (const key of [CLOCK_STEP_KEY, "on"]) await bucket.put(key, bytes("{}"));
}

/** What every screen shows of the device: its heartbeat, and its times as read alone and in a listing. */
async function shown({ bus, store }: InProcessFleet) {
  const access = busFleet(bus, store, Date.now);
  const many = Array.from({ length: 1_000 }, () => "off");
  return {
    heartbeat: await access.heartbeat("off"),
    alone: (await access.heartbeatTimes(["off"])).found.get("off"),
    listed: (await access.heartbeatTimes(many)).found.get("off"),
    status: (await store.get("Device", "off"))?.status,
  };
}

async function assertShortens(fleet: InProcessFleet): Promise<void> {
  const before = await shown(fleet);
  assert(before.heartbeat.kind === "value" && before.listed?.steppedAtMs !== undefined);
  const stop = await fleet.operator({ bounds: TEST_BOUNDS });
  await waitUntil("a short bucket", async () => {
    const { entries, firstRevision, lastRevision } = await fleet.bus.space.extent(NAME);
    return entries === 3 && lastRevision - firstRevision < 10;
  }, 60_000);
  await stop();

  // This operator has never seen the originals.
  await fleet.operator({ bounds: TEST_BOUNDS });
  await waitUntil("the caches", () => fleet.operators.at(-1)?.state.current);
  const cache = fleet.operators.at(-1)?.state.fleet;
  assertEquals(cache?.device("off")?.documents[NAME]?.receivedAtMs, before.heartbeat.receivedAtMs);
  assertEquals(cache?.clockStep?.receivedAtMs, before.listed.steppedAtMs);
  assertEquals(await shown(fleet), before);

  fleet.device("off");
  await fleet.untilDevice("off", ({ liveness }) => liveness === "Online");
}

testOnNats("a device that is off keeps its last contact when the heartbeats are compacted", async (fleet) => {
  const { bus } = fleet;
  assert(bus instanceof AdminBus);
  await switchOff(fleet);
  const bucket = await bus.bucket(NAME);
  for (let sent = 0; sent <= spanLimit(0); sent += 5_000) {
    for (let index = 0; index < 5_000; index++) bus.core.connection.publish(keySubject(NAME, "on"), "{}");
    await bucket.put("on", bytes("{}"));
  }
  await assertShortens(fleet);
});

testWithCluster("an operator rebuilds a heartbeat bucket that has aged without compaction", async () => {
  await using fleet = await InProcessFleet.open(natsBroker(await startClusterServer(), { requestTimeoutMs: 30_000 }));
  assert(fleet.bus instanceof AdminBus);
  await switchOff(fleet);
  await ageBucket(fleet.bus, NAME, { after: spanLimit(0) + REBUILD_EXCESS, lastKey: "on" });
  await assertShortens(fleet);
  assert(fleet.lines.some((line) => line.includes("heartbeat bucket rebuilt")));
});
