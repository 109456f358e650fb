/**
 * A request to restart containers, its answer, and its record in the history. A request contains names and a time only,
 * so it cannot make a device run anything but the containers that its deployments have given it.
 *
 * @module
 */
import { type Decoded, flag, integer, list, object, oneOfOr, optional } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { detail, deviceId, instant, resourceName, uuid } from "../core/formats.ts";
import { changeAuthor } from "./history_records.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../core/limits.ts";
import { described } from "../core/schema.ts";
import { containerName } from "../containers/podman_workload.ts";

export const RESTART_SCHEMA = 1;
/** Maximum size of a request, in bytes. */
export const RESTART_REQUEST_MAX_BYTES = 1_024;
/** Maximum size of an answer, in bytes. */
export const RESTART_ANSWER_MAX_BYTES = 16 * 1_024;
/** How long after a request a device may still begin the restart, in ms. */
export const RESTART_BEGINS_WITHIN_MS = 30_000;
/** How long after beginning a restart a device answers although containers are still stopping, in ms. */
export const RESTART_ANSWERS_EARLY_MS = 35_000;

const target = {
  deployment: described("The name of the deployment.", resourceName),
  container: described("Absent for all containers of the deployment.", optional(containerName)),
  recreate: described(
    "Whether the containers are removed and created again, with their volumes. An agent whose device info " +
      "lacks 'recreate' ignores it.",
    optional(flag),
  ),
};

export const restartRequest = object({
  schema: integer(1, RESTART_SCHEMA),
  ...target,
  expiresAt: described(
    "The device does not begin after this time, by the broker's clock, because a link that stalls delivers a " +
      "request late.",
    instant,
  ),
});
export type RestartRequest = Decoded<typeof restartRequest>;
export type RestartTarget = Pick<RestartRequest, "deployment" | "container" | "recreate">;

const containerNames = list(containerName, DEPLOYMENT_CONTAINERS_MAX);

const problem = object({
  reason: described(
    "After 'NotFound' or 'Busy', the device has touched no container. 'Exited' means that a container did not " +
      "stay up. Any other reason is read as 'Failed'.",
    oneOfOr(["NotFound", "Busy", "Failed", "Exited"], "Failed"),
  ),
  message: described("The same for people.", detail),
});

export const restartAnswer = object({
  schema: integer(1, RESTART_SCHEMA),
  restarted: described("The containers that the device has started again.", containerNames),
  waiting: described(
    "The containers that it has stopped, and starts once their dependencies allow it.",
    containerNames,
  ),
  stopSecondsLeft: described(
    "Set if the device answers early, because containers are still stopping: how long the present stop may yet " +
      "take. The restart goes on, and 'waiting' names all its containers.",
    optional(integer(0)),
  ),
  killed: described(
    "The containers that it has killed, because they had not stopped within their timeout. An early answer names none.",
    optional(containerNames),
  ),
  problem: described("What went wrong.", optional(problem)),
});
export type RestartAnswer = Decoded<typeof restartAnswer>;

export const restartRecord = object({
  schema: integer(1),
  id: uuid,
  deviceId,
  ...target,
  at: instant,
  author: changeAuthor,
  /**
   * How the restart ended. The record is written before the request is sent, and stays `Unanswered` if no answer comes.
   * `Begun` means that the device has answered during a long stop, so that the end is unknown.
   */
  outcome: oneOfOr(["Unanswered", "Begun", "Restarted", "Refused", "Failed"], "Unanswered"),
  message: optional(detail),
});
export type RestartRecord = Decoded<typeof restartRecord>;

export type RestartScope = { readonly deviceId: string } | { readonly deployment: string };

/** The key of a restart's record in `task-history`. It uses a digest of the deployment's name, which may have dots. */
export function restartKey({ deployment, deviceId, id }: RestartRecord): string {
  return `restart.${canonicalDigest({ name: deployment })}.${deviceId}.${id}`;
}

/** Key filter for the records of one device, or of one deployment name. */
export function restartFilter(scope: RestartScope): string {
  return "deviceId" in scope
    ? `restart.*.${scope.deviceId}.*`
    : `restart.${canonicalDigest({ name: scope.deployment })}.>`;
}
