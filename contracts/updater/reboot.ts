/**
 * The documents of a reboot task. A reboot uses the same buckets, keys and status document as a system upgrade, so that
 * a device needs no further watch or permission.
 *
 * People reboot the devices that are in trouble, such as those with a read-only disk. A reboot must still happen at
 * most once, so it cannot depend on the ledger. Instead, the agent reports success if the device has booted since the
 * task was created. Otherwise it asks the updater to end the present boot, by its boot ID, which is harmless to repeat.
 *
 * @module
 */
import { type Decoded, type Decoder, integer, object, oneOf } from "../core/codec.ts";
import { deviceId, instant, shortText, uuid } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { type SystemUpgradeAttempt, systemUpgradeAttempt } from "./system_upgrade.ts";
import { UPDATER_PROTOCOL } from "./updater_protocol.ts";

/**
 * The name of the reboot operation. An agent also reports it as a capability, if both it and its updater can perform
 * reboots.
 */
export const REBOOT_V1 = "RebootV1";
/**
 * The capability with which the updater says that it can reboot. It differs from {@link REBOOT_V1}, because older
 * agents report their updater's capabilities as they are, and would then seem to support reboots.
 */
export const REBOOT_REQUEST = "system-reboot";
/** Stands for a boot id that could not be read. */
export const UNKNOWN_BOOT = "unknown";

export const rebootAttempt = object({
  schema: integer(1),
  attemptId: described("The same as 'runId'.", uuid),
  runId: described("The UID of the 'TaskRun'.", uuid),
  deviceId: described("The target device.", deviceId),
  operation: described("What to do.", oneOf([REBOOT_V1] as const)),
  bootId: described(
    "The last boot that the operator knows of, or 'unknown'. A device that cannot tell its uptime ends only " +
      "this boot.",
    shortText,
  ),
  createdAt: described(
    "When the task was created, by the broker's clock. A device that has booted since does not reboot.",
    instant,
  ),
  expiresAt: described("The deadline for accepting it.", instant),
});
export type RebootAttempt = Decoded<typeof rebootAttempt>;

export type TaskAttempt = SystemUpgradeAttempt | RebootAttempt;

/** Whether an attempt, a status or a plan belongs to a reboot. */
export function isReboot(document: unknown): boolean {
  return (document as { operation?: unknown } | null | undefined)?.operation === REBOOT_V1;
}

/** Decodes a task's order to one device, which is either a reboot or a system upgrade. */
export const taskAttempt: Decoder<TaskAttempt> = (value, path) =>
  isReboot(value) ? rebootAttempt(value, path) : systemUpgradeAttempt(value, path);

/**
 * Decodes a task's order to one device. A reboot has the `operation` `RebootV1`, and its `bootId` names the boot that it
 * ends. `systemUpgradeStatus` decodes the device's answer to both kinds of order.
 *
 * The order is in the bucket `system-upgrade-intent`, under `<device>.<runId>`, where `runId` is the task's
 * `metadata.uid`. Skip the keys `<device>.metered`, which hold a `MeteringOrder`.
 */
export const anyTaskAttempt: Decoder<SystemUpgradeAttempt & { readonly bootId?: string }> = taskAttempt;

/**
 * Decodes the agent's request to the updater for a reboot. It has no times, because the agent checks those by the
 * broker's clock.
 */
export const rebootRequest = object({
  protocol: integer(UPDATER_PROTOCOL, UPDATER_PROTOCOL),
  request: oneOf([REBOOT_REQUEST] as const),
  attemptId: uuid,
  bootId: shortText,
});
export type RebootRequest = Decoded<typeof rebootRequest>;
