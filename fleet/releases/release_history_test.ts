import { assertEquals } from "@std/assert";
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { ago, FLEET_NOW_MS, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { deviceWith, release } from "../../testing/samples/operator_samples.ts";
import { nextRollouts } from "../rollout/rollout_history.ts";
import { releaseRolloutCounts } from "./release_history.ts";

function edited(generation: number, version: string): AgentRelease {
  const sample = release({ name: "agent", version });
  return { ...sample, metadata: { ...sample.metadata, generation } };
}

/** The records after an operator has seen these devices, which run version 1.1.0 if they are up to date. */
function seenAs(stored: RolloutHistoryRecord[], resource: AgentRelease, statuses: Partial<DeviceStatus>[]) {
  const devices = statuses.map((changes, index) =>
    deviceWith(`d${index}`, sampleDeviceStatus({ agentVersion: "1.1.0", desiredRelease: "agent", ...changes }))
  );
  const snapshots = releaseRolloutCounts([resource], devices).map((count) => ({ ...count, startMs: FLEET_NOW_MS }));
  return nextRollouts(stored, { nowMs: FLEET_NOW_MS, resource, hasTargets: devices.length > 0, snapshots });
}

function seen(stored: RolloutHistoryRecord[], resource: AgentRelease, current: number, targets: number) {
  const reasons = Array.from({ length: targets }, (_, index) => index < current ? "UpToDate" : "Pending");
  return seenAs(stored, resource, reasons.map((desiredReason) => ({ desiredReason })));
}

const brief = (records: RolloutHistoryRecord[]) =>
  records.map(({ current, end, targets, version }) => `${version} ${current}/${targets} ${end?.reason ?? "open"}`);
const FIRST = edited(1, "1.1.0");

Deno.test("a record survives devices leaving one by one, and reopens when they return", () => {
  let records = seen([], FIRST, 3, 5);
  for (const targets of [4, 3, 2, 1, 0]) records = seen(records, FIRST, 3, targets);
  assertEquals(brief(records), ["1.1.0 3/5 Replaced"]);
  assertEquals(brief(seen(records, FIRST, 4, 5)), ["1.1.0 4/5 open"]);
});

Deno.test("a pause continues a record; another version starts one, without the results of the last", () => {
  const paused = seen(seen([], FIRST, 3, 5), edited(2, "1.1.0"), 4, 5);
  const changed = seen(paused, edited(3, "1.2.0"), 4, 5);
  assertEquals(brief(changed), ["1.1.0 4/5 Changed", "1.2.0 0/5 open"]);
  assertEquals(brief(seen(changed, edited(4, "1.1.0"), 1, 5)).slice(1), ["1.2.0 0/5 Changed", "1.1.0 1/5 open"]);
});

Deno.test("a lagging operator lowers no count, and leaves newer rollouts alone", () => {
  const changed = seen(seen([], FIRST, 4, 5), edited(2, "1.2.0"), 0, 5);
  assertEquals(seen(changed, FIRST, 1, 5), changed);
});

Deno.test("a recorded outcome is unchanged when its device later forgets or repeats it", () => {
  const ended = (desiredReason: string, phase: "complete" | "failed", agoMs: number) => ({
    desiredReason,
    upgrade: { phase, targetVersion: "1.1.0", startedAt: ago(agoMs), updatedAt: ago(agoMs) },
  });
  const first = seenAs([], FIRST, [ended("RolledBack", "failed", 60_000), ended("UpToDate", "complete", 60_000)]);
  assertEquals(first.map(({ current, failed, rolledBack }) => [current, failed, rolledBack]), [[1, 0, 1]]);
  for (const reason of ["Failed", "RolledBack"]) {
    assertEquals(seenAs(first, FIRST, [ended(reason, "failed", 0), ended("UpToDate", "complete", 0)]), first);
  }
});

Deno.test("a record follows a failed device that succeeds, and one that is lost", () => {
  const upgrade = { phase: "failed", startedAt: ago(0), updatedAt: ago(0) } as const;
  const failed = seenAs([], FIRST, [{ desiredReason: "Failed", upgrade }, { desiredReason: "Upgrading" }]);
  const fixed = seenAs(failed, FIRST, [{ desiredReason: "UpToDate" }, { desiredReason: "Upgrading" }]);
  const lost = seenAs(fixed, FIRST, [{ desiredReason: "UpToDate" }, { desiredReason: "Upgrading", liveness: "Lost" }]);
  const counts = [...failed, ...fixed, ...lost].map(({ current, failed, lost }) => [current, failed, lost]);
  assertEquals(counts, [[0, 1, 0], [1, 0, 0], [1, 0, 1]]);
});

Deno.test("a record stays past its canaries when an added artifact starts the version's rollout again", () => {
  const devices = [deviceWith("d0", sampleDeviceStatus({ desiredRelease: "agent", desiredReason: "Pending" }))];
  const seenAt = (stored: RolloutHistoryRecord[], resource: AgentRelease, atCanaries?: number) => {
    const snapshots = releaseRolloutCounts([resource], devices).map((count) => ({
      ...count,
      startMs: FLEET_NOW_MS,
      atCanaries,
    }));
    return nextRollouts(stored, { nowMs: FLEET_NOW_MS, resource, hasTargets: true, snapshots });
  };
  const starting = seenAt([], FIRST, 0);
  const soaking = seenAt(starting, FIRST, 1);
  const opened = seenAt(soaking, FIRST);
  const restarted = seenAt(opened, edited(2, "1.1.0"), 1);
  const recorded = [...starting, ...soaking, ...opened, ...restarted].map(({ atCanaries }) => atCanaries);
  assertEquals(recorded, [0, 1, undefined, undefined]);
});
