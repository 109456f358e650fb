/**
 * Predicts what fleet-operator does when it takes over a whole set of resources, after an import or a restore. The
 * store does not show what devices run at that point, so the resources are compared with what the devices themselves
 * report.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import type { DeviceReport } from "../../fleet/ports/fleet_access.ts";
import { continuedRollout } from "../../fleet/kinds/staged.ts";
import { grantedGroups, isAsRegistered, placementSubject } from "../../fleet/resources/placement.ts";
import { isAccepted, recordedPlacement, retains } from "../../fleet/deployments/removal.ts";
import type { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { sourceOf } from "../../fleet/secrets/device_values.ts";
import { type ContainerEffect, containerEffects, type RunningDeployment } from "./container_effects.ts";
import { comingVersion, obstacle, type Outlook, outlookIn } from "./outlook.ts";
import { byName, type FleetState, ofKind } from "./plan.ts";
import { PLACEHOLDER_METADATA } from "./preview.ts";
import { UNREPORTED } from "./rollout_targets.ts";

export interface Takeover {
  /**
   * The resources before the import or restore. A change that was already due then is not blamed on the import or
   * restore.
   */
  readonly before: FleetState;
  readonly after: FleetState;
  /** The deployments that were explicitly deleted. If a deployment is merely missing, its containers stay. */
  readonly deleted: ReadonlySet<string>;
  /** The devices that were explicitly deleted. Their containers are removed even after a backup is restored. */
  readonly deletedDevices?: ReadonlySet<string>;
  /**
   * When a backup was restored, if one was. A restore also brings back the devices' old reports, and empties their
   * desired state.
   */
  readonly restoredAt?: string | undefined;
  /** What the preview calls the restored data. Default `backup`. */
  readonly restoredFrom?: "backup" | "snapshot" | undefined;
  readonly reports: ReadonlyMap<string, DeviceReport>;
  /** The devices whose container reports may still be the old ones from the backup. */
  readonly unconfirmed: ReadonlySet<string>;
  /** The fleet's secrets. If undefined, secrets and labels are not compared. */
  readonly catalog: SecretCatalog | undefined;
  readonly nowMs: number;
}

/** One effect that an import or a restore has on a device, such as a downgrade or the removal of containers. */
export interface Effect {
  readonly verb: "downgrade" | "upgrade" | ContainerEffect["verb"];
  /** The text that follows the verb, such as `the containers of deployment/shop`. */
  readonly object: string;
}

export interface DeviceEffects {
  readonly device: Device;
  /** True if the agent sends reports but has no Device resource. The operator then creates one without groups. */
  readonly isUnlisted: boolean;
  /**
   * Whether restoring a backup left the device without its groups. It keeps its containers until it gets groups again.
   */
  readonly awaitsGroups: boolean;
  /** Whether the device is on hold, which delays the effects. */
  readonly isOnHold: boolean;
  readonly effects: readonly Effect[];
  /** The deployments that the device reports, but that are neither among the resources nor known to be deleted. */
  readonly missing: readonly string[];
}

/** Predicts the effects on each device. Each returned device has the status that the operator is about to give it. */
export function takeoverEffects(takeover: Takeover): DeviceEffects[] {
  const { after, before, catalog, deleted, deletedDevices, nowMs, reports, restoredAt, unconfirmed } = takeover;
  // Predicting for the time `Infinity` ignores devices' holds, which only delay an effect.
  const [outlookBefore, outlookAfter] = [outlookIn(before, Infinity), outlookIn(after, Infinity)];
  const [former, listed] = [byName(ofKind(before, "Device")), byName(ofKind(after, "Device"))];
  // A deployment's spec normally shows which devices run it. With `status.retained` it does not, because the deployment
  // still runs on former targets. Leave such deployments out here, so that the devices' reports are used for them.
  const placing = ofKind(before, "FleetDeployment").filter(({ status }) => status?.retained === undefined);
  const formerUids = new Set(placing.map(({ metadata }) => resourceIdentity(metadata).uid));
  const refused = byName(ofKind(after, "FleetDeployment").filter(({ spec }) => !isAccepted(spec)));
  const known = new Set([...deleted, ...byName(ofKind(after, "FleetDeployment")).keys()]);
  return Array.from(new Set([...listed.keys(), ...reports.keys()]), (id) => {
    const [report, earlier] = [reports.get(id), former.get(id)];
    const device = mergeReport(listed.get(id) ?? newDevice(id), report);
    const was = earlier && outlookBefore(mergeReport(earlier, report));
    const will = outlookAfter(device);
    const running = new Map<string, RunningDeployment>();
    for (const { name, ...identity } of report?.deployments ?? []) {
      if (was === undefined || !formerUids.has(identity.uid)) running.set(name, identity);
    }
    for (const [name, { metadata, spec }] of was?.deployments ?? []) {
      running.set(name, { ...resourceIdentity(metadata), spec });
    }
    for (const [name, deployment] of refused) {
      const verdict = { placement: recordedPlacement(deployment), reason: "notAccepted" } as const;
      if (retains(verdict, placementSubject(device))) running.delete(name);
    }
    const mayBeLost = restoredAt !== undefined && !deletedDevices?.has(id);
    const awaitsGroups = mayBeLost && running.size > 0 && isAsRegistered(device);
    if (awaitsGroups) running.clear();
    const source = catalog && sourceOf(device, grantedGroups(device), catalog);
    const situation = { source, restoredAt, restoredFrom: takeover.restoredFrom, isUnconfirmed: unconfirmed.has(id) };
    const containers = [...new Set([...will.deployments.keys(), ...running.keys()])]
      .filter((name) => known.has(name) && obstacle({ device, will }, name) === undefined)
      .flatMap((name) => containerEffects(name, running.get(name), will.deployments.get(name), situation));
    const effects = [...agentEffect(device, was, will), ...containers];
    const missing = (report?.deployments ?? []).map(({ name }) => name).filter((name) => !known.has(name));
    return { device, isUnlisted: !listed.has(id), awaitsGroups, isOnHold: isOnHold(device, nowMs), effects, missing };
  });
}

function newDevice(name: string): Device {
  return { apiVersion: API_VERSION, kind: "Device", metadata: { ...PLACEHOLDER_METADATA, name }, spec: { groups: [] } };
}

/**
 * Merges a device's report into its status, which is out of date if it comes from a file or a backup. The rest of the
 * old status is kept, because only the status records which releases have failed.
 */
function mergeReport(device: Device, report: DeviceReport | undefined): Device {
  if (report === undefined) return device;
  const { upgrade, ...status } = device.status ?? UNREPORTED;
  // The upgrade in the old status may have ended or been superseded long ago. So keep it only if it failed.
  const hasFailed = upgrade?.phase === "failed";
  return { ...device, status: { ...status, ...(hasFailed && { upgrade }), ...report.status } };
}

function agentEffect({ status }: Device, was: Outlook | undefined, will: Outlook): Effect[] {
  const { desired, downgradeTo } = will;
  const upgradeTo = comingVersion(will);
  const from = status?.agentVersion;
  if (desired.kind !== "release" || from === undefined) return [];
  if (upgradeTo === undefined || upgradeTo === comingVersion(was)) return [];
  const rolloutHoldNote = continuedRollout(desired.release)?.hold === undefined ? "" : ", which is held for now";
  const object = `the agent from ${from} to ${upgradeTo} (release/${desired.release.metadata.name}${rolloutHoldNote})`;
  return [{ verb: downgradeTo === undefined ? "upgrade" : "downgrade", object }];
}
