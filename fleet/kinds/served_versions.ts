/**
 * Finds a version that has served the fleet without becoming stable, as happens while many targets are switched off.
 * An undo must not skip such a version unasked, because an older version may be unable to read the data that it wrote.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { isOnHold } from "../devices/holds.ts";
import { STAGED } from "./staged.ts";
import type { FleetAccess, Listing } from "../ports/fleet_access.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { isPlacedOn } from "../resources/placement.ts";
import { FAILED_CANARY_HOLDS, lineageOf } from "../rollout/rollout_history.ts";
import { versionOf } from "../history/content.ts";
import type { RollbackTarget } from "../history/rollback_targets.ts";

/**
 * Finds the newest version that has served the fleet, and that a return to `destination` would skip. A version that
 * has harmed devices does not count.
 *
 * @param resource The release or deployment, with the targets that it will have after the undo
 * @param readDevices Reads all devices. It is called only if the undo skips a version that some device has run
 */
export async function readSkippedVersion(
  resource: StagedResource,
  destination: Pick<RollbackTarget, "generation" | "version">,
  fleet: FleetAccess,
  readDevices: () => Promise<readonly Device[]>,
): Promise<Listing<RolloutHistoryRecord | undefined>> {
  const { kind, metadata, spec } = resource;
  const { found, problem } = await STAGED[kind].rollouts(fleet, metadata.name);
  const own = found.filter(({ uid }) => uid === resourceIdentity(metadata).uid);
  const skipped = rolloutsBetween(destination, versionOf(spec), own).filter(({ current }) => current > 0);
  if (skipped.length === 0) return { found: undefined, problem };
  const targets = (await readDevices()).filter((device) => isTarget(resource, device));
  const served = findServed(skipped, targets, fleet.nowMs());
  return { found: served && (await STAGED[kind].withContent(fleet, [served]))[0], problem };
}

/**
 * Finds the first rollout that has served: more devices ran its version than half of the targets that are online and
 * not on hold now. At night, a single canary would be enough for that. So while most targets are off, a rollout that
 * stayed with a few canaries does not count.
 */
function findServed(
  rollouts: readonly RolloutHistoryRecord[],
  targets: readonly Device[],
  nowMs: number,
): RolloutHistoryRecord | undefined {
  const online = targets.filter(({ status }) => status?.liveness === "Online");
  const present = online.filter((device) => !isOnHold(device, nowMs));
  const areMostOff = 2 * online.length < targets.length;
  const candidates = areMostOff ? rollouts.filter((rollout) => !stayedWithFewCanaries(rollout)) : rollouts;
  return candidates.find(({ current }) => 2 * current > present.length);
}

/** Whether a rollout never got past its canaries, and they were at most half of its targets. */
function stayedWithFewCanaries({ atCanaries, targets }: RolloutHistoryRecord): boolean {
  return atCanaries !== undefined && 2 * atCanaries <= targets;
}

/**
 * Lists the rollouts of the versions between `destination` and the `present` version, newest first. It leaves out
 * versions that were undone, and each version's rollouts up to the last one that went badly.
 */
function rolloutsBetween(
  destination: Pick<RollbackTarget, "generation" | "version">,
  present: string,
  records: readonly RolloutHistoryRecord[],
): RolloutHistoryRecord[] {
  if (destination.version === present) return [];
  const earlier = lineageOf(records, present, hasFailed).slice(0, -1);
  const between = earlier.slice(earlier.findIndex(({ version }) => version === destination.version) + 1);
  // The destination's own record can have expired, so its generation must mark its place too.
  return between
    .filter(({ rollouts }) => rollouts.some(({ generation }) => generation > destination.generation))
    .flatMap(({ rollouts }) => rollouts.slice(rollouts.findLastIndex(wentBadly) + 1))
    .reverse();
}

/** Whether a version has failed. Whoever applies it again tries it once more, and does not go back to what worked. */
function hasFailed(rollouts: readonly RolloutHistoryRecord[]): boolean {
  const last = rollouts.at(-1);
  return rollouts.every(({ current }) => current === 0) || last !== undefined && wentBadly(last);
}

function wentBadly({ died, heldBy = "" }: RolloutHistoryRecord): boolean {
  return died !== undefined || FAILED_CANARY_HOLDS.has(heldBy);
}

function isTarget(resource: StagedResource, device: Device): boolean {
  // Several releases can select a device, and only the one with the highest priority targets it.
  if (resource.kind === "AgentRelease") return device.status?.desiredRelease === resource.metadata.name;
  return isPlacedOn(resource, device);
}
