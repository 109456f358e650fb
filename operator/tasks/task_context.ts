/**
 * What the parts that work on runs share.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { Device } from "../../contracts/device_resource.ts";
import { FleetError } from "../../contracts/errors.ts";
import type { TaskRun } from "../../contracts/task_run.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { GroupAnswers, GroupSource } from "../devices/group_source.ts";
import { isAuthorized } from "../../fleet/tasks/run_state.ts";
import type { FleetCache } from "../devices/fleet_cache.ts";
import type { WatchedTime } from "../runtime/connection_keeper.ts";
import type { ResourceStore } from "../../fleet/stores/port.ts";
import type { IntentIndex } from "./intent_index.ts";
import type { RunView } from "./run_view.ts";
import type { TaskWrites } from "./task_writes.ts";

/** What the parts that work on runs share. */
export interface TaskContext {
  readonly fleet: FleetCache;
  readonly runs: RunView;
  readonly intents: IntentIndex;
  readonly store: Pick<ResourceStore, "get" | "list" | "changes">;
  readonly bucket: (name: BucketName) => Promise<KvBucket>;
  readonly writes: TaskWrites;
  readonly groups: GroupSource;
  readonly time: Pick<WatchedTime, "nowMs">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly retry: { readonly minMs: number; readonly maxMs: number };
  /** How long something that is missing may only not be there yet, in ms. */
  readonly settleMs: number;
  /** Looks at a run as soon as possible. */
  readonly look: (runId: string) => void;
}

/** The error of a group source that cannot say who is authorized; planning and release are tried again. */
export const GROUPS_UNKNOWN = "E_TASK_GROUPS_UNKNOWN";

/**
 * Whether a run may be released to a device, as far as the watches have told: that costs no request.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} when that cannot be known, whatever the cause
 */
export async function seemsAuthorized(
  { fleet, groups }: Pick<TaskContext, "fleet" | "groups">,
  { spec: { allowedGroups } }: TaskRun,
  deviceId: string,
): Promise<boolean> {
  const record = fleet.device(deviceId);
  const problem = record?.deviceProblem ?? null;
  if (problem !== null) throw groupsUnknown(deviceId, new Error(problem));
  return isAuthorized(allowedGroups, await groupsOf(groups, record?.device ?? null, deviceId));
}

/**
 * As {@link seemsAuthorized}, for the moment before an intent or the end of a run: store and source of groups are read,
 * since a watch that lags or was lost goes on telling of what was before.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} also while watch and store do not agree: either may be the one that lags
 */
export async function isAuthorizedNow(
  context: Pick<TaskContext, "fleet" | "groups" | "store">,
  run: TaskRun,
  deviceId: string,
): Promise<boolean> {
  const seems = await seemsAuthorized(context, run, deviceId);
  let device;
  let answers;
  try {
    [device, answers] = await Promise.all([context.store.get("Device", deviceId), context.groups.read([deviceId])]);
  } catch (error) {
    throw groupsUnknown(deviceId, error);
  }
  if (isAuthorized(run.spec.allowedGroups, await groupsOf(answers, device, deviceId)) === seems) return seems;
  throw groupsUnknown(deviceId, new Error("they have changed, and not everybody knows it yet"));
}

/** Groups of a device; null for one that is not there any more. */
async function groupsOf(
  answers: GroupAnswers,
  device: Device | null,
  deviceId: string,
): Promise<readonly string[] | null> {
  try {
    return device === null ? null : await answers.groupsOf(device);
  } catch (error) {
    throw groupsUnknown(deviceId, error);
  }
}

/** The error of {@link GROUPS_UNKNOWN}. */
export function groupsUnknown(whose: string, cause: unknown): FleetError {
  return new FleetError(`Cannot know the groups of ${whose}`, {
    code: GROUPS_UNKNOWN,
    retry: "transient",
    failureClass: "environment",
    cause,
  });
}
