/** What the guard does for a device that connects late, and what it tells the updater about the old system. */
import { assertEquals } from "@std/assert";
import { parseUpgradeRecord } from "../../../updater/system_upgrade/trial/upgrade_guard.ts";
import { OFFLINE, test, type TrialDevice, UPGRADE_GUARD } from "../../integration/apt/trial_device.ts";
import type { Boot } from "../../integration/apt/workspace.ts";

const CUT_SHORT: Boot = { ...OFFLINE, powerOffS: 100 };
const LATE = { usualSeconds: 600 };

function linkAfter(seconds: number): Boot {
  return { agentReadyS: seconds, repositoryS: seconds, powerOffS: 3 * 3_600 };
}

/** The packages in place, whether the undone ones are suspects, and whether the device counts as late. */
function outcome({ layers, space }: TrialDevice): unknown[] {
  const { isSuspect, late } = parseUpgradeRecord(space.read(`${UPGRADE_GUARD}/record`));
  return [layers, isSuspect, late];
}

async function upgradeWithLongTrial(device: TrialDevice): Promise<void> {
  // A task arrives while the link is up.
  device.space.powerOn({});
  await device.guard("keep", crypto.randomUUID(), "long");
  // A task tells the guard again before dpkg runs, and does not repeat the length.
  await device.upgrade();
}

test("a late link fails the usual trial on both systems, and passes a long one within the hour", async (device) => {
  await device.upgrade();
  await device.settle(() => linkAfter(3_600));
  assertEquals(outcome(device), ["old/own", false, LATE]);
  await upgradeWithLongTrial(device);
  await device.settle(() => linkAfter(3_900));
  assertEquals(outcome(device), ["old/own", false, LATE]);
  await upgradeWithLongTrial(device);
  await device.settle(() => linkAfter(3_600));
  assertEquals(outcome(device), ["new/own", false, undefined]);
});

test("the old system has the hour too, so that a late link does not hide a bad package", async (device) => {
  await upgradeWithLongTrial(device);
  await device.settle((layers) => linkAfter(layers === "new/own" ? 2 * 3_600 : 1_200));
  assertEquals(outcome(device), ["old/own", true, undefined]);
  await device.keep();
  assertEquals(device.record.is_long, "no");
});

for (const [end, oldBoots, late] of [["passes", [{}], undefined], ["is cut short", [CUT_SHORT, {}], LATE]] as const) {
  test(`after power-offs have undone an upgrade, the record says that the old system's boot ${end}`, async (device) => {
    await device.upgrade();
    for (const boot of [CUT_SHORT, CUT_SHORT, CUT_SHORT, CUT_SHORT, ...oldBoots]) await device.boot(boot);
    assertEquals(outcome(device), ["old/own", false, late]);
  });
}
