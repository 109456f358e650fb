/**
 * Plans a run on a fleet, as the operator does, on a real server: prints how many ms the plan took, how many MiB more than
 * at idle were resident meanwhile, and how many ms a second operator takes to read it back.
 *
 * usage: task_plan_run.ts DEVICES
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { loadPlan } from "../../../fleet/tasks/plan.ts";
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import type { FleetCache } from "../../../operator/cache/fleet_cache.ts";
import { deviceSpecGroups } from "../../../operator/cache/group_source.ts";
import { bindOnce } from "../../../operator/runtime/recent_reads.ts";
import { planRun } from "../../../operator/tasks/planner.ts";
import { taskRun } from "../../../testing/samples/task_samples.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { forgetPeak, readMemory } from "../../measure/process_memory.ts";
import { removeFleet, storedFleet } from "./task_fleet.ts";

/** One device in so many is a canary, and one in so many cannot be upgraded. */
const CANARY_EVERY = 100;
const INCAPABLE_EVERY = 50;
const SPECIAL = { canaryEvery: CANARY_EVERY, incapableEvery: INCAPABLE_EVERY };
const WARM_UP_DEVICES = 1_000;

const size = Number(Deno.args[0]);
if (!Number.isSafeInteger(size) || size < 1) throw new Error("usage: task_plan_run.ts DEVICES");
const server = await startNatsServer();
const bus = await connectAdminBus({ servers: [server.url], name: "planner", auth: { kind: "none" } });
await bus.ensureBuckets(BUCKET_SPECS, size, 1);
const bucket = bindOnce(bus);
const store = new EmbeddedStore(await bucket(BUCKETS.resources));

async function plan(fleet: FleetCache): Promise<string> {
  const run = taskRun({ uid: crypto.randomUUID(), createdAtMs: Date.now() });
  const context = {
    fleet,
    store,
    groups: deviceSpecGroups,
    time: { nowMs: () => Date.now() },
    clock: systemClock,
    bucket,
    log: silentLogger,
  };
  const planned = await planRun(context, run);
  if (planned.kind !== "frozen") throw new Error(`Cannot measure: the run is ${planned.kind}`);
  const targets = fleet.size - Math.floor(fleet.size / INCAPABLE_EVERY);
  if (planned.plan.manifest.targets !== targets) throw new Error("Cannot measure: other targets than there are");
  return run.metadata.uid;
}

const few = await storedFleet(store, { size: WARM_UP_DEVICES, ...SPECIAL });
await plan(few);
await removeFleet(store, few);
const fleet = await storedFleet(store, { size, ...SPECIAL });
forgetPeak();
const { residentMib } = readMemory();
let startMs = performance.now();
const runId = await plan(fleet);
const planMs = performance.now() - startMs;
const growthMib = readMemory().peakMib - residentMib;
startMs = performance.now();
if (await loadPlan(await bucket(BUCKETS.taskPlan), runId) === null) throw new Error("Cannot measure: no plan");
const loadMs = performance.now() - startMs;
Deno.stdout.writeSync(new TextEncoder().encode(`${planMs.toFixed(1)} ${growthMib.toFixed(1)} ${loadMs.toFixed(1)}\n`));
await bus.close();
await server.stop();
