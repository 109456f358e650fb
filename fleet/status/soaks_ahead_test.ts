import { assertEquals } from "@std/assert";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { addDevices, MINUTE_MS, target } from "../../testing/fleetctl/troubled_fleet.ts";
import { digest, release } from "../../testing/samples/operator_samples.ts";
import { readFleetView } from "./read_view.ts";
import { statusReport } from "./report.ts";
import { soakingAheadMs } from "./soaks_ahead.ts";

const STARTED_AT = ago(10 * MINUTE_MS);
const OPEN: RolloutStatus = {
  identity: digest("a"),
  rule: "AllAtOnce",
  startedAt: STARTED_AT,
  openedAt: STARTED_AT,
  canaries: 0,
  canariesPassed: 0,
};
const FIRST_WAVE = [{ cohort: "x86_64", number: 1, size: 10, started: 10 }];
const endingIn = (reason: string, minutes: number) => [{ reason, until: ago(-minutes * MINUTE_MS) }];

/** With a soak of an hour. */
function minutesAhead(current: number, targets: number, changes: Partial<RolloutStatus>): number | undefined {
  const status = sampleReleaseStatus({ targets, current, rollout: { ...OPEN, ...changes } });
  const aheadMs = soakingAheadMs({ ...release({ name: "agent", soakSeconds: 3_600 }), status }, FLEET_NOW_MS);
  return aheadMs && aheadMs / MINUTE_MS;
}

Deno.test("the rest of a soak lies ahead, and one more for each later wave that devices wait behind", () => {
  const soaking = { waves: FIRST_WAVE, soaking: 10, waitingFor: endingIn("Soak", 5) };
  assertEquals([10, 100, 101, 1_000, 1_001].map((targets) => minutesAhead(10, targets, soaking)), [5, 5, 65, 65, 125]);
  const waves = [{ cohort: "x86_64", number: 2, size: 100, started: 100 }];
  assertEquals(minutesAhead(90, 500, { waves }), 60);
  assertEquals(minutesAhead(100, 500, { waves, waitingFor: endingIn("NextWave", 20) }), 20);
  assertEquals(minutesAhead(1_000, 5_000, { waves: [{ cohort: "x86_64", number: 4 }] }), 0);
});

Deno.test("status shows no end before that of the soak, and none for a release that waits for offline devices", async () => {
  const endOf = async (waitingFor: NonNullable<RolloutStatus["waitingFor"]>) => {
    const fleet = await MemoryFleet.open();
    await addDevices(fleet, "done", 10, target("UpToDate"));
    const rollout = { ...OPEN, waves: FIRST_WAVE, soaking: 10, waitingFor };
    await fleet.release("agent", { soakSeconds: 86_400 }, sampleReleaseStatus({ targets: 10, current: 10, rollout }));
    const [activity] = statusReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).underWay;
    assertEquals(activity?.waitingFor, waitingFor);
    return activity?.estimatedEnd;
  };
  assertEquals(await endOf(endingIn("Soak", 1_430)), ago(-1_430 * MINUTE_MS));
  assertEquals(await endOf([{ reason: "Offline", devices: 1, names: ["done-0"] }]), undefined);
});
