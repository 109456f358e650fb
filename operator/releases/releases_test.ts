import { assert, assertEquals } from "@std/assert";
import { agentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { deviceWith, release } from "../../testing/samples/operator_samples.ts";
import type { TargetCounts } from "../../fleet/releases/release_counts.ts";
import { nextReleaseStatus, type ReleaseStatusFacts } from "./release_status.ts";
import { type DeviceAccess, Releases } from "./releases.ts";

const NOW = Date.UTC(2026, 5, 1);
const NONE = { current: 0, upgrading: 0, failed: 0, rolledBack: 0, quarantined: 0, lost: 0, ineligible: 0, pending: 0 };

function counts(some: Partial<TargetCounts>): TargetCounts {
  const all = { ...NONE, ...some };
  const { targets: _targets, ...states } = { targets: 0, ...all };
  return { ...all, targets: Object.values(states).reduce((sum, count) => sum + count, 0) };
}

function facts(some: Partial<TargetCounts>, changes: Partial<ReleaseStatusFacts> = {}): ReleaseStatusFacts {
  const { spec } = release({ name: "r" });
  return { nowMs: NOW, generation: 3, spec, counts: counts(some), ties: 0, ...changes };
}

function conditionsOf(...args: Parameters<typeof facts>): string[] {
  const { conditions } = nextReleaseStatus(undefined, facts(...args));
  return (conditions ?? []).map(({ type, status, reason, message }) => `${type}=${status} ${reason}: ${message}`);
}

Deno.test("the status reports a finished release", () => {
  assertEquals(conditionsOf({ current: 10 }), [
    "Accepted=True Accepted: the spec is understood",
    "Ready=True AllCurrent: 10 of 10 targets run 1.1.0",
    "Progressing=False NothingLeft: 0 upgrading, 0 waiting",
    "Degraded=False NoFailures: no target has failed",
    "Conflict=False NoConflict: no release competes with it",
    "Held=False NotHeld: nothing holds the release",
  ]);
});

Deno.test("the status reports a release in progress with problems", () => {
  const some = {
    current: 3,
    upgrading: 1,
    pending: 2,
    failed: 1,
    rolledBack: 1,
    quarantined: 1,
    lost: 1,
    ineligible: 2,
  };
  assertEquals(conditionsOf(some).slice(1, 4), [
    "Ready=False NotAllCurrent: 3 of 12 targets run 1.1.0",
    "Progressing=True Upgrading: 1 upgrading, 2 waiting",
    "Degraded=True DevicesFailed: 1 failed, 1 rolled back, 1 quarantined, 1 lost, 2 ineligible",
  ]);
});

Deno.test("the status reports a release that is empty, paused, waiting or tied", () => {
  assertEquals(conditionsOf({})[1], "Ready=False NoTargets: the release targets no device");
  const { spec } = release({ name: "r", paused: true });
  assertEquals(conditionsOf({ pending: 2 }, { spec })[2], "Progressing=False Paused: 0 upgrading, 2 waiting");
  assertEquals(conditionsOf({ pending: 2 })[2], "Progressing=True Waiting: 0 upgrading, 2 waiting");
  assertEquals(
    conditionsOf({}, { ties: 1 })[4],
    "Conflict=True PriorityTie: on 1 device another release has priority 0 too: neither decides",
  );
});

Deno.test("the status reports an unsupported selector", () => {
  const { spec } = release({ name: "r", targetSelector: { matchExpressions: [] } });
  assertEquals(conditionsOf({}, { spec })[0]?.startsWith("Accepted=False MatchExpressionsUnsupported"), true);
});

for (const length of [DETAIL_MAX_CHARS - 5, DETAIL_MAX_CHARS - 4, DETAIL_MAX_CHARS - 3]) {
  Deno.test(`the latest error names its device and is bounded (${length} characters)`, () => {
    const tally = new Tally();
    tally.add("d1", { outcome: { kind: "failed", atMs: 0, error: "x".repeat(length) } });
    const status = nextReleaseStatus(undefined, facts({ failed: 1 }, { lastError: tally.lastError }));
    assertEquals(status.lastError?.length, Math.min(DETAIL_MAX_CHARS, length + 4));
    assertEquals(agentReleaseStatus(status, ""), status);
  });
}

Deno.test("the same facts give the same status at a later time", () => {
  const first = nextReleaseStatus(undefined, facts({ current: 1 }));
  assertEquals(nextReleaseStatus(first, facts({ current: 1 }, { nowMs: NOW + 9 })), first);
});

Deno.test("a finished release that loses its targets to another does not walk the fleet at each write", async () => {
  const [bus, clock] = [new MemoryBroker().connect(), new FakeClock()];
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  const operator = new FakeOperatorContext({ clock, store, bucket: (name) => bus.bucket(name) });
  const { fleet } = operator.context;
  const devices = { hasSeenAll: true, heartbeatIntervalMs: 1_000, enqueue: () => {}, view: () => undefined };
  const releases = new Releases(operator.context, () => devices as unknown as DeviceAccess);
  const { spec } = release({ name: "old" });
  const upToDateWith = (desiredRelease: string, id: string) => {
    const status = { desiredRelease, desiredReason: "UpToDate", agentVersion: spec.version, liveness: "Online" };
    fleet.dropDevice(id, null);
    fleet.putDevice(deviceWith(id, status as DeviceStatus));
    fleet.putGroups(id, spec.allowedGroups);
  };
  for (const id of ["a", "b", "c"]) upToDateWith("old", id);
  const created = await store.create("AgentRelease", { name: "old", labels: {}, spec });
  assert(created.ok);
  fleet.putRelease(created.resource);
  await releases.reconcile("old");

  let walks = 0;
  const targetsOf = fleet.targetsOf.bind(fleet);
  fleet.targetsOf = (wanted) => (walks++, targetsOf(wanted));
  fleet.putRelease(release({ name: "new", priority: 1 }));
  const targets = [];
  for (const id of ["a", "b", "c"]) {
    upToDateWith("new", id);
    await clock.advance(1_000);
    await releases.reconcile("old");
    targets.push(fleet.release("old")?.status?.targets);
  }
  assertEquals([targets, walks], [[2, 1, 0], 0]);
});
