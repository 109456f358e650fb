/**
 * `Device`: the resource for one device. The operator creates it, without groups, from the first device info.
 *
 * @module
 */
import { UPGRADE_PHASES, type UpgradePhase } from "../releases/agent_upgrade.ts";
import { type Decoder, flag, integer, list, object, oneOf, optional } from "../core/codec.ts";
import { type DeviceHold, deviceHold, reasonText, type WorkloadSupport, workloadSupport } from "../devices/device.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import {
  type Architecture,
  architecture,
  detail,
  deviceId,
  groups,
  instant,
  reason,
  resourceName,
  sha256Hex,
  shortText,
  uuid,
  version,
} from "../core/formats.ts";
import { blockedCauses } from "../devices/device_blockers.ts";
import { type Inventory, inventory } from "../devices/inventory.ts";
import { tokenId } from "./joining.ts";
import {
  CAPABILITIES_MAX,
  EARLIER_FAILURES_MAX,
  FAILED_IDENTITIES_MAX,
  MOUNTS_MAX,
  NOT_RETRIED_MAX,
  TIED_RELEASES_MAX,
} from "../core/limits.ts";
import { type DiskUse, diskUse } from "../devices/machine_health.ts";
import { READINESS_STEPS, type ReadinessStep } from "../devices/readiness.ts";
import { type Condition, conditions, observedGeneration, type StoredResource } from "../resources/resource.ts";
import { type LastOutage, lastOutage } from "../resources/last_outage.ts";
import { described } from "../core/schema.ts";
import { writtenTime } from "../resources/spec_fields.ts";
import { GOOD_BINARIES_MAX } from "../rollouts/wave_limits.ts";
import { settingsText, type UndoneSettings, undoneSettings } from "../devices/settings.ts";
import { type UpgradeTrial, upgradeTrial } from "../devices/upgrade_trial.ts";

/** How many earlier agents a device's status lists. */
export const EARLIER_AGENTS_MAX = 4;

/** Label that always equals the device's id. */
export const DEVICE_ID_LABEL = "device-id";

/**
 * The annotation in which `fleetctl device replace` tells the operator what a device's predecessor ran. Its value has one
 * word for each deployment: `UID/GENERATION/VERSION`. If the predecessor had kept an earlier workload than its entry's, the
 * word is `UID/GENERATION//IMAGES`, with the latest generation that it can have had and short digests of its images.
 *
 * On a device that `fleetctl` has retired, the annotation says what that device itself ran.
 */
export const PREDECESSOR_ANNOTATION = "fleet.nationtech.io/predecessor-ran";

/** Decodes the spec of a device. It ignores unknown fields; `validateManifest` finds typos. */
export const deviceSpec: Decoder<DeviceSpec> = object({
  groups: described("The groups that authorize the device. Nothing targets a device without groups.", groups),
  confirmedAt: described(
    "When 'fleetctl device confirm' declared that only one machine has this id.",
    optional(writtenTime),
  ),
  hold: described(
    "Stops new upgrades, tasks and container changes for a while.",
    optional(object({
      reason: described("Why, for whoever wonders about this device.", reasonText),
      until: described("When the hold ends by itself, at most 90 days after it is set.", writtenTime),
    })),
  ),
  metered: described(
    "Whether the device pays for its traffic. If so, it reports every 15 minutes while nothing changes.",
    optional(flag),
  ),
  retired: described(
    "Takes the device out of all its groups, whatever their source.",
    optional(object({
      at: described("When it was retired.", writtenTime),
      reason: described("Why it was retired.", optional(reasonText)),
      replacedBy: described("The device that took over its groups and labels.", optional(deviceId)),
      revokedAt: described(
        "When 'fleetctl device revoke' locked it out. Setting this revokes nothing.",
        optional(writtenTime),
      ),
    })),
  ),
});
/** The spec of a device. */
export type DeviceSpec = {
  readonly groups: string[];
  readonly confirmedAt?: string;
  readonly hold?: DeviceHold;
  readonly metered?: boolean;
  readonly retired?: {
    readonly at: string;
    readonly reason?: string;
    readonly replacedBy?: string;
    readonly revokedAt?: string;
  };
};

/** A device's liveness, based only on the broker's receive times; `Unknown` until a heartbeat is due. */
export const LIVENESS = ["Online", "Stale", "Lost", "Unknown"] as const;
/** One of {@link LIVENESS}. */
export type Liveness = (typeof LIVENESS)[number];

/** Decodes a device's current upgrade. */
const deviceUpgrade: Decoder<DeviceUpgrade> = object({
  attemptId: described("Identifies the attempt in the device's logs.", optional(uuid)),
  releaseName: described("The release that started it.", optional(resourceName)),
  releaseIdentity: described("The digest of the release's version, artifact and revision.", optional(sha256Hex)),
  targetVersion: described("The version to install.", optional(version)),
  artifactSha256: described("The digest of the binary to install.", optional(sha256Hex)),
  phase: described("The upgrade's current phase.", oneOf(UPGRADE_PHASES)),
  reason: described("Why it is in this phase.", optional(reason)),
  failureClass: described("What kind of failure it was.", optional(oneOf(FAILURE_CLASSES))),
  error: described("What went wrong.", optional(detail)),
  rolledBack: described("Present if the device had switched to the binary, and went back.", optional(flag)),
  downloadedBytes: described("How many bytes it downloaded.", optional(integer(0))),
  startedAt: described("When it started.", instant),
  updatedAt: described("When it last changed.", instant),
});
/** A device's current upgrade. */
export type DeviceUpgrade = {
  readonly attemptId?: string;
  readonly releaseName?: string;
  readonly releaseIdentity?: string;
  readonly targetVersion?: string;
  readonly artifactSha256?: string;
  readonly phase: UpgradePhase;
  readonly reason?: string;
  readonly failureClass?: FailureClass;
  readonly error?: string;
  readonly startedAt: string;
  readonly updatedAt: string;
  readonly rolledBack?: boolean;
  readonly downloadedBytes?: number;
};

/** Decodes an earlier failure of a device. */
const earlierFailure: Decoder<EarlierFailure> = object({
  targetVersion: described("The version that failed.", version),
  artifactSha256: described("The digest of its binary.", sha256Hex),
  releaseName: described("The release that started the attempt.", optional(resourceName)),
  reason: described("Why it failed.", optional(reason)),
  error: described("The start of the error message.", optional(detail)),
  updatedAt: described("When it failed.", instant),
  rolledBack: described("Present if the device had switched to it, and went back.", optional(flag)),
  blocking: described("Whether this failure is why the desired release is Failed.", optional(flag)),
});
/** A failed attempt to upgrade a device's agent, which is no longer the device's latest attempt. */
export type EarlierFailure = {
  readonly targetVersion: string;
  readonly artifactSha256: string;
  readonly releaseName?: string;
  readonly reason?: string;
  readonly error?: string;
  readonly updatedAt: string;
  readonly rolledBack?: boolean;
  readonly blocking?: boolean;
};

/** Maximum length of a device's `absences` and `shortAbsences`. Older programs reject a longer list of `absences`. */
export const ABSENCES_MAX = 8;
/**
 * Maximum length of a device's `earlierAbsences`. Together with `absences`, that covers over two weeks of nights and
 * lunch breaks.
 */
export const EARLIER_ABSENCES_MAX = 24;

const absence = object({
  from: described("When it was found silent.", instant),
  until: described("When it was back.", instant),
});

/** Decodes the status of a device; it is written on transitions only. */
export const deviceStatus: Decoder<DeviceStatus> = object({
  agentVersion: described("The version of the running agent.", optional(version)),
  agentReleaseNumber: described("Which release of Harmony Fleet the agent is from: 6 for 0.6.", optional(integer(1))),
  form: described("The agent's build type: compiled, script or source.", optional(shortText)),
  arch: described("The device's architecture.", optional(architecture)),
  os: described(
    "The operating system.",
    optional(object({
      name: described("The distribution.", shortText),
      version: described("The distribution's version.", shortText),
      kernel: described("The kernel release.", shortText),
    })),
  ),
  inventory: described("What the device says about its machine. Nothing verifies it.", optional(inventory)),
  joined: described(
    "How the device got its key. Absent unless it joined with a token.",
    optional(object({
      tokenId: described("The id of the join token.", tokenId),
      at: described("When it asked to join.", instant),
    })),
  ),
  systemUpgradedAt: described("When a system upgrade last succeeded on it.", optional(instant)),
  keptPackages: described("How many packages that upgrade kept back, besides phased updates.", optional(integer(1))),
  systemChangedAt: described("When a system upgrade last changed its packages, even if it failed.", optional(instant)),
  rebootOrderedAt: described("When it last began a reboot that a task ordered.", optional(instant)),
  updaterVersion: described("The version of the updater.", optional(version)),
  updaterReleaseNumber: described("Which release of Harmony Fleet the updater is from.", optional(integer(1))),
  packageProblem: described("Why the installed updater package has not taken over.", optional(detail)),
  undoneSettings: described("The settings that failed their trial, and were undone.", optional(undoneSettings)),
  settingsProblem: described("Why a grant or another part of the settings is not in effect.", optional(settingsText)),
  upgradeTrial: described("Present if the trial of system upgrades is turned on.", optional(upgradeTrial)),
  supportProblem: described("Why the agent cannot use support.json.", optional(detail)),
  capabilities: described("What the updater supports.", optional(list(shortText, CAPABILITIES_MAX))),
  workloads: described("The agent's support for deployments.", optional(workloadSupport)),
  binarySha256: described("SHA-256 of the binary that its agent runs.", optional(sha256Hex)),
  step: described("The agent's startup step, unless it is 'ready'.", optional(oneOf(READINESS_STEPS))),
  blocked: described("What is blocking that startup step.", optional(detail)),
  blockedBy: described("What blocks a ready agent, such as 'podman'.", optional(blockedCauses)),
  liveness: described("Whether heartbeats are arriving.", oneOf(LIVENESS)),
  livenessSince: described("When the liveness last changed.", instant),
  absences: described(
    "The last times that it was offline for half an hour or more, newest last.",
    optional(list(absence, ABSENCES_MAX)),
  ),
  earlierAbsences: described(
    "The absences before those, newest last. They show its weekly hours.",
    optional(list(absence, EARLIER_ABSENCES_MAX)),
  ),
  shortAbsences: described(
    "The last times that it was offline for less than half an hour, newest last.",
    optional(list(absence, ABSENCES_MAX)),
  ),
  applications: described(
    "Present while the device is online and its applications do not run.",
    optional(object({
      reason: described("Installing, InstallOverdue, Unhealthy or PodmanUnreachable.", reason),
      since: described("Since when the device has been installing, or down.", instant),
    })),
  ),
  lastOutage: described("The last outage of its applications, without any current downtime.", optional(lastOutage)),
  heartbeatIntervalMs: described("The interval that its last heartbeat announced, if any.", optional(integer(1))),
  credentialsExpireAt: described("When the first of its credentials and certificates expires.", optional(instant)),
  fullDisks: described(
    "Mount points with too little free space for an upgrade.",
    optional(list(shortText, MOUNTS_MAX)),
  ),
  diskNearlyFull: described("Whether a disk is over 90% full. Cleared at 88%.", optional(flag)),
  diskUse: described("What takes the space of that disk. Small changes are not recorded.", optional(diskUse)),
  memoryLow: described("Whether the device stays short of memory.", optional(flag)),
  tooHot: described("Whether the device stays too hot.", optional(flag)),
  clockWrong: described("Whether the device's clock is too far from the server's for an upgrade.", optional(flag)),
  restartingSince: described(
    "When the agent was found to restart again and again. Cleared once it keeps running.",
    optional(instant),
  ),
  upgrade: described("The current or last agent upgrade.", optional(deviceUpgrade)),
  quarantined: described("Whether the device refuses every attempt until root repairs it.", flag),
  desiredRelease: described("The release that the device should run.", optional(resourceName)),
  desiredReason: described("The device's progress towards its release, or why it has none.", optional(reason)),
  tiedReleases: described(
    "Releases tied for the highest priority, sorted by name.",
    optional(list(resourceName, TIED_RELEASES_MAX, 2)),
  ),
  failedIdentities: described(
    "The most recently failed release identities, newest last.",
    list(sha256Hex, FAILED_IDENTITIES_MAX),
  ),
  notRetried: described(
    "Identities of failed binaries and downloads, newest last. They are not retried while a release has them.",
    optional(list(sha256Hex, NOT_RETRIED_MAX)),
  ),
  earlierFailures: described(
    "Binaries that failed before the latest attempt, newest last.",
    optional(list(earlierFailure, EARLIER_FAILURES_MAX)),
  ),
  goodBinaries: described(
    "Digests of earlier binaries that ran successfully, newest last. A rollback to such a binary waits for no wave.",
    optional(list(sha256Hex, GOOD_BINARIES_MAX)),
  ),
  earlierAgents: described(
    "The last agents that it has left and that understand fewer fields of deployments, newest last.",
    optional(list(
      object({
        version: described("The agent's version.", version),
        schema: described("The newest version of desired-state entries that it understands.", integer(1)),
      }),
      EARLIER_AGENTS_MAX,
    )),
  ),
  localHold: described("The hold that 'fleet-updater hold' set on the device, as last reported.", optional(deviceHold)),
  metered: described(
    "Whether the agent treats its link as metered. Absent if the agent is too old, or metering is off.",
    optional(flag),
  ),
  sharedIdSince: described(
    "When two machines were first seen using this id. Cleared when a person confirms one.",
    optional(instant),
  ),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a device. */
export type DeviceStatus = {
  readonly agentVersion?: string;
  /** Which release of Harmony Fleet the agent is from, whatever its version. Absent before 0.6. */
  readonly agentReleaseNumber?: number;
  readonly form?: string;
  readonly arch?: Architecture;
  readonly os?: { readonly name: string; readonly version: string; readonly kernel: string };
  readonly inventory?: Inventory;
  readonly joined?: { readonly tokenId: string; readonly at: string };
  readonly systemUpgradedAt?: string;
  readonly keptPackages?: number;
  readonly systemChangedAt?: string;
  readonly rebootOrderedAt?: string;
  readonly updaterVersion?: string;
  /** Which release of Harmony Fleet the updater is from. Absent if it or the agent is older than 0.6. */
  readonly updaterReleaseNumber?: number;
  readonly packageProblem?: string;
  readonly undoneSettings?: UndoneSettings;
  readonly settingsProblem?: string;
  readonly upgradeTrial?: UpgradeTrial;
  readonly supportProblem?: string;
  readonly capabilities?: string[];
  readonly workloads?: WorkloadSupport;
  readonly binarySha256?: string;
  readonly step?: ReadinessStep;
  readonly blocked?: string;
  readonly blockedBy?: readonly string[];
  readonly liveness: Liveness;
  readonly livenessSince: string;
  readonly absences?: { readonly from: string; readonly until: string }[];
  readonly earlierAbsences?: { readonly from: string; readonly until: string }[];
  readonly shortAbsences?: { readonly from: string; readonly until: string }[];
  readonly applications?: { readonly reason: string; readonly since: string };
  readonly lastOutage?: LastOutage;
  readonly heartbeatIntervalMs?: number;
  readonly credentialsExpireAt?: string;
  readonly fullDisks?: string[];
  readonly diskNearlyFull?: boolean;
  readonly diskUse?: DiskUse;
  readonly memoryLow?: boolean;
  readonly tooHot?: boolean;
  readonly clockWrong?: boolean;
  readonly restartingSince?: string;
  readonly upgrade?: DeviceUpgrade;
  readonly quarantined: boolean;
  readonly desiredRelease?: string;
  readonly desiredReason?: string;
  readonly tiedReleases?: string[];
  readonly failedIdentities: string[];
  readonly notRetried?: string[];
  readonly earlierFailures?: EarlierFailure[];
  readonly goodBinaries?: string[];
  readonly earlierAgents?: { readonly version: string; readonly schema: number }[];
  readonly localHold?: DeviceHold;
  readonly metered?: boolean;
  readonly sharedIdSince?: string;
  readonly conditions?: Condition[];
  readonly observedGeneration?: number;
};

/** A stored device. */
export type Device = StoredResource<"Device", DeviceSpec, DeviceStatus>;
