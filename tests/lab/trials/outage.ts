/**
 * The part `outage` of `upgrade-trial`.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { dirname } from "node:path";
import type { Device } from "../device.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { SECOND_ID } from "../second_device.ts";
import { shortTrial, UPGRADE_GUARD } from "./guard.ts";
import { GOOD_PATCHES, type PatchedShop, PROMPT_BOOT_SECONDS } from "./patched_shop.ts";

const UNDECIDED = /PackagesUndecided: .*the agent did not become ready/;

/** Starts a task, and takes NATS away from this device's first reboot until its old system has failed the check too. */
async function startTaskIntoOutage(fleet: PatchedShop, device: Device): Promise<void> {
  const { server } = fleet.lab.fleet;
  const dropIn = `/etc/${UPGRADE_GUARD.dropIn}`;
  await device.sh(`mkdir -p ${dirname(dropIn)}`);
  await device.write(dropIn, shortTrial(PROMPT_BOOT_SECONDS));
  await fleet.startTask();
  await UPGRADE_GUARD.until(device, "system-armed", "system-trial");
  await server.pause();
  try {
    await UPGRADE_GUARD.until(device, "system-undone");
    await device.sh(`rm ${dropIn}; sync -f /etc`);
  } finally {
    server.resume();
  }
  assertEquals(await device.sh(`grep ^is_suspect= ${UPGRADE_GUARD.folder}/record`), "is_suspect=no");
}

/** An outage hits the canary in one task, and the other device in the next. Each stays whole, and its next task patches it. */
export async function outage(fleet: PatchedShop): Promise<void> {
  const { second } = fleet.shop;
  await fleet.addGoodPatches();
  await startTaskIntoOutage(fleet, fleet.lab.device);
  await fleet.assertStopped(UNDECIDED);
  await fleet.assertScheduleGoesOn();

  // The task reaches the second device only once the canary has passed.
  await startTaskIntoOutage(fleet, second);
  assertMatch(await fleet.shop.taskEnd(), UNDECIDED);
  await UPGRADE_GUARD.finished(second);
  await fleet.assertUnchanged(second);
  await fleet.assertScheduleGoesOn();

  await fleet.assertReachesBoth(GOOD_PATCHES);
  for (const deviceId of [DEVICE_ID, SECOND_ID]) await fleet.untilTrialIsUsual(deviceId);
}
