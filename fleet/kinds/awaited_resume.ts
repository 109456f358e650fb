/**
 * Tells when a rollout's status cannot be trusted, and cannot advance, until somebody runs `fleetctl nats resume`.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { isBlockedBy } from "../../contracts/devices/device_blockers.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { Advice } from "../display/blocks.ts";
import { counted, someNames } from "../display/format.ts";
import { RESUME_STEPS } from "../display/restore_checklist.ts";
import { type FleetAccess, reportedValue } from "../ports/fleet_access.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { isPlacedOn } from "../resources/placement.ts";

/** Why a rollout waits for a resume. `code` is that of the finding in `fleetctl status`. */
export interface AwaitedResume {
  readonly code: "RestoreHold" | "ServerWentBack";
  readonly problem: string;
}

export const RESTORE_HOLD: AwaitedResume = {
  code: "RestoreHold",
  problem: "NATS was restored, so the status may be the backup's",
};

/** Lists the readable devices, or none if the login may not read any. A pipeline thus needs no further permission. */
export async function readVisibleDevices({ store }: FleetAccess): Promise<readonly Device[]> {
  try {
    return await store.list("Device", () => {});
  } catch (error) {
    if (!isFleetError(error, "E_STORE_AUTH") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    return [];
  }
}

/** Names the targets among `devices` that refuse the server because it has gone back. Undefined if there are none. */
export async function refusalAmong(
  devices: readonly Device[],
  resource: StagedResource,
  fleet: FleetAccess,
): Promise<AwaitedResume | undefined> {
  const refusing = devices.filter(({ status }) => isBlockedBy(status ?? {}, "server-went-back"));
  if (refusing.length === 0) return undefined;
  // If the groups come from a bucket, only the labels can rule out a device.
  const hasGroupBucket = (reportedValue(await fleet.operatorInfo())?.groupSource ?? "device-spec") !== "device-spec";
  const groups = hasGroupBucket ? resource.spec.allowedGroups : undefined;
  const names = refusing.filter((device) => isPlacedOn(resource, device, groups)).map(({ metadata }) => metadata.name);
  if (names.length === 0) return undefined;
  const witnesses = `${counted(names.length, "device")} (${someNames(names.sort())})`;
  return { code: "ServerWentBack", problem: `The server has gone back to a snapshot, according to ${witnesses}` };
}

export function resumeAdvice({ code, problem }: AwaitedResume): Advice {
  return { code, problem, steps: RESUME_STEPS };
}
