/**
 * Runs a task on a fleet up to the release of its last device, with the operator's own watches and queue, on a real
 * server: prints how many ms the release took, how many MiB more than at idle were resident meanwhile, and the longest time
 * in ms for which the operator could do nothing else.
 *
 * usage: task_release_run.ts DEVICES
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { ORPHAN_SETTLE_MS } from "../../../contracts/core/limits.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { Informer, type RunnableInformer } from "../../../lib/informer.ts";
import { silentLogger } from "../../../lib/log.ts";
import type { FleetCache } from "../../../operator/cache/fleet_cache.ts";
import { deviceSpecGroups } from "../../../operator/cache/group_source.ts";
import { STATUS_WRITE_INTERVAL_MS } from "../../../operator/config.ts";
import { bindOnce } from "../../../operator/runtime/recent_reads.ts";
import { PACING, RECONCILE_CONCURRENCY, WorkQueue } from "../../../operator/runtime/work_queue.ts";
import { Tasks } from "../../../operator/tasks/tasks.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { forgetPeak, readMemory } from "../../measure/process_memory.ts";
import { removeFleet, storedFleet } from "./task_fleet.ts";

const WARM_UP_DEVICES = 1_000;
const PROBE_MS = 5;

const size = Number(Deno.args[0]);
if (!Number.isSafeInteger(size) || size < 1) throw new Error("usage: task_release_run.ts DEVICES");
const server = await startNatsServer();
const bus = await connectAdminBus({ servers: [server.url], name: "operator", auth: { kind: "none" } });
await bus.ensureBuckets(BUCKET_SPECS, size, 1);
const bucket = bindOnce(bus);
const store = new EmbeddedStore(await bucket(BUCKETS.resources));

/** Releases a run to a whole fleet. @returns ms from its plan to the last intent */
async function release(fleet: FleetCache, name: string): Promise<number> {
  const ending = new AbortController();
  const loops: (RunnableInformer | WorkQueue)[] = [];
  const options = { ...PACING, clock: systemClock, log: silentLogger };
  const tasks = new Tasks({
    fleet,
    store,
    bucket,
    groups: deviceSpecGroups,
    time: { nowMs: () => Date.now() },
    statusWriteIntervalMs: STATUS_WRITE_INTERVAL_MS,
    settleMs: ORPHAN_SETTLE_MS,
    ...options,
    inform: (source, handlers) => loops.push(new Informer(source, handlers, options)),
    queue: (_what, handle) => {
      const onError = (_key: string, error: unknown) => {
        throw error;
      };
      const queue = new WorkQueue({ ...PACING, concurrency: RECONCILE_CONCURRENCY, handle, onError });
      loops.push(queue);
      return queue;
    },
  });
  const running = loops.map((loop) => loop.run(ending.signal));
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
  await Promise.all(running);
  await tasks.close();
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
