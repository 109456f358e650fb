import { assertEquals } from "@std/assert";
import type { AgentRelease } from "../../contracts/agent_release.ts";
import type { RolloutHistoryRecord } from "../../contracts/history.ts";
import { FLEET_NOW_MS, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { nextRollouts, RolloutSnapshot } from "./history.ts";

function edited(generation: number, version: string): AgentRelease {
  const sample = release({ name: "agent", version });
  return { ...sample, metadata: { ...sample.metadata, generation } };
}

/** The records after an operator has seen `current` of `targets` devices on version 1.1.0. */
function seen(stored: RolloutHistoryRecord[], release: AgentRelease, current: number, targets: number) {
  const snapshot = new RolloutSnapshot(release, FLEET_NOW_MS);
  for (let index = 0; index < targets; index++) {
    const desiredReason = index < current ? "UpToDate" : "Pending";
    snapshot.add(`d${index}`, sampleDeviceStatus({ agentVersion: "1.1.0", desiredRelease: "agent", desiredReason }));
  }
  return nextRollouts(stored, { nowMs: FLEET_NOW_MS, release, hasTargets: targets > 0, snapshots: [snapshot] });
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
