/**
 * `FleetDeployment`: containers that part of the fleet should run, and its per-device documents.
 *
 * A device's desired state has one entry per deployment, plus a document (the generation) that says how many entries
 * there are, and so proves the set complete. If a snapshot of the desired state lacks that document, the device removes
 * nothing. The device reports one status per deployment.
 *
 * @module
 */
import { changeWindow, windowStatus } from "./change_window.ts";
import { type Decoder, flag, integer, list, object, oneOf, optional, text } from "../core/codec.ts";
import { detail, deviceId, instant, reason, resourceName, shortText, uuid } from "../core/formats.ts";
import {
  DEPLOYMENT_CONTAINERS_MAX,
  IMAGE_MAX_CHARS,
  IN_FLIGHT_MAX,
  SOAK_MAX_S,
  VOLUME_PATH_MAX_CHARS,
} from "../core/limits.ts";
import { allowedGroups, type TargetSelector, targetSelector } from "../resources/placement.ts";
import { containerName, type PodmanV0, podmanV0, PULL_POLICIES } from "../containers/podman_workload.ts";
import { type AppliedPlacement, appliedPlacement, type RetainedDevices, retainedDevices } from "./removal.ts";
import { type Condition, conditions, observedGeneration, type StoredResource } from "../resources/resource.ts";
import { type RolloutStatus, rolloutStatus } from "../rollouts/rollout_record.ts";
import { type LastOutage, lastOutage } from "../resources/last_outage.ts";
import { described } from "../core/schema.ts";
import { type DeviceValues, deviceValues, registryLogins } from "../containers/secrets.ts";
import { waitForOffline } from "../resources/spec_fields.ts";
import { type SecretProblem, secretProblems, type ValueChange, valueChange } from "../rollouts/value_change.ts";

/** Decodes the spec of a deployment. It ignores unknown fields; `validateManifest` finds typos. */
export const fleetDeploymentSpec: Decoder<FleetDeploymentSpec> = object({
  allowedGroups,
  targetSelector,
  podmanV0,
  revision: described("Raise it to start the rollout over. By default 1.", optional(integer(1))),
  paused: described("While true, no more devices get the workload.", optional(flag)),
  soakSeconds: described(
    "How long the canaries and the first wave must run the workload without a restart. By default 90.",
    optional(integer(0, SOAK_MAX_S)),
  ),
  maxInFlight: described(
    "How many online devices may change at once. By default only the waves limit that.",
    optional(integer(1, IN_FLIGHT_MAX)),
  ),
  rollBack: described(
    "Whether a device rolls back a workload that keeps crashing. By default it does, unless a volume is writable and has no 'file'.",
    optional(flag),
  ),
  waitForOffline,
  window: described("The hours in which a device may start a change. By default, at any time.", optional(changeWindow)),
  skipWindowFor: described(
    "The digest of one workload that does not wait for the window, as 'fleetctl deployment skip-window' sets it.",
    optional(shortText),
  ),
  skipWindowForValuesBefore: described(
    "Secrets and labels that were edited up to this time do not wait for the window. 'skip-window' sets it too.",
    optional(instant),
  ),
  acknowledgedHold: described(
    "Set it to status.rollout.hold.id to proceed past that hold, as 'fleetctl deployment proceed' does. " +
      "The id in the Stalled condition, such as removal-7, confirms a pending removal of its containers.",
    optional(shortText),
  ),
});
/** The spec of a deployment. */
export type FleetDeploymentSpec = {
  readonly allowedGroups: string[];
  readonly targetSelector: TargetSelector;
  readonly podmanV0: PodmanV0;
  readonly revision?: number;
  readonly paused?: boolean;
  readonly soakSeconds?: number;
  readonly maxInFlight?: number;
  readonly rollBack?: boolean;
  readonly waitForOffline?: boolean;
  readonly window?: {
    readonly days?: ("Sun" | "Mon" | "Tue" | "Wed" | "Thu" | "Fri" | "Sat")[];
    readonly start: string;
    readonly end: string;
    readonly timeZone?: string;
  };
  readonly skipWindowFor?: string;
  readonly skipWindowForValuesBefore?: string;
  readonly acknowledgedHold?: string;
};

/**
 * A `startBy` deadline that is always in the past. The operator writes it when it cannot tell whether the device's
 * containers work. The device may then install the deployment, but replaces existing containers only if they are
 * failing.
 */
export const EXPIRED_START_BY = "1970-01-01T00:00:00.000Z";

/**
 * Decodes an image reference in a status. It is lenient, so that a form of reference which a later release allows does
 * not make a whole status unreadable.
 */
export const reportedImage: Decoder<string> = text({
  what: "an image",
  maxChars: IMAGE_MAX_CHARS,
  pattern: /^[!-~]+$/,
});

const servingWorkload = oneOf(["desired", "previous", "restored", "none"]);

/** Decodes the status of a deployment: counts and one bounded error, never a list of devices. */
export const fleetDeploymentStatus: Decoder<FleetDeploymentStatus> = object({
  targets: described("Devices that it is placed on.", integer(0)),
  ready: described("Targets that report 'ready' for this workload and revision.", integer(0)),
  failed: described("Targets that report 'failed' for this workload and revision.", integer(0)),
  pending: described("All other targets: waiting for their wave, in progress, or yet to report.", integer(0)),
  waiting: described("Pending targets that have not been given this workload yet.", optional(integer(0))),
  unhealthy: described(
    "Online targets whose containers do not run or fail their checks, whichever workload they have.",
    optional(integer(0)),
  ),
  failedReruns: described(
    "Targets on which a previous job has failed to run again after a rollback.",
    optional(integer(0)),
  ),
  savedEdits: described(
    "The local edits that changes have lately displaced from the targets' checkouts.",
    optional(object({
      devices: described("Targets that saved an edit in the four days up to 'lastAt'.", integer(0)),
      lastDevice: described("The target that saved the latest edit.", deviceId),
      lastAt: described("When that target saved it.", instant),
    })),
  ),
  kills: described(
    "The containers that were lately killed at a stop timeout which has not been raised since.",
    optional(object({
      devices: described("Targets that killed a container in the week up to 'lastAt'.", integer(0)),
      lastDevice: described("The target of the latest kill.", deviceId),
      lastAt: described("When that kill was.", instant),
    })),
  ),
  cutAtShutdown: described(
    "The targets whose updater is too old to give a container its stop timeout at a shutdown.",
    optional(object({
      devices: described("How many they are.", integer(0)),
      firstDevice: described("The first of them by name.", deviceId),
    })),
  ),
  outageSince: described("Since when enough targets have been unhealthy to count as an outage.", optional(instant)),
  lastOutage: described("Its last outage, without any current downtime.", optional(lastOutage)),
  hasRun: described(
    "Whether a workload has ever been stable, or ready on a device an hour after its rollout began.",
    optional(flag),
  ),
  lastError: described("Latest error of any target, with the device's id.", optional(detail)),
  lastFailure: described(
    "Where that error happened.",
    optional(object({
      device: described("The device's id.", deviceId),
      serving: described("Which workload serves there. It is 'restored' after a rollback.", optional(servingWorkload)),
    })),
  ),
  rollout: described("The rollout's progress, and what holds it.", optional(rolloutStatus)),
  workloadGeneration: described("The generation that brought this workload and revision.", optional(integer(1))),
  lastGoodGeneration: described(
    "The generation of the last stable workload. New devices run that workload until their wave starts.",
    optional(integer(1)),
  ),
  changedImages: described(
    "The images that the previous stable workload lacks. Absent if it lacks all or none.",
    optional(list(reportedImage, DEPLOYMENT_CONTAINERS_MAX)),
  ),
  valueChange: described(
    "The secret or label that is being rolled out, until it is stable.",
    optional(valueChange),
  ),
  secretProblems: described("Why targets may not have the secrets that you expect.", optional(secretProblems)),
  window: described("The targets that wait for their change window.", optional(windowStatus)),
  placement: described(
    "The groups and labels by which devices were last added and removed.",
    optional(appliedPlacement),
  ),
  retained: described(
    "The devices that keep it for now, because its spec is not accepted or an edit of its targets looks like a typo.",
    optional(retainedDevices),
  ),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a deployment. */
export type FleetDeploymentStatus = {
  readonly targets: number;
  readonly ready: number;
  readonly failed: number;
  readonly pending: number;
  readonly waiting?: number;
  readonly unhealthy?: number;
  readonly failedReruns?: number;
  readonly savedEdits?: { readonly devices: number; readonly lastDevice: string; readonly lastAt: string };
  readonly kills?: { readonly devices: number; readonly lastDevice: string; readonly lastAt: string };
  readonly cutAtShutdown?: { readonly devices: number; readonly firstDevice: string };
  readonly outageSince?: string;
  readonly lastOutage?: LastOutage;
  readonly hasRun?: boolean;
  readonly lastError?: string;
  readonly lastFailure?: { readonly device: string; readonly serving?: "desired" | "previous" | "restored" | "none" };
  readonly rollout?: RolloutStatus;
  readonly workloadGeneration?: number;
  readonly lastGoodGeneration?: number;
  readonly changedImages?: string[];
  readonly valueChange?: ValueChange;
  readonly secretProblems?: SecretProblem[];
  readonly window?: {
    readonly waiting: number;
    readonly downloaded: number;
    readonly openings: {
      readonly timeZone: string;
      readonly devices: number;
      readonly opensAt: string;
      readonly closesAt: string;
    }[];
    readonly absent?: { readonly devices: number; readonly names: string[] };
    readonly noTimeZone?: { readonly devices: number; readonly names: string[] };
    readonly downloadFailed?: { readonly devices: number; readonly names: string[] };
    readonly downloadError?: string;
  };
  readonly placement?: AppliedPlacement;
  readonly retained?: RetainedDevices;
  readonly conditions?: Condition[];
  readonly observedGeneration?: number;
};

/** A stored deployment. */
export type FleetDeployment = StoredResource<"FleetDeployment", FleetDeploymentSpec, FleetDeploymentStatus>;

/** Last token of the key of a device's {@link DesiredGeneration}. */
export const GENERATION_TOKEN = "_generation";

/**
 * Decodes the document that says how many desired-state entries a device has. The operator writes it after those
 * entries.
 */
export const desiredGeneration: Decoder<DesiredGeneration> = object({
  schema: integer(1),
  generation: integer(1),
  entries: integer(0),
  updatedAt: instant,
});
/** Says how many desired-state entries a device has, so that the device can tell whether it has read them all. */
export type DesiredGeneration = {
  readonly schema: number;
  /**
   * Increases whenever the device's entries change. The operator uses the previous value plus one or its clock in ms,
   * whichever is larger, so that it keeps increasing after the bucket is lost or restored.
   */
  readonly generation: number;
  /** The number of entries in a complete snapshot. */
  readonly entries: number;
  /** When the operator wrote it. */
  readonly updatedAt: string;
};

/** The fields that all desired-state entries share. Each field of an entry also needs a line in `entry_schema.ts`. */
const header = {
  schema: integer(1),
  deploymentId: uuid,
  name: resourceName,
  generation: integer(1),
  version: optional(shortText),
  revision: optional(integer(1)),
  rollBack: optional(flag),
  isUndo: optional(flag),
  startBy: optional(instant),
  next: optional(object({
    version: shortText,
    images: list(object({ image: detail, pullPolicy: optional(oneOf(PULL_POLICIES)) }), DEPLOYMENT_CONTAINERS_MAX),
  })),
};

/** Decodes the header common to all desired-state entries. */
export const desiredEntry: Decoder<DesiredEntry> = object(header);
/** The header common to all desired-state entries. */
export type DesiredEntry = {
  readonly schema: number;
  /** UID of the deployment, which is also the last token of the key. */
  readonly deploymentId: string;
  /** The name of the deployment. */
  readonly name: string;
  /** The generation of the deployment's spec that introduced this workload and revision. */
  readonly generation: number;
  /** The digest of the workload, which the device repeats in its status. Earlier operators did not write it. */
  readonly version?: string;
  /** Raised to make a device retry a workload that it rolled back. Default 1. */
  readonly revision?: number;
  /**
   * Whether the device rolls back a workload that keeps crashing soon after a change. Default: yes, unless it writes to
   * a volume.
   */
  readonly rollBack?: boolean;
  /** True if this workload undoes an unfinished change. The device then stops waiting for that change's migration. */
  readonly isUndo?: boolean;
  /** The end of the change window, by the server's clock. After it, the device replaces no containers that run well. */
  readonly startBy?: string;
  /** The workload that waits for the change window. A replacement on hold gets an entry with this and no `podmanV0`. */
  readonly next?: {
    /** The waiting workload's digest. */
    readonly version: string;
    /** The images to download meanwhile. */
    readonly images: {
      /** The image's reference. */
      readonly image: string;
      /** When to pull the image. */
      readonly pullPolicy?: "missing" | "always" | "never";
    }[];
  };
};

/**
 * Decodes a device's desired-state entry for a `FleetDeployment`. If the entry has an unknown workload or a newer
 * schema, the device reports that in its status and leaves the deployment's containers alone.
 */
export const desiredDeployment: Decoder<DesiredDeployment> = object({
  ...header,
  podmanV0,
  values: optional(deviceValues),
  logins: optional(registryLogins),
});
/** A device's desired-state entry for a `FleetDeployment`. */
export type DesiredDeployment = {
  readonly schema: number;
  /** UID of the deployment, which is also the last token of the key. */
  readonly deploymentId: string;
  /** The name of the deployment. */
  readonly name: string;
  /** The generation of the deployment's spec that introduced this workload and revision. */
  readonly generation: number;
  /** The digest of the workload, which the device repeats in its status. Earlier operators did not write it. */
  readonly version?: string;
  /** Raised to make a device retry a workload that it rolled back. Default 1. */
  readonly revision?: number;
  /**
   * Whether the device rolls back a workload that keeps crashing soon after a change. Default: yes, unless it writes to
   * a volume.
   */
  readonly rollBack?: boolean;
  /** True if this workload undoes an unfinished change. The device then stops waiting for that change's migration. */
  readonly isUndo?: boolean;
  /** The end of the change window, by the server's clock. After it, the device replaces no containers that run well. */
  readonly startBy?: string;
  /** The workload that waits for the change window. A replacement on hold gets an entry with this and no `podmanV0`. */
  readonly next?: {
    /** The waiting workload's digest. */
    readonly version: string;
    /** The images to download meanwhile. */
    readonly images: {
      /** The image's reference. */
      readonly image: string;
      /** When to pull the image. */
      readonly pullPolicy?: "missing" | "always" | "never";
    }[];
  };
  /** The containers, with the same fields as in a manifest. */
  readonly podmanV0: PodmanV0;
  /** This device's labels and delivered secrets. Requires schema 4. */
  readonly values?: DeviceValues;
  /** The versions of the logins to the workload's registries, by host. */
  readonly logins?: Record<string, string>;
};

/**
 * The phases of a deployment on a device.
 *
 * - `pending`: The agent has seen the entry, and done nothing yet.
 * - `progressing`: The agent is changing or removing containers.
 * - `ready`: Every container is as desired.
 * - `failed`: The agent cannot apply the entry, and retries with backoff.
 */
export const DEPLOYMENT_PHASES = ["pending", "progressing", "ready", "failed"] as const;
/** One of {@link DEPLOYMENT_PHASES}. */
export type DeploymentPhase = (typeof DEPLOYMENT_PHASES)[number];

/**
 * The states of a container.
 *
 * - `pending`: It has not been created yet.
 * - `pulling`: Its image is being pulled.
 * - `running`: It runs as desired.
 * - `restarting`: It has exited, and Podman or the agent is about to restart it.
 * - `completed`: It has exited with 0, and its policy does not restart it.
 * - `failed`: It is not as desired.
 */
export const CONTAINER_STATES = ["pending", "pulling", "running", "restarting", "completed", "failed"] as const;
/** One of {@link CONTAINER_STATES}. */
export type ContainerState = (typeof CONTAINER_STATES)[number];

/** The deployment and container reasons that this version reports; newer devices may report others. */
export const DEPLOYMENT_REASONS = [
  "Waiting",
  "WaitingForWindow",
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
  "RolledBack",
  "UnknownWorkload",
  "InvalidWorkload",
  "EntryUnreadable",
  "TooManyContainers",
  "PodmanDisabled",
  "NotGranted",
  "PackageMissing",
  "FeatureMissing",
  "HardwareMissing",
  "LabelMissing",
] as const;
/** One of {@link DEPLOYMENT_REASONS}. */
export type DeploymentReason = (typeof DEPLOYMENT_REASONS)[number];

/** The maximum number of saved edits that a status names. */
export const SAVED_EDITS_NAMED_MAX = 32;
/** How many stopping containers a status names, and how many killed ones. */
export const STOPS_NAMED_MAX = 8;
/** The path of a saved copy consists of a volume's name, a number and a path in that volume. */
const editPath = text({ what: "a path", maxChars: 3 * VOLUME_PATH_MAX_CHARS });

/**
 * Decodes a status in `deployment-status`, keyed `<device>.<deployment UID>`. The device writes it on transitions and
 * while a pull progresses, and deletes it once the deployment and its containers are gone.
 */
export const deploymentStatus: Decoder<DeploymentStatus> = object({
  schema: integer(1),
  deviceId,
  deploymentId: uuid,
  name: optional(resourceName),
  generation: optional(integer(1)),
  version: optional(shortText),
  revision: optional(integer(1)),
  values: optional(shortText),
  phase: oneOf(DEPLOYMENT_PHASES),
  reason: optional(reason),
  error: optional(detail),
  failedRerun: optional(detail),
  failedContainer: optional(containerName),
  healthy: optional(flag),
  overdue: optional(flag),
  serving: optional(servingWorkload),
  restartedAfterRollback: optional(flag),
  missed: optional(instant),
  download: optional(
    object({ version: shortText, state: oneOf(["pulling", "done", "failed"]), error: optional(detail) }),
  ),
  limitedBy: optional(reportedImage),
  containers: list(
    object({
      name: containerName,
      state: oneOf(CONTAINER_STATES),
      reason: optional(reason),
      restarts: optional(integer(0)),
      pull: optional(object({ receivedBytes: integer(0), totalBytes: optional(integer(0)) })),
      image: optional(reportedImage),
      digest: optional(shortText),
      imageId: optional(shortText),
      nextImage: optional(reportedImage),
      startedAt: optional(instant),
    }),
    DEPLOYMENT_CONTAINERS_MAX,
  ),
  savedEdits: optional(
    list(
      object({ volume: editPath, path: editPath, copy: editPath, copyVolume: optional(editPath), savedAt: instant }),
      SAVED_EDITS_NAMED_MAX,
    ),
  ),
  moreSavedEdits: optional(integer(1)),
  stopping: optional(list(object({ container: containerName, until: instant }), STOPS_NAMED_MAX)),
  killed: optional(
    list(object({ container: containerName, at: instant, stopTimeoutSeconds: integer(0) }), STOPS_NAMED_MAX),
  ),
  excusedExitAt: optional(instant),
  bootId: optional(shortText),
  since: instant,
  updatedAt: instant,
});
/** A deployment status. */
export type DeploymentStatus = {
  readonly schema: number;
  /** The device that wrote it. */
  readonly deviceId: string;
  /** UID of the deployment, which is also the last token of the key. */
  readonly deploymentId: string;
  /** The name of the deployment. Absent if the entry cannot be read. */
  readonly name?: string;
  /** Generation of the desired-state entry that this status is about; absent where the entry cannot be read. */
  readonly generation?: number;
  /** The desired-state entry's `version`. Unlike `generation`, it stays valid after a restore. */
  readonly version?: string;
  /** The desired-state entry's `revision`. */
  readonly revision?: number;
  /** The first 16 digits of the digest of the entry's `values`, if any. */
  readonly values?: string;
  /** The current phase. */
  readonly phase: DeploymentPhase;
  /** Why the deployment is not `ready`. */
  readonly reason?: string;
  /** Latest error, with the container's name. */
  readonly error?: string;
  /** Why a previous job has failed to run again after a rollback. The deployment can be `ready` all the same. */
  readonly failedRerun?: string;
  /** The container that failed. */
  readonly failedContainer?: string;
  /**
   * Whether the containers that the device has in service run and pass their checks. Until a change has succeeded, those
   * are the previous containers. False while a change waits for an unhealthy container. Absent if nothing has failed, if
   * the device has refused the entry, and from older agents.
   */
  readonly healthy?: boolean;
  /**
   * True while a new container of this workload has outlasted its health check's own limit, and the device waits because
   * the container may be migrating data.
   */
  readonly overdue?: boolean;
  /**
   * Which workload is in service after a failure: the `desired` one, the `previous` one if the change has not replaced it,
   * the one that a rollback has `restored`, or `none` if that one does not start either. Absent from older agents.
   */
  readonly serving?: "desired" | "previous" | "restored" | "none";
  /**
   * True while a container has restarted without running stably, on a device that has rolled back only secrets or labels
   * and so still runs this `generation`. Absent from older agents.
   */
  readonly restartedAfterRollback?: boolean;
  /** The desired-state entry's `startBy`, if the device missed that deadline and kept its containers. */
  readonly missed?: string;
  /** The progress of downloading the images in the desired-state entry's `next`. */
  readonly download?: {
    /** The desired-state entry's `next.version`. */
    readonly version: string;
    /** The state, which stays `failed` during retries. */
    readonly state: "pulling" | "done" | "failed";
    /** Why the download has failed. */
    readonly error?: string;
  };
  /** The registry, such as `docker.io`, whose pull limit is delaying an image. */
  readonly limitedBy?: string;
  /** The containers, in the order of the deployment. */
  readonly containers: {
    /** The container's name in the deployment. */
    readonly name: string;
    /** Its current state. */
    readonly state: ContainerState;
    /** Why it is in that state. */
    readonly reason?: string;
    /** How often it has restarted in total. */
    readonly restarts?: number;
    /** Set while its image is pulled. */
    readonly pull?: {
      /** Bytes received of the layers that the device lacked. */
      readonly receivedBytes: number;
      /** The size of the missing layers. Absent if Podman downloads them; such a download cannot resume. */
      readonly totalBytes?: number;
    };
    /**
     * The container's image, as the workload names it. If the container does not exist yet, the image that it will get.
     * Older agents omit this and the container's later fields, as does a status that would be too large.
     */
    readonly image?: string;
    /** The image's manifest digest, such as `sha256:` and 64 digits, if Podman knows it. */
    readonly digest?: string;
    /** The first 12 digits of Podman's image ID. Unlike the digest, it does not depend on how the image arrived. */
    readonly imageId?: string;
    /** The new image of a pending or failed change, if it differs. */
    readonly nextImage?: string;
    /** When the container last started, by the device's clock. Absent unless it is running. */
    readonly startedAt?: string;
  }[];
  /** The local edits that changes have displaced from the deployment's checkouts, newest first. */
  readonly savedEdits?: {
    /** The volume with the `checkout`. */
    readonly volume: string;
    /** The file's path in that volume. */
    readonly path: string;
    /** The path of the saved copy in every container that has the checkout, or else in `copyVolume`. */
    readonly copy: string;
    /** The volume that holds the copy. Set only if no container of the deployment has the checkout any more. */
    readonly copyVolume?: string;
    /** When the change displaced the edit, by the device's clock. */
    readonly savedAt: string;
  }[];
  /** How many older saved edits `savedEdits` has no room for. */
  readonly moreSavedEdits?: number;
  /** The containers that have had their stop signal for some seconds, and have not exited yet. */
  readonly stopping?: {
    /** The container's name in the deployment. */
    readonly container: string;
    /** When the container is killed, by the device's clock. */
    readonly until: string;
  }[];
  /** The containers whose last stop has ended with a kill at their timeout, within the last week. */
  readonly killed?: {
    /** The container's name in the deployment. */
    readonly container: string;
    /** When the container was killed, by the device's clock. */
    readonly at: string;
    /** The time that it had. */
    readonly stopTimeoutSeconds: number;
  }[];
  /**
   * When a container last exited while a dependency was being replaced or started, or started again after such an
   * exit, by the device's clock. That is no failure, but each new value starts the device's soak over. Absent from
   * older agents.
   */
  readonly excusedExitAt?: string;
  /**
   * The boot in which the agent wrote the status, so that a task can recognize statuses from before its reboot. Absent
   * from older agents.
   */
  readonly bootId?: string;
  /** When the deployment entered this phase. */
  readonly since: string;
  /** When the agent wrote it. */
  readonly updatedAt: string;
};
