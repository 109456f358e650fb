/**
 * `FleetDeployment`: containers that part of the fleet should run, and its per-device documents.
 *
 * A device's desired state is one entry per deployment, plus a generation that proves the set complete. A snapshot
 * without the generation removes nothing. The device reports one status per deployment.
 *
 * @module
 */
import { type Decoded, integer, list, object, oneOf, optional } from "./codec.ts";
import { needsLaterAgent } from "./container_content.ts";
import { detail, deviceId, instant, reason, resourceName, uuid } from "./formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "./limits.ts";
import { allowedGroups, targetSelector } from "./placement.ts";
import { containerName, type PodmanV0, podmanV0 } from "./podman_workload.ts";
import { conditions, observedGeneration, type StoredResource } from "./resource.ts";
import { described } from "./schema.ts";

/** Decodes the spec of a deployment. */
export const fleetDeploymentSpec = object({ allowedGroups, targetSelector, podmanV0 });
/** The spec of a deployment. */
export type FleetDeploymentSpec = Decoded<typeof fleetDeploymentSpec>;

/** Decodes the status of a deployment: counts and one bounded error, never a list of devices. */
export const fleetDeploymentStatus = object({
  targets: described("Devices that it is placed on.", integer(0)),
  ready: described("Targets that report 'ready' for their desired generation.", integer(0)),
  failed: described("Targets that report 'failed' for their desired generation.", integer(0)),
  pending: described("All other targets: in progress, or yet to report.", integer(0)),
  lastError: described("Latest error of any target, with the device's id.", optional(detail)),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a deployment. */
export type FleetDeploymentStatus = Decoded<typeof fleetDeploymentStatus>;

/** A stored deployment. */
export type FleetDeployment = StoredResource<"FleetDeployment", FleetDeploymentSpec, FleetDeploymentStatus>;

/** Last token of the key that holds a device's generation. */
export const GENERATION_TOKEN = "_generation";

/** Decodes a device's generation: the operator writes it after the entries that it counts. */
export const desiredGeneration = object({
  schema: integer(1),
  /**
   * Increases whenever the device's entries change. The operator uses the previous value plus one or its clock in ms,
   * whichever is larger, so that it keeps increasing after the bucket is lost or restored.
   */
  generation: integer(1),
  /** The number of entries in a complete snapshot. */
  entries: integer(0),
  updatedAt: instant,
});
/** A device's generation. */
export type DesiredGeneration = Decoded<typeof desiredGeneration>;

/** Schema version of an entry that every agent understands. */
export const DESIRED_ENTRY_SCHEMA = 1;
/**
 * Newest entry schema that this program understands. It is raised for members that must not be ignored: schema 2 adds a
 * container's `limits`, `healthCheck` and `secrets`.
 */
export const DESIRED_ENTRY_SCHEMA_NEWEST = 2;

/**
 * The oldest entry schema that can express a workload. Older agents thus run what they fully understand, and nothing
 * else.
 *
 * @param workload The workload
 */
export function entrySchemaOf(workload: PodmanV0): number {
  return needsLaterAgent(workload) ? DESIRED_ENTRY_SCHEMA_NEWEST : DESIRED_ENTRY_SCHEMA;
}

const header = {
  schema: integer(1),
  /** UID of the deployment, which is also the last token of the key. */
  deploymentId: uuid,
  name: resourceName,
  /** Generation of the deployment's spec. */
  generation: integer(1),
};

/** Decodes the header common to all desired-state entries. */
export const desiredEntry = object(header);
/** The header common to all desired-state entries. */
export type DesiredEntry = Decoded<typeof desiredEntry>;

/**
 * Decodes the entry of a `FleetDeployment`. A device reports an entry with an unknown workload or a newer schema in its
 * status, and leaves that deployment's containers alone.
 */
export const desiredDeployment = object({ ...header, podmanV0 });
/** The entry of a `FleetDeployment`. */
export type DesiredDeployment = Decoded<typeof desiredDeployment>;

/**
 * Phases of a deployment on a device. A `failed` one is retried with backoff; one being removed stays `progressing`
 * until it is gone.
 */
export const DEPLOYMENT_PHASES = ["pending", "progressing", "ready", "failed"] as const;
/** One of {@link DEPLOYMENT_PHASES}. */
export type DeploymentPhase = (typeof DEPLOYMENT_PHASES)[number];

/**
 * States of a container: not yet created, pulling its image, running, waiting for a restart by Podman or the agent,
 * exited successfully with no restart due, or failed.
 */
export const CONTAINER_STATES = ["pending", "pulling", "running", "restarting", "completed", "failed"] as const;
/** One of {@link CONTAINER_STATES}. */
export type ContainerState = (typeof CONTAINER_STATES)[number];

/** The deployment and container reasons that this version reports; newer devices may report others. */
export const DEPLOYMENT_REASONS = [
  "Waiting",
  "Pulling",
  "Changing",
  "Removing",
  "ImageUnavailable",
  "NameTaken",
  "SecretMissing",
  "CreateFailed",
  "RenameFailed",
  "StartFailed",
  "StopFailed",
  "RemoveFailed",
  "ContainerStarting",
  "ContainerUnhealthy",
  "ContainerRestarts",
  "ContainerEnded",
  "ContainerFailed",
  "ContainerPaused",
  "ContainerBusy",
  "UnknownWorkload",
  "InvalidWorkload",
  "EntryUnreadable",
  "TooManyContainers",
  "PodmanDisabled",
] as const;
/** One of {@link DEPLOYMENT_REASONS}. */
export type DeploymentReason = (typeof DEPLOYMENT_REASONS)[number];

/**
 * Decodes a status in `deployment-status`, keyed `<device>.<deployment UID>`. The device writes it on transitions only,
 * and deletes it once the deployment and its containers are gone.
 */
export const deploymentStatus = object({
  schema: integer(1),
  deviceId,
  /** UID of the deployment, which is also the last token of the key. */
  deploymentId: uuid,
  /** Absent where the entry cannot be read. */
  name: optional(resourceName),
  /** Generation of the desired-state entry that this status is about; absent where the entry cannot be read. */
  generation: optional(integer(1)),
  phase: oneOf(DEPLOYMENT_PHASES),
  /** Why, for every phase but `ready`. */
  reason: optional(reason),
  /** Latest error, with the container's name. */
  error: optional(detail),
  /** In the order of the deployment. */
  containers: list(
    object({ name: containerName, state: oneOf(CONTAINER_STATES), reason: optional(reason) }),
    DEPLOYMENT_CONTAINERS_MAX,
  ),
  /** When the deployment entered this phase. */
  since: instant,
  updatedAt: instant,
});
/** A deployment status. */
export type DeploymentStatus = Decoded<typeof deploymentStatus>;
