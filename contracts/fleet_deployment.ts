/**
 * `FleetDeployment`: containers that a part of the fleet should run (DESIGN 3).
 *
 * @module
 */
import { type Decoded, integer, list, object, oneOf, optional } from "./codec.ts";
import { needsLaterAgent } from "./container_content.ts";
import { detail, deviceId, instant, reason, resourceName, uuid } from "./formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "./limits.ts";
import { allowedGroups, targetSelector } from "./placement.ts";
import { containerName, type PodmanV0, podmanV0 } from "./podman_workload.ts";
import { conditions, type StoredResource } from "./resource.ts";

/** Decodes the spec of a deployment. */
export const fleetDeploymentSpec = object({ allowedGroups, targetSelector, podmanV0 });
/** The spec of a deployment. */
export type FleetDeploymentSpec = Decoded<typeof fleetDeploymentSpec>;

/** Decodes the status of a deployment: counts and one bounded error, never a list of devices. */
export const fleetDeploymentStatus = object({
  /** Devices that it is placed on. */
  targets: integer(0),
  /** Targets whose status says `ready` for the generation that they were told. */
  ready: integer(0),
  /** Targets whose status says `failed` for that generation. */
  failed: integer(0),
  /** All other targets: under way, or not heard of yet. */
  pending: integer(0),
  /** Latest error of any target, with the device's id. */
  lastError: optional(detail),
  conditions: optional(conditions),
  observedGeneration: optional(integer(0)),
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
   * Rises with every change of the device's entries. The operator takes the larger of the last one plus one and its clock
   * in ms, so that it goes on above what devices hold when the bucket was lost or restored.
   */
  generation: integer(1),
  /** Entries that a complete snapshot has. */
  entries: integer(0),
  updatedAt: instant,
});
/** A device's generation. */
export type DesiredGeneration = Decoded<typeof desiredGeneration>;

/** Schema version of an entry that every agent understands. */
export const DESIRED_ENTRY_SCHEMA = 1;
/**
 * Newest schema version of an entry that this program understands. It is raised with what must not be ignored: 2 came with
 * `limits`, `healthCheck` and `secrets` of a container.
 */
export const DESIRED_ENTRY_SCHEMA_NEWEST = 2;

/**
 * The schema version of a workload's entry: the oldest one that says all of it, so that no agent is asked for more than it
 * must know, and none runs a container without a part of it.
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

/** Decodes what every entry has, whatever workload it describes. */
export const desiredEntry = object(header);
/** What every entry has. */
export type DesiredEntry = Decoded<typeof desiredEntry>;

/**
 * Decodes the entry of a `FleetDeployment`. A device that finds an entry of another workload or of a higher schema says
 * so in its status and leaves the deployment's containers alone.
 */
export const desiredDeployment = object({ ...header, podmanV0 });
/** The entry of a `FleetDeployment`. */
export type DesiredDeployment = Decoded<typeof desiredDeployment>;

/**
 * Where a deployment stands on a device: seen and waiting, being changed, as desired, or not to be had as it is. A
 * `failed` one is tried again with growing pauses; a deployment that is removed stays `progressing` until it is gone.
 */
export const DEPLOYMENT_PHASES = ["pending", "progressing", "ready", "failed"] as const;
/** One of {@link DEPLOYMENT_PHASES}. */
export type DeploymentPhase = (typeof DEPLOYMENT_PHASES)[number];

/**
 * Where a container stands: not made yet, its image on its way, running, waiting for Podman's or the agent's next start,
 * ended well under a policy that does not start it again, or not as desired.
 */
export const CONTAINER_STATES = ["pending", "pulling", "running", "restarting", "completed", "failed"] as const;
/** One of {@link CONTAINER_STATES}. */
export type ContainerState = (typeof CONTAINER_STATES)[number];

/** Reasons of deployments and containers that this program gives; a newer device may give others. */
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

/** Decodes a deployment status. */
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
  /** Since when the deployment is in this phase. */
  since: instant,
  updatedAt: instant,
});
/** A deployment status. */
export type DeploymentStatus = Decoded<typeof deploymentStatus>;
