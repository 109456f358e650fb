/** What it costs to read some of a fleet's devices from a real server. */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { readHeartbeatTimes } from "../../../fleet/access/read_buckets.ts";
import { readDeploymentStatuses } from "../../../fleet/access/read_statuses.ts";
import { forEachConcurrently } from "../../../lib/async.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { bytes } from "../../../testing/bytes.ts";
import { ago } from "../../../testing/fleetctl/memory_fleet.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";

/** Counts a connection's requests, and its round trips: requests that are on their way together make one. */
function countRequests(core: BusCore) {
  const counts = { requests: 0, roundTrips: 0 };
  const request = core.request.bind(core);
  core.request = async (sent) => {
    counts.requests++;
    const trip = counts.roundTrips + 1;
    const answer = await request(sent);
    counts.roundTrips = Math.max(counts.roundTrips, trip);
    return answer;
  };
  return counts;
}

Deno.test("hundreds of a fleet's devices are read in a few round trips, also with a read-only login", async () => {
  await using plane = await startControlPlane();
  const operator = await plane.connect("operator");
  await operator.ensureBuckets(BUCKET_SPECS, 3_000, 1);
  const statuses = await operator.bucket(BUCKETS.deploymentStatus);
  const heartbeats = await operator.bucket(BUCKETS.deviceHeartbeat);
  const ids = Array.from({ length: 3_000 }, (_, index) => `till-${index}`);
  const deploymentId = crypto.randomUUID();
  const report = { schema: 1, deploymentId, name: "till", phase: "ready", since: ago(0), updatedAt: ago(0) };
  await forEachConcurrently(ids, 256, async (deviceId) => {
    const status = JSON.stringify({ ...report, deviceId, containers: [] });
    await statuses.put(`${deviceId}.${deploymentId}`, bytes(status.padEnd(3_000)));
    await heartbeats.put(deviceId, bytes("{}".padEnd(400)));
  });
  await statuses.delete(`till-0.${deploymentId}`);
  await operator.core.request({ subject: keySubject(statuses.name, "till-1.no+key"), what: "write an odd key" });
  const wanted = ids.slice(0, 200);

  for (const role of ["admin", "dashboard"] as const) {
    const bus = await plane.connect(role);
    const counts = countRequests(bus.core);
    assertEquals([...(await readDeploymentStatuses(bus, bus.space, wanted)).found.keys()], wanted.slice(1));
    assertEquals(new Set((await readHeartbeatTimes(bus, wanted, bus.space)).found.keys()), new Set(wanted));
    // Each document takes one request. A listing of a whole bucket would take fewer, and a consumer more.
    assertEquals(Math.floor(counts.requests / wanted.length), 2);
    assert(counts.roundTrips <= 10, `${role} took ${counts.roundTrips} round trips`);
  }
});
