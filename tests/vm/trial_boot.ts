/**
 * What the scenarios of the upgrade trial share. A machine's shell needs the network too, so only the console shows what
 * happens in a boot that is cut off.
 *
 * @module
 */
import { waitUntil } from "../../testing/wait_until.ts";
import { shortTrial } from "../lab/trials/guard.ts";
import type { VmDevice } from "./vm_device.ts";

const TRIAL_BOOT_TIMEOUT_MS = 30 * 60_000;
const GUARD_DROP_INS = "/etc/systemd/system/fleet-upgrade-trial.service.d";

/** Shortens the trial, and copies the guard's log to the console. */
export async function configureGuard(device: VmDevice, trialSeconds: number): Promise<void> {
  const dropIn = `${shortTrial(trialSeconds)}StandardOutput=journal+console\n`;
  await device.sh(`mkdir -p ${GUARD_DROP_INS}`);
  await device.write(`${GUARD_DROP_INS}/lab.conf`, dropIn);
}

/** Switches the machine on, waits until it goes down by itself, and returns what its console showed meanwhile. */
export async function bootUntilDown(device: VmDevice): Promise<string> {
  const earlier = await device.readConsole();
  const shown = async () => (await device.readConsole()).slice(earlier.length);
  await device.switchOn();
  try {
    await waitUntil("the machine to go down", () => !device.isOn, TRIAL_BOOT_TIMEOUT_MS);
  } catch (cause) {
    throw new Error(`The machine stayed on; its console:\n${await shown()}`, { cause });
  }
  return await shown();
}
