/**
 * Why a run has failed, in one line that names devices.
 *
 * @module
 */
import { FLEET_SIZE_MAX, NAMED_DEVICES_MAX } from "../../contracts/limits.ts";
import { APT_FULL_UPGRADE_V1 } from "../../contracts/system_upgrade.ts";
import type { TaskRunReason, TaskRunSpec } from "../../contracts/task_run.ts";
import type { LeftOutDevice, RunTargets } from "../../fleet/tasks/targets.ts";

/**
 * Names some things, the first ones where they are many.
 *
 * @param names The names
 */
export function someNames(names: readonly string[]): string {
  const more = names.length - NAMED_DEVICES_MAX;
  return names.slice(0, NAMED_DEVICES_MAX).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

function withReasons(devices: readonly LeftOutDevice[]): string {
  return someNames(devices.map(({ id, reason }) => `${id} (${reason})`));
}

/**
 * Why a run could not be planned.
 *
 * @param reason The reason of its status
 * @param spec Its spec
 * @param targets What was found; null when nobody could look for targets
 * @param lastError What kept it from being planned until now, if anything did
 */
export function planningFailureText(
  reason: TaskRunReason,
  { targetSelector }: Pick<TaskRunSpec, "targetSelector">,
  targets: RunTargets | null,
  lastError: string | undefined,
): string {
  const leftOut = targets?.leftOut ?? [];
  switch (reason) {
    case "DeadlineExceeded":
      return `the deadline passed before the plan could be made${lastError === undefined ? "" : `: ${lastError}`}`;
    case "TooManyTargets":
      return `more than ${FLEET_SIZE_MAX} devices match`;
    case "CanaryIncapable":
      return `canaries that cannot be upgraded: ${withReasons(leftOut.filter(({ isCanary }) => isCanary))}`;
    default:
      if (targetSelector.matchExpressions !== undefined) {
        return "targetSelector.matchExpressions is not supported, so that no device matches";
      }
      return `no authorized device with the capability ${APT_FULL_UPGRADE_V1} matches` +
        (leftOut.length === 0 ? "" : `; left out: ${withReasons(leftOut)}`);
  }
}
