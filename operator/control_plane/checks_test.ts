import { assertEquals, assertRejects } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { ALARM_REPEAT_MS } from "../../fleet/ports/alarms.ts";
import { CALLOUT_HEARTBEAT_KEY, CALLOUT_HEARTBEAT_MS } from "../../fleet/logins/records.ts";
import { busError, storeError } from "../../lib/bus/bus_error.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import type { OperatorState } from "../metrics/monitor.ts";
import { backupCheck, calloutCheck, diskCheck, lossCheck, RefusedStatuses, replicaCheck } from "./checks.ts";

/**
 * @param lagAt The lag of one replica at each check; 0 is current
 * @param stepMs How far the wall clock steps after each check
 */
async function secondsUntilBehind(lagAt: (check: number) => number, stepMs = 0): Promise<number | undefined> {
  const clock = new FakeClock();
  const check = replicaCheck({
    replicas: async (bucket) => {
      const lag = bucket === BUCKETS.desiredState ? lagAt(clock.monotonicMs() / ALARM_REPEAT_MS) : 0;
      return [{ name: "n1", isOffline: false, isCurrent: lag === 0, lag }];
    },
  }, clock);
  for (; clock.monotonicMs() < 300_000; await clock.advance(ALARM_REPEAT_MS)) {
    if (await check() !== undefined) return clock.monotonicMs() / 1_000;
    clock.setNowMs(clock.nowMs() + stepMs);
  }
  return undefined;
}

Deno.test("a replica is behind if its lag does not shrink or stays large, but not if its bucket is busy", async () => {
  assertEquals(await secondsUntilBehind(() => 3), 60);
  for (const stepMs of [-3_600_000, 3_600_000]) assertEquals(await secondsUntilBehind(() => 3, stepMs), 60);
  assertEquals(await secondsUntilBehind((check) => 1 + check), 60);
  assertEquals(await secondsUntilBehind((check) => 5_000 - check % 2), 60);
  assertEquals(await secondsUntilBehind((check) => 1 + check % 4), undefined);
  assertEquals(await secondsUntilBehind((check) => check % 10 === 0 ? 0 : 3), undefined);
});

Deno.test("a server is reported as offline, although another of its replicas only looks behind", async () => {
  const clock = new FakeClock();
  const check = replicaCheck({
    replicas: async (bucket) => [{ name: "n1", isOffline: bucket === BUCKETS.desiredState, isCurrent: false, lag: 3 }],
  }, clock);
  await check();
  await clock.advance(60_000);
  assertEquals((await check())?.servers.map(({ isOffline, name }) => [name, isOffline]), [["n1", true]]);
});

Deno.test("the disk alarm needs three unanswered writes, and ignores a full bucket", async () => {
  const clock = new FakeClock();
  let failure: Error | undefined = storeError("task-history", "maximum bytes exceeded");
  const bucket: Pick<KvBucket, "get" | "put"> = {
    put: () => failure ? Promise.reject(failure) : Promise.resolve(1),
    get: () => Promise.resolve(null),
  };
  const check = diskCheck({ bucket: async () => bucket as KvBucket }, clock);
  const next = () => clock.advance(60_000).then(check);
  assertEquals(await next(), undefined);
  failure = busError("E_BUS_UNKNOWN_OUTCOME", "no answer");
  for (let tries = 0; tries < 2; tries++) await assertRejects(next, Error, "no answer");
  assertEquals((await next())?.problem.includes("confirms no writes"), true);
  failure = undefined;
  assertEquals(await next(), undefined);
});

Deno.test("a server that answers nothing raises no alarm about its disk", async () => {
  const clock = new FakeClock();
  const silence = () => Promise.reject(busError("E_BUS_UNKNOWN_OUTCOME", "no answer"));
  const bucket: Pick<KvBucket, "get" | "put"> = { put: silence, get: silence };
  const check = diskCheck({ bucket: async () => bucket as KvBucket }, clock);
  for (let tries = 0; tries < 5; tries++) await assertRejects(() => clock.advance(60_000).then(check));
});

Deno.test("after NATS is lost, a deployment counts as lost until it is itself reapplied", async () => {
  const { store } = await MemoryFleet.open();
  const deployments = new DeploymentCache();
  const state = { current: true, deployments, fleet: new FleetCache() } as OperatorState;
  const check = lossCheck(store, () => state);
  const lost = async () => (await check(), (await check())?.deployments.names);
  const report = (name: string) =>
    deployments.putReport("d1", name, { name, revision: 1, receivedAtMs: 0, phase: "ready" });
  for (const name of ["db", "web"]) report(name);
  assertEquals(await lost(), ["db", "web"]);
  deployments.putDeployment(deployment({ name: "web" }));
  report("of-another-fleet");
  assertEquals(await lost(), ["db"]);
  deployments.putDeployment(deployment({ name: "db" }));
  assertEquals(await lost(), undefined);
});

Deno.test("the search for lost resources lets other work run in a large fleet", async () => {
  const { store } = await MemoryFleet.open();
  const deployments = new DeploymentCache();
  for (let index = 0; index < 5_000; index++) deployments.putGeneration(`d${index}`, { revision: 1, value: null });
  let hasRun = false;
  // On a fast machine the search would end within its first slice, so it crawls until the timer has had its turn.
  const desiredState = deployments.desiredState.bind(deployments);
  deployments.desiredState = (id) => {
    const startMs = performance.now();
    while (!hasRun && performance.now() - startMs < 1);
    return desiredState(id);
  };
  setTimeout(() => hasRun = true);
  await lossCheck(store, () => ({ current: true, deployments, fleet: new FleetCache() }) as OperatorState)();
  assertEquals(hasRun, true);
});

Deno.test("a large fleet is searched for lost resources less often, until something is suspect", async () => {
  const { store } = await MemoryFleet.open();
  const [deployments, fleet] = [new DeploymentCache(), new FleetCache()];
  Object.defineProperty(fleet, "size", { value: 20_000 });
  const check = lossCheck(store, () => ({ current: true, deployments, fleet }) as OperatorState);
  await check();
  deployments.putReport("d1", "db", { name: "db", revision: 1, receivedAtMs: 0, phase: "ready" });
  const counts = [];
  for (let checks = 0; checks < 5; checks++) counts.push((await check())?.deployments.count ?? 0);
  assertEquals(counts, [0, 0, 0, 1, 1]);
});

Deno.test("the callout is down after three missed heartbeats, not counting an outage of NATS", async () => {
  const [clock, { bus }] = [new FakeClock(), await MemoryFleet.open()];
  const world = { isReachable: true, isExpected: true };
  const outage = () => Promise.reject(busError("E_BUS_UNREACHABLE", "down"));
  const check = calloutCheck(
    { bucket: (name) => world.isReachable ? bus.bucket(name) : outage() },
    clock,
    () => world.isExpected,
  );
  const after = async (ms: number) => (await clock.advance(ms), await check());
  const silenceMs = 3 * CALLOUT_HEARTBEAT_MS;
  assertEquals([await after(0), await after(silenceMs - 1), await after(1)], [undefined, undefined, {}]);
  await (await bus.bucket(BUCKETS.logins)).put(CALLOUT_HEARTBEAT_KEY, new Uint8Array(1));
  assertEquals(await after(0), undefined);
  world.isReachable = false;
  await assertRejects(() => after(silenceMs));
  world.isReachable = true;
  assertEquals(await after(0), undefined);
  assertEquals(typeof (await after(silenceMs))?.lastSeenAt, "string");
  world.isExpected = false;
  assertEquals(await after(silenceMs), undefined);
});

Deno.test("a backup is old after three days, and only where the timer is set up", async () => {
  await using folder = await tempFolder();
  const [stamp, clock, taken] = [`${folder.dir}/last-backup`, new FakeClock(), new Date("2026-01-01T00:00:00Z")];
  const { bus } = await MemoryFleet.open();
  const check = backupCheck(bus, stamp, clock);
  assertEquals(await check(), undefined);
  await Deno.writeTextFile(stamp, "");
  await Deno.utime(stamp, taken, taken);
  clock.setNowMs(Date.parse("2026-01-04T00:00:00Z"));
  assertEquals(await check(), undefined);
  clock.setNowMs(clock.nowMs() + 1);
  assertEquals(await check(), { since: taken.toISOString() });
});

Deno.test("refused statuses raise an alarm, which keeps its start and ends a minute after the last one", async () => {
  const clock = new FakeClock();
  const refused = new RefusedStatuses(clock);
  assertEquals(refused.alarm(), undefined);
  // The operator's own clock is an hour behind the server's.
  const serverMs = () => clock.nowMs() + 3_600_000;
  const since = new Date(serverMs()).toISOString();
  refused.add("first", serverMs());
  await clock.advance(30_000);
  refused.add("second", serverMs());
  await clock.advance(59_999);
  assertEquals(refused.alarm(), { problem: "second", since });
  await clock.advance(1);
  assertEquals(refused.alarm(), undefined);
});
