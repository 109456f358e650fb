/**
 * Measures what heartbeats cost each server of a cluster, with their bucket in memory and on disk. Two clusters get the
 * same heartbeats at the same time, so other load on the machine affects both alike.
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS, type BucketSpec } from "../../contracts/buckets.ts";
import { API_PREFIX } from "../../contracts/subjects.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import { bucketStreamConfig } from "../../lib/bus/admin/admin_bus.ts";
import { systemClock } from "../../lib/deadline.ts";
import { runProgram } from "../../testing/run_program.ts";
import { startGeneratedCluster } from "../../testing/fleetctl/generated_cluster.ts";
import { eventually } from "../../testing/servers/nats/nats_cluster.ts";
import { cpuS, MIB, nowS, sum } from "./meters.ts";
import type { FleetRun } from "./processes.ts";
import type { Readings } from "./report.ts";

/** About the size of an agent's heartbeat with all its vitals. */
const HEARTBEAT = new Uint8Array(500).fill(32);
const IN_FLIGHT_MAX = 64;

export async function measureClusterHeartbeats(run: FleetRun): Promise<Readings> {
  const [memory, file] = await Promise.all([measureStorage(run, "memory"), measureStorage(run, "file")]);
  return { ...memory, ...file };
}

async function measureStorage(run: FleetRun, storage: BucketSpec["storage"]): Promise<Readings> {
  const { directory, heartbeatS, report, restS, size } = run;
  await using cluster = await startGeneratedCluster(`${directory}/${storage}-${size}`, size);
  const { admin, servers } = cluster;
  for (const spec of BUCKET_SPECS.filter(({ name }) => name === BUCKETS.deviceHeartbeat)) {
    const config = { ...bucketStreamConfig(spec, size, servers.length), storage };
    const subject = `${API_PREFIX}.STREAM.CREATE.${config.name}`;
    await eventually("the bucket", () => admin.core.apiCall(subject, config, "create the bucket"));
  }
  const bucket = await eventually("a leader", () => admin.bucket(BUCKETS.deviceHeartbeat));
  const send = (index: number) => eventually("a heartbeat", () => bucket.put(`device-${index % size}`, HEARTBEAT));
  await forEachConcurrently(Array(size).keys(), IN_FLIGHT_MAX, async (index) => void await send(index));

  report(`sending heartbeats to ${storage} for ${restS} s`);
  const perServer = (meter: (pid: number) => number) => sum(servers.map(({ pid }) => meter(pid))) / servers.length;
  const start = { atS: nowS(), cpuS: perServer(cpuS), bytes: perServer(writtenBytes) };
  const count = Math.ceil(size * restS / heartbeatS);
  await forEachConcurrently(Array(count).keys(), IN_FLIGHT_MAX, async (index) => {
    const dueS = start.atS + index * heartbeatS / size;
    await systemClock.sleep(Math.max(0, dueS - nowS()) * 1_000);
    await send(index);
  });
  const usedKib = Number.parseInt(await runProgram("du", ["-sk", `${cluster.dir}/data`]));
  return {
    [`${storage}: heartbeats`]: count,
    [`${storage}: elapsed, s`]: nowS() - start.atS,
    [`${storage}: CPU per server, s`]: perServer(cpuS) - start.cpuS,
    [`${storage}: written per server, MiB`]: (perServer(writtenBytes) - start.bytes) / MIB,
    [`${storage}: disk used per server, MiB`]: usedKib / 1_024 / servers.length,
  };
}

/** The bytes that a process has sent towards the disk since it started. */
function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/io`))?.[1]);
}
