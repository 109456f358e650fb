/**
 * How the updater refuses a request, and the admission checks that both kinds of upgrade share.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceHold } from "../../contracts/devices/device.ts";
import type { FailureClass } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { UpdaterErrorCode, UpdaterRefusal } from "../../contracts/updater/updater_protocol.ts";

/**
 * Builds a refusal. It is retryable unless `failureClass` is `policy`. `field` names the offending field of the
 * request.
 */
export function refuse(
  code: UpdaterErrorCode,
  message: string,
  failureClass: FailureClass = "policy",
  field?: string,
): UpdaterRefusal {
  return defined({ code, message: bounded(message), failureClass, retryable: failureClass !== "policy", field });
}

/** The updater's decision not to start an upgrade attempt. A refusal changes nothing on the device. */
export interface Refused {
  readonly kind: "refuse";
  readonly refusal: UpdaterRefusal;
}

/** Refuses an upgrade attempt that can never run on this device. */
export function refuseForGood(code: UpdaterErrorCode, message: string, field?: string): Refused {
  return { kind: "refuse", refusal: refuse(code, message, "policy", field) };
}

/** Refuses an upgrade attempt that may be sent again later. */
export function refuseForNow(code: UpdaterErrorCode, message: string): Refused {
  return { kind: "refuse", refusal: refuse(code, message, "environment") };
}

export function uuidReused(attemptId: string): Refused {
  return refuseForGood(
    "E_UUID_REUSED",
    `attempt ${attemptId} was already accepted with different content`,
    "attemptId",
  );
}

export function wrongDevice(wanted: string, actual: string): Refused {
  return refuseForGood("E_WRONG_DEVICE", `the attempt is for device ${wanted}, but this is ${actual}`, "deviceId");
}

/** The facts that decide whether an agent upgrade or a system upgrade can start now. */
export interface Availability {
  readonly stopping: boolean;
  readonly quarantined: boolean;
  readonly hold?: DeviceHold | undefined;
  readonly agentUpgradeActive: boolean;
  readonly systemUpgradeActive: boolean;
  readonly rebootActive?: boolean | undefined;
  /** Whether the journal (for an agent upgrade) or the ledger (for a system upgrade) has all its reserve slots. */
  readonly reserveComplete: boolean;
}

/** Refuses a request while the updater is unavailable. Only one agent upgrade or system upgrade runs at a time. */
export function refuseIfUnavailable(now: Availability, store: "journal" | "ledger"): Refused | undefined {
  if (now.stopping) return refuseForNow("E_STOPPING", "the updater is stopping");
  if (now.quarantined) {
    return refuseForNow("E_QUARANTINED", "the device is quarantined: run `fleet-updater repair` as root");
  }
  if (now.hold !== undefined) return refuseForNow("E_ON_HOLD", `on hold until ${now.hold.until}: ${now.hold.reason}`);
  if (now.agentUpgradeActive) return refuseForNow("E_BUSY", "an agent upgrade is under way");
  if (now.systemUpgradeActive) return refuseForNow("E_BUSY", "a system upgrade is under way");
  if (now.rebootActive) return refuseForNow("E_BUSY", "a reboot is under way");
  if (!now.reserveComplete) {
    return refuseForNow("E_NO_RESERVE", `the ${store}'s reserve is incomplete: free up space for the state directory`);
  }
  return undefined;
}
