/**
 * `fleetctl device` and `fleetctl device confirm`
 *
 * @module
 */
import type { Command } from "commander";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { runBatch } from "../../changes/batch.ts";
import { retryOnConflict } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { type NamedResources, namedResources } from "../../arguments.ts";
import { addApprove } from "./device_approve.ts";
import { addEnroll } from "./device_enroll.ts";
import { addDeviceHolds } from "./device_hold.ts";
import { addMeter } from "./device_meter.ts";
import { addReboot } from "./device_reboot.ts";
import { addReplace } from "./device_replace.ts";
import { addRevoke } from "./device_revoke.ts";
import { reportNotFound } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";

const EXAMPLES = `
Examples:
  fleetctl device approve                                 list the devices that wait for approval
  fleetctl device reboot device-1
  fleetctl device hold device-1 --reason "customer demo"  change nothing on a device for 24 hours
  fleetctl device replace device-1 device-9               move groups, labels and secrets to new hardware
  fleetctl device revoke device-1 --reason stolen         disconnect a device, and refuse its logins

To inspect a device, use 'fleetctl describe device NAME'.`;

const CONFIRM_HELP = `
Examples:
  fleetctl device confirm device-1

When two machines report under one id, for example after an SD card was cloned, the device is marked
SharedId and gets no upgrades. Switch off the duplicate or give it a new id, then run this command.`;

export function addDevice(root: Command, runner: CommandRunner): void {
  const device = root.command("device")
    .description("enroll, approve, hold, reboot, meter, retire, replace, revoke or confirm devices")
    .addHelpText("after", EXAMPLES);
  addEnroll(device, runner);
  addApprove(device, runner);
  addDeviceHolds(device, runner);
  addReboot(device, runner);
  addReplace(device, runner);
  addMeter(device, runner);
  addRevoke(device, runner);
  device.command("confirm").description("confirm that only one machine uses a device id now")
    .argument("<names...>", "device names")
    .addHelpText("after", CONFIRM_HELP)
    .action((names: string[]) => runner.runConnected(confirmDeviceCommand, namedResources(root, "device", names)));
}

async function confirmDeviceCommand({ names }: NamedResources, context: CommandContext): Promise<ExitCode> {
  let exitCode: ExitCode = EXIT.ok;
  await runBatch({
    what: "confirming",
    items: [...new Set(names)],
    run: (name) => confirm(name, context.fleet),
    done: async (name, exists) => {
      if (exists) await context.terminal.out(`${qualifiedName("Device", name)} confirmed\n`);
      else exitCode = await reportNotFound("Device", name, context);
    },
  }, context);
  return exitCode;
}

/** Sets a device's `spec.confirmedAt` to now. Returns whether the device exists. */
function confirm(name: string, fleet: FleetAccess): Promise<boolean> {
  return retryOnConflict("confirm", fleet.store, "Device", name, async (device, tryWrite) => {
    if (device === null) return false;
    const confirmedAt = new Date(fleet.nowMs()).toISOString();
    const { resourceVersion } = device.metadata;
    const written = await tryWrite(() => fleet.store.changeSpec("Device", name, { confirmedAt }, resourceVersion));
    // Confirming twice is harmless, so an unanswered write is simply repeated.
    return written !== "unknown" && written.ok ? true : "retry";
  });
}
