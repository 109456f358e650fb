/**
 * `fleet-updater hold` and `unhold`. A hold keeps the updater from starting upgrades and reboots. It is a file that the
 * service reads for each request, so the commands need neither the service nor the network, and a hold survives a
 * reboot.
 *
 * @module
 */
import { decodeBytes } from "../../contracts/core/codec.ts";
import { type DeviceHold, deviceHold } from "../../contracts/devices/device.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { CLOCK_EARLIEST_MS } from "../../contracts/core/limits.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { DEVICE_HOLD_MAX_S, type DeviceHoldOptions, parseDeviceHold } from "../../lib/device_hold_options.ts";
import type { Logger } from "../../lib/log.ts";
import { printable } from "../../lib/printable.ts";
import { EXIT_CODES, usageError } from "../../lib/program.ts";
import { readUpdaterStatus } from "../../lib/updater/status.ts";
import { EXIT_ACTIVE, idleCommand } from "./idle.ts";

/** Maximum size of a device's hold file, in bytes: the longest reason, with room for fields added later. */
const HOLD_FILE_MAX_BYTES = 4_096;
/**
 * A hold that ends further ahead than this is ignored, in s: if it was set while the clock was years ahead, it would
 * last for years. This is twice the maximum duration, to tolerate a clock that is now behind.
 */
export const HOLD_LEFT_MAX_S = 2 * DEVICE_HOLD_MAX_S;

interface HoldContext {
  readonly fs: FileSystem;
  readonly paths: ManagedPaths;
  readonly clock: Pick<Clock, "nowMs">;
  readonly log: Logger;
}

type CommandContext = HoldContext & { readonly print: (text: string) => void; readonly signal: AbortSignal };

const holdPath = ({ stateDirectory }: ManagedPaths) => `${stateDirectory}/hold.json`;

/**
 * Returns the hold in force. An unreadable hold file is ignored: its expiry is unknown, so honoring it would block
 * upgrades forever.
 */
export async function readHold({ clock, fs, log, paths }: HoldContext): Promise<DeviceHold | undefined> {
  const path = holdPath(paths);
  try {
    const bytes = await fs.readFile(path, HOLD_FILE_MAX_BYTES);
    if (bytes === null) return undefined;
    const hold = decodeBytes(deviceHold, bytes, HOLD_FILE_MAX_BYTES);
    const leftMs = Date.parse(hold.until) - clock.nowMs();
    return leftMs > 0 && leftMs <= HOLD_LEFT_MAX_S * 1_000 ? hold : undefined;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    log.state("hold", "ignoring an unreadable hold", { path, error: errorText(error) }, "warn");
    return undefined;
  }
}

/**
 * `fleet-updater hold`: keeps the updater from starting upgrades and reboots, and returns the exit code. The code is
 * {@link EXIT_ACTIVE} if the hold was set, but an upgrade had already started.
 */
export async function holdCommand(options: DeviceHoldOptions, context: CommandContext): Promise<number> {
  const { clock, fs, paths, print, signal } = context;
  if (clock.nowMs() < CLOCK_EARLIEST_MS) {
    const message = "Cannot hold the device: its clock is not set, so the hold would end as soon as it is";
    throw new FleetError(message, { code: "E_CLOCK_INSANE", failureClass: "environment" });
  }
  let hold;
  try {
    hold = parseDeviceHold(options, clock.nowMs());
  } catch (error) {
    throw usageError("fleet-updater", error);
  }
  await asRoot(() => replaceFile(fs, holdPath(paths), new TextEncoder().encode(JSON.stringify(hold)), { mode: 0o600 }));
  print(printable(`on hold until ${hold.until}: ${hold.reason}`));
  // Check for an active upgrade after writing the hold. In the opposite order, an upgrade could start unnoticed between
  // the check and the write.
  //
  // The request also makes the updater tell a long-polling agent about the hold.
  if (await idleCommand(paths, fs, () => {}, signal) !== EXIT_ACTIVE) return EXIT_CODES.ok;
  print("an upgrade is already under way and will finish, possibly with a reboot; see fleet-updater status");
  return EXIT_ACTIVE;
}

export async function unholdCommand({ fs, paths, print, signal }: CommandContext): Promise<number> {
  const wasThere = await asRoot(() => fs.remove(holdPath(paths)));
  if (wasThere) await fs.syncDirectory(paths.stateDirectory);
  // A status request makes the updater reread the hold file, and tell a long-polling agent that the hold has ended. If
  // the request fails, the agent finds out at its next poll.
  await readUpdaterStatus(paths.updaterSocket, { signal }).catch(() => {});
  print(wasThere ? "hold ended" : "no hold was set on this device");
  return EXIT_CODES.ok;
}

async function asRoot<T>(change: () => Promise<T>): Promise<T> {
  try {
    return await change();
  } catch (error) {
    if (!isFleetError(error, "E_FS_EACCES")) throw error;
    throw new FleetError("Cannot change the hold: permission denied; run this as root", { code: error.code });
  }
}
