/**
 * The part `hold` of `upgrade-trial`.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { DEVICE_ID } from "../lab_fleet.ts";
import { SECOND_ID } from "../second_device.ts";
import { shortTrial, UPGRADE_GUARD } from "./guard.ts";
import { NETWORK, type PatchedShop } from "./patched_shop.ts";
import type { Files } from "./settings.ts";

const UPDATER = "/usr/local/sbin/fleet-updater";
const BROKEN_CONFIG = "/etc/apt/apt.conf.d/lab-broken";

/** Breaks apt at each boot, and sets a hold as a technician would. The device stays online, so it can report. */
const HELD_FAULT: Files = {
  "usr/lib/systemd/system/lab-network.service": "[Unit]\nAfter=fleet-updater.service\nBefore=fleet-agent.service\n" +
    `[Service]\nType=oneshot\nExecStart=sh -c 'echo "a mistake" >${BROKEN_CONFIG}'\n` +
    `ExecStart=${UPDATER} hold --reason repair --until 1h\n`,
  "usr/lib/systemd/system/multi-user.target.d/lab-network.conf": "[Unit]\nWants=lab-network.service\n",
  [`usr/lib/${UPGRADE_GUARD.dropIn}`]: shortTrial(60),
};

/** A hold keeps the failed system in place. Once the fault is repaired and the hold has ended, the device passes. */
export async function heldRollback(fleet: PatchedShop): Promise<void> {
  const { device } = fleet.lab;
  const version = await fleet.addNetwork("bad", { files: HELD_FAULT });
  // The second device must not get this version.
  await fleet.shop.packages.fleetctl("device", "hold", SECOND_ID, "--reason", "lab");
  await fleet.startTask();
  await UPGRADE_GUARD.untilHeld(device);
  await fleet.untilShown(
    ["describe", "device", DEVICE_ID],
    /local hold delays the rollback.*next task could not start/,
  );
  assertEquals(await device.sh(`cat /usr/share/${NETWORK}/version`), version);

  await device.sh(`rm ${BROKEN_CONFIG}; ${UPDATER} unhold`);
  assertMatch(await fleet.shop.taskEnd(), /^AllSucceeded/);
  await fleet.shop.packages.fleetctl("device", "unhold", SECOND_ID);
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([NETWORK]);
}
