import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
} from "../../testing/fleetctl/memory_fleet.ts";
import { DASHBOARD_POLL_MS, LiveFleet } from "./live_fleet.ts";
import { Visit } from "./visit.ts";

const COUNTED = ["bucketUsage", "controlPlane", "deployments", "heartbeatTimes", "imageGroups", "taskHistory"] as const;

/** Opens a dashboard on one device and a failing deployment, and counts its reads. */
async function openDashboard() {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus());
  await fleet.deployment("web", {}, { targets: 1, ready: 0, pending: 0, failed: 1, observedGeneration: 1 });
  const [till, web] = [await fleet.store.get("Device", "till"), await fleet.store.get("FleetDeployment", "web")];
  assert(till !== null && web !== null);
  const clock = new FakeClock();
  const startMs = clock.monotonicMs();
  const reads: Record<string, number> = {};
  const access: FleetAccess = {
    ...fleet.access,
    nowMs: () => FLEET_NOW_MS + clock.monotonicMs() - startMs,
    withoutKeptListings: () => access,
  };
  for (const name of COUNTED) {
    const counted = (...args: unknown[]) => {
      reads[name] = (reads[name] ?? 0) + 1;
      return Reflect.apply(fleet.access[name], undefined, args);
    };
    Object.assign(access, { [name]: counted });
  }
  const live = Object.defineProperties(new LiveFleet(access, silentLogger, clock), {
    isLoaded: { value: true },
    oldSinceMs: { value: undefined },
  });
  live.view.putDevice("till", till);
  live.view.deployments.set("web", web);
  const visit = () => new Visit(live, new URL("http://localhost/"), false);
  const poll = async (times: number, page: (visit: Visit) => Promise<unknown>) => {
    for (let done = 0; done < times; done++) {
      await page(visit());
      await clock.advance(DASHBOARD_POLL_MS);
    }
  };
  return { clock, fleet, live, poll, reads, till, visit, web };
}

Deno.test("an open page of a small, quiet fleet repeats each read only a few times a minute", async () => {
  const { poll, reads, web } = await openDashboard();
  await poll(20, (visit) => Promise.all([visit.report(), visit.endedRuns(), visit.loadTargets(web)]));
  assertEquals(reads, {
    bucketUsage: 2,
    controlPlane: 5,
    deployments: 5,
    heartbeatTimes: 2,
    imageGroups: 1,
    taskHistory: 4,
  });
});

Deno.test("a deployment's reports are read again at once when its status changes", async () => {
  const { poll, reads, web } = await openDashboard();
  await poll(2, (visit) => visit.loadTargets(web));
  assertEquals(reads, { deployments: 1 });
  await poll(1, (visit) => visit.loadTargets({ ...web, metadata: { ...web.metadata, resourceVersion: "999" } }));
  assertEquals(reads, { deployments: 2 });
});

Deno.test("the history is read again at once after an edit, but not for a rollout's progress", async () => {
  const { live, poll, reads, web } = await openDashboard();
  const history = (visit: Visit) => visit.endedRuns();
  await poll(4, history);
  live.view.deployments.set("web", { ...web, status: { ...web.status, targets: 1, ready: 1, pending: 0, failed: 0 } });
  await poll(1, history);
  assertEquals(reads, { taskHistory: 3 });
  live.view.deployments.set("web", { ...web, metadata: { ...web.metadata, generation: 2 } });
  await poll(1, history);
  assertEquals(reads, { taskHistory: 4 });
});

Deno.test("the history is read again at once when an edited secret begins to roll out", async () => {
  const { live, poll, reads, web } = await openDashboard();
  await poll(4, (visit) => visit.endedRuns());
  const valueChange = { type: "secret", name: "db" } as const;
  live.view.deployments.set("web", {
    ...web,
    status: { targets: 1, ready: 0, pending: 0, failed: 1, ...web.status, valueChange },
  });
  await poll(1, (visit) => visit.endedRuns());
  assertEquals(reads, { taskHistory: 4 });
});

Deno.test("a list's reused heartbeats do not make a device look silent", async () => {
  const { clock, fleet, reads, till, visit } = await openDashboard();
  const livenessOf = async (device: typeof till) => (await visit().deviceRows([device]))[0]?.status?.liveness;
  const heardAgo = (ms: number) => fleet.reportAt(BUCKETS.deviceHeartbeat, "till", sampleHeartbeat("till"), ms);
  await heardAgo(89_000);
  assertEquals(await livenessOf(till), "Online");
  await clock.advance(14_000);
  assertEquals([await livenessOf(till), reads], ["Online", { heartbeatTimes: 1 }]);

  await heardAgo(0);
  const returned = { ...till, status: sampleDeviceStatus({ livenessSince: ago(0) }) };
  assertEquals([await livenessOf(returned), reads], ["Online", { heartbeatTimes: 2 }]);
});
