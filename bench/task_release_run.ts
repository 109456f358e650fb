/**
 * Runs a task on a fleet up to the release of its last device, with the operator's own watches and queue, on a real
 * server: prints how many ms the release took, how many MiB more than at idle were resident meanwhile, and the longest time
 * in ms for which the operator could do nothing else.
 *
 * usage: task_release_run.ts DEVICES
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../contracts/buckets.ts";
import {
  ORPHAN_SETTLE_MS,
  RECONCILE_CONCURRENCY,
  RECONCILE_RETRY_MAX_MS,
  RECONCILE_RETRY_MIN_MS,
  RECONCILE_SLICE_MS,
  STATUS_WRITE_INTERVAL_MS,
} from "../contracts/limits.ts";
import { connectAdminBus } from "../lib/bus/admin_bus.ts";
import { systemClock } from "../lib/deadline.ts";
import { silentLogger } from "../lib/log.ts";
import { deviceSpecGroups } from "../operator/devices/group_source.ts";
import type { FleetCache } from "../operator/devices/fleet_cache.ts";
import { BucketBinder } from "../operator/runtime/bucket_binder.ts";
import { WorkQueue } from "../operator/runtime/work_queue.ts";
import { EmbeddedStore } from "../fleet/stores/embedded.ts";
import { Tasks } from "../operator/tasks/tasks.ts";
import { runSpec } from "../tests/fakes/task_samples.ts";
import { startNatsServer } from "../tests/nats/nats_server.ts";
import { forgetPeak, readMemory } from "./process_memory.ts";
import { removeFleet, storedFleet } from "./task_fleet.ts";

const WARM_UP_DEVICES = 1_000;
const PROBE_MS = 5;
const RETRY = { minMs: RECONCILE_RETRY_MIN_MS, maxMs: RECONCILE_RETRY_MAX_MS };

const size = Number(Deno.args[0]);
if (!Number.isSafeInteger(size) || size < 1) throw new Error("usage: task_release_run.ts DEVICES");
const server = await startNatsServer();
const bus = await connectAdminBus({ servers: [server.url], name: "operator", auth: { kind: "none" } });
await bus.ensureBuckets(BUCKET_SPECS, size, 1);
const binder = new BucketBinder(bus);
const bucket = (name: BucketName) => binder.bucket(name);
const store = new EmbeddedStore(await bucket(BUCKETS.resources));

/** Releases a run to a whole fleet. @returns ms from its plan to the last intent */
async function release(fleet: FleetCache, name: string): Promise<number> {
  const ending = new AbortController();
  const tasks = new Tasks({
    fleet,
    store,
    bucket,
    groups: deviceSpecGroups,
    time: { nowMs: () => Date.now() },
    statusWriteIntervalMs: STATUS_WRITE_INTERVAL_MS,
    settleMs: ORPHAN_SETTLE_MS,
    retry: RETRY,
    clock: systemClock,
    log: silentLogger,
    queue: (_what, handle) =>
      new WorkQueue({
        handle,
        onError: (_key, error) => {
          throw error;
        },
        concurrency: RECONCILE_CONCURRENCY,
        retry: RETRY,
        sliceMs: RECONCILE_SLICE_MS,
      }),
  });
  const watching = tasks.informers.map((informer) => informer.run(ending.signal));
  const running = tasks.run(ending.signal);
  const created = await store.create("TaskRun", { name, labels: {}, spec: runSpec() });
  if (!created.ok) throw new Error(`Cannot make run ${name}`);
  let startMs = NaN;
  for await (const event of store.watch("TaskRun", ending.signal)) {
    if (event.kind !== "put" || event.resource.metadata.name !== name) continue;
    const { status } = event.resource;
    if (status?.phase === "Failed") throw new Error(`Cannot measure: ${status.reason}`);
    if (status?.phase === "Running" && Number.isNaN(startMs)) startMs = performance.now();
    if (status?.released === fleet.size) break;
  }
  const tookMs = performance.now() - startMs;
  ending.abort();
  await Promise.all([running, ...watching]);
  return tookMs;
}

const few = await storedFleet(store, { size: WARM_UP_DEVICES });
await release(few, "warm-up");
await removeFleet(store, few);
const fleet = await storedFleet(store, { size });
forgetPeak();
const { residentMib } = readMemory();
let longestMs = 0;
let probedMs = performance.now();
const probe = setInterval(() => {
  const nowMs = performance.now();
  longestMs = Math.max(longestMs, nowMs - probedMs - PROBE_MS);
  probedMs = nowMs;
}, PROBE_MS);
const releaseMs = await release(fleet, "measured");
clearInterval(probe);
const growthMib = readMemory().peakMib - residentMib;
const line = [releaseMs, growthMib, longestMs].map((figure) => figure.toFixed(1)).join(" ");
Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
await bus.close();
await server.stop();
