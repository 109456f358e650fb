import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { countingFleet } from "../../testing/fleetctl/counting_fleet.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";

Deno.test("a small share of a fleet is read device by device, and a large one in one listing", async () => {
  const stored = await MemoryFleet.open();
  const ids = Array.from({ length: 600 }, (_, index) => `till-${index}`);
  const deploymentId = crypto.randomUUID();
  const containers = Array.from(
    { length: 10 },
    (_, at) => ({ name: `c${at}`, state: "running", image: "a".repeat(99) }),
  );
  for (const deviceId of ids) {
    const head = { schema: 1, deviceId, deploymentId, name: "till", phase: "ready", since: ago(0), updatedAt: ago(0) };
    await stored.reportAt(BUCKETS.deploymentStatus, `${deviceId}.${deploymentId}`, { ...head, containers }, 0);
    await stored.report(BUCKETS.deviceHeartbeat, deviceId, sampleHeartbeat(deviceId), 0);
  }
  const { downloads, fleet } = await countingFleet(stored.bus, () => FLEET_NOW_MS);
  for (const read of [fleet.deploymentStatuses, fleet.heartbeatTimes]) {
    for (const [asked, downloaded] of [[20, 20], [300, 600]] as const) {
      const wanted = ids.slice(0, asked);
      const { found } = await read(wanted);
      assertEquals([wanted.every((id) => found.has(id)), downloads.splice(0).length], [true, downloaded]);
    }
  }
});
