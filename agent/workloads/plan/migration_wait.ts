/**
 * Decides which new containers get extra time for their first health check, because they may be migrating data. A
 * rollback during that time would start the old program on half-migrated data. This module does no I/O.
 *
 * A newer version waits until the startup check has ended, so that it interrupts no migration. Only an exit of the
 * container, an undo or the removal of the deployment ends the wait sooner.
 *
 * @module
 */
import { containerContent } from "../../../contracts/containers/container_content.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { canonicalJson } from "../../../contracts/core/canonical_json.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { successorName } from "../container_labels.ts";
import { MIGRATION_WAIT_MS } from "./deployment_record.ts";
import type { ChangePlan, Incoming } from "./plan_change.ts";

/**
 * How long a new program may take to become healthy if the manifest leaves `rollBack` out, in ms. Most applications have
 * a writable volume, and a bad version keeps them down for this long.
 */
const DEFAULT_MIGRATION_WAIT_MS = 10 * 60_000;

/**
 * How long a new container may take to pass its first health check, in ms. Zero if only the check's own limit applies.
 *
 * @param container The container, once it exists. It can show that an unchanged tag names another image now
 */
export function migrationWaitMs(change: ChangePlan, { wanted }: Incoming, container?: EngineContainer): number {
  const { isGoingBack, replaced, workload } = change;
  if (workload.rollBack || isGoingBack || wanted.healthCheck === undefined) return 0;
  if (workload.awaitsMigration) return MIGRATION_WAIT_MS;
  const before = replaced?.containers.find(({ name }) => name === wanted.name);
  const imageId = replaced?.imageIds?.[wanted.name];
  const hasMovedTag = imageId !== undefined && container !== undefined && container.imageId !== imageId;
  return before && programOf(before) === programOf(wanted) && !hasMovedTag ? 0 : DEFAULT_MIGRATION_WAIT_MS;
}

/** Whether any of these new containers gets extra time. */
export function mayMigrate(change: ChangePlan, slots: readonly Incoming[]): boolean {
  return slots.some((slot) => migrationWaitMs(change, slot) > 0);
}

function programOf(container: WorkloadContainer): string {
  const { command = null, entrypoint = null, image } = containerContent(container);
  return canonicalJson({ command, entrypoint, image });
}

/**
 * Whether a container that is not healthy has outlasted its health check's own limit. The time matters too, because a
 * check that hangs never makes its container unhealthy.
 */
export function isOverdue(
  wanted: WorkloadContainer,
  { health }: Pick<EngineContainer, "health">,
  runsMs: number,
): boolean {
  const { healthCheck } = containerContent(wanted);
  if (healthCheck === undefined || health === "healthy") return false;
  const { intervalS, retries, startPeriodS, timeoutS } = healthCheck;
  return health === "unhealthy" || runsMs > (startPeriodS + (retries + 1) * (intervalS + timeoutS)) * 1_000;
}

/**
 * Names the new containers that are overdue, and still run only because they may be migrating data.
 *
 * @param nowMs The time by the device's clock
 */
export function overdueSuccessors(change: ChangePlan, listed: readonly EngineContainer[], nowMs: number): string[] {
  return change.incoming.filter((slot) => {
    const container = listed.find(({ name, phase }) => phase === "running" && name === successorName(slot.owner));
    if (container === undefined || migrationWaitMs(change, slot, container) === 0) return false;
    return isOverdue(slot.wanted, container, nowMs - container.startedAtS * 1_000);
  }).map(({ wanted }) => wanted.name);
}
