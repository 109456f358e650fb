/**
 * Per-device documents in NATS: the info and heartbeats that a device publishes, its hold, and the groups assigned to
 * it.
 *
 * @module
 */
import {
  decodeBytes,
  type Decoder,
  flag,
  integer,
  list,
  map,
  object,
  oneOf,
  optional,
  parseJson,
  text,
} from "../core/codec.ts";
import { ALLOWED_DEVICES_MAX, allowedDevice } from "../containers/container_formats.ts";
import { unknownProblems } from "../core/decode_problems.ts";
import {
  type Architecture,
  architecture,
  detail,
  deviceId,
  groups,
  instant,
  reason,
  sha256Hex,
  shortText,
  uuid,
  version,
} from "../core/formats.ts";
import { blockedCauses } from "./device_blockers.ts";
import { type Inventory, inventory } from "./inventory.ts";
import { supportPermissions } from "../support/permissions.ts";
import {
  CAPABILITIES_MAX,
  DEVICE_GROUPS_MAX_BYTES,
  HEARTBEAT_INTERVAL_MAX_MS,
  MOUNT_PATH_MAX_CHARS,
  MOUNTS_MAX,
  SHORT_TEXT_MAX_CHARS,
} from "../core/limits.ts";
import { type DiskUse, diskUse, MACHINE_READINGS } from "./machine_health.ts";
import { READINESS_STEPS, type ReadinessStep } from "./readiness.ts";
import { described } from "../core/schema.ts";
import { serverTrust } from "./server_move.ts";
import { settingsText, type UndoneSettings, undoneSettings } from "./settings.ts";
import { type UpgradeTrial, upgradeTrial } from "./upgrade_trial.ts";

/** Decodes the reason that a person gives for putting a device on hold or retiring it. */
export const reasonText: Decoder<string> = text({
  what: "one line of text",
  maxChars: SHORT_TEXT_MAX_CHARS,
  // deno-lint-ignore no-control-regex -- control characters are what it refuses
  pattern: /^[^\u0000-\u001f\u007f]*$/,
});

/** Decodes a device hold. */
export const deviceHold: Decoder<DeviceHold> = object({
  reason: described("Why, for whoever wonders about this device.", reasonText),
  until: described("When the hold ends by itself.", instant),
});
/** A device hold: it stops new upgrades, tasks and container changes on one device until a given time. */
export type DeviceHold = { readonly reason: string; readonly until: string };

/** Schema version of the documents in this file. */
export const DEVICE_SCHEMA = 1;

/** Capability of an updater that fetches `https` artifacts. */
export const CAPABILITY_HTTPS = "https";
/** Capability of an updater that fetches `oci` artifacts. */
export const CAPABILITY_OCI = "oci";

const capabilities = list(shortText, CAPABILITIES_MAX);

/** Decodes an agent's support for deployments. */
export const workloadSupport: Decoder<WorkloadSupport> = object({
  enabled: described("Whether Podman is enabled. If not, the device runs no deployments.", flag),
  schema: described("The newest version of desired-state entries that the agent understands.", integer(1)),
  schemaInUse: described(
    "The version that the device's containers need, if the previous release does not understand it.",
    optional(integer(1)),
  ),
  windows: described("Whether the agent downloads before a change window, and keeps to its end.", optional(flag)),
  allowedDevices: described(
    "The hardware that root has granted to containers.",
    optional(list(allowedDevice, ALLOWED_DEVICES_MAX)),
  ),
  lowestPort: described("The lowest port that containers can publish. Absent if unknown.", optional(integer(0))),
  missingPackages: described("What the networks of deployments lack.", optional(capabilities)),
  missingFeatures: described(
    "The fields of a container that cannot work here: init, limits.memoryMiB, sharedNetwork.",
    optional(capabilities),
  ),
});
/** An agent's support for deployments. */
export type WorkloadSupport = {
  readonly schema: number;
  /** The schema that the device's containers need, if the previous release does not understand it. */
  readonly schemaInUse?: number;
  readonly enabled: boolean;
  /** Whether the agent downloads images before a change window, and starts no change after its end. */
  readonly windows?: boolean;
  /** The paths below `/dev` that root has granted to containers; a final `*` stands for any ending. */
  readonly allowedDevices?: string[];
  /** The lowest port that containers can publish; absent if unknown. */
  readonly lowestPort?: number;
  /** The packages that the networks of deployments need, and the device lacks. */
  readonly missingPackages?: string[];
  /** The fields of a container that cannot work on the device: `init`, `limits.memoryMiB`, `sharedNetwork`. */
  readonly missingFeatures?: string[];
};

/** Decodes device info, which is published at each start before READY and whenever it changes. */
export const deviceInfo: Decoder<DeviceInfo> = object({
  schema: integer(1),
  deviceId,
  agentVersion: version,
  releaseNumber: optional(integer(1)),
  form: oneOf(["compiled", "script", "source"]),
  arch: architecture,
  os: object({ name: shortText, version: shortText, kernel: shortText }),
  inventory: optional(inventory),
  updater: optional(object({
    version,
    releaseNumber: optional(integer(1)),
    capabilities,
    packageProblem: optional(detail),
    undoneSettings: optional(undoneSettings),
    settingsProblem: optional(settingsText),
    upgradeTrial: optional(upgradeTrial),
  })),
  workloads: optional(workloadSupport),
  binarySha256: optional(sha256Hex),
  logs: optional(flag),
  hostLogs: optional(flag),
  restart: optional(flag),
  recreate: optional(flag),
  usage: optional(flag),
  support: optional(supportPermissions),
  hold: optional(deviceHold),
  serverMove: optional(integer(0)),
  serverTrust: optional(serverTrust),
  metered: optional(flag),
  accepted: optional(integer(0)),
  serverWentBack: optional(flag),
  step: oneOf(READINESS_STEPS),
  blocked: optional(detail),
  bootId: shortText,
  startedAt: instant,
  updatedAt: instant,
});
/** A device's identity, versions and capabilities. */
export type DeviceInfo = {
  readonly schema: number;
  /** The device that wrote it. */
  readonly deviceId: string;
  /** The version that is compiled into the agent. */
  readonly agentVersion: string;
  /** Which release of Harmony Fleet the agent is from, whatever its version: 6 for 0.6. Absent before that. */
  readonly releaseNumber?: number;
  /** The build type. `source` runs from a work tree and cannot be upgraded. */
  readonly form: "compiled" | "script" | "source";
  /** The device's architecture. */
  readonly arch: Architecture;
  /** The operating system. */
  readonly os: {
    /** The distribution's name. */
    readonly name: string;
    /** The distribution's version. */
    readonly version: string;
    /** The kernel's release. */
    readonly kernel: string;
  };
  /** What the device says about its machine; absent for older agents. */
  readonly inventory?: Inventory;
  /** The device's updater. Absent while the agent cannot reach it. */
  readonly updater?: {
    /** The updater's version. */
    readonly version: string;
    /** Which release of Harmony Fleet the updater is from. Absent if it or the agent is older than 0.6. */
    readonly releaseNumber?: number;
    /** The supported URL schemes (`https`, `oci`) and operations (`AptFullUpgradeV1`, `RebootV1`). */
    readonly capabilities: string[];
    /** Why the installed updater package has not replaced the running updater. */
    readonly packageProblem?: string;
    /** The installed version of the settings package, if the device has undone it. */
    readonly undoneSettings?: UndoneSettings;
    /** Why a grant or another part of the settings could not be applied. */
    readonly settingsProblem?: string;
    /** Present if the trial of system upgrades is turned on. */
    readonly upgradeTrial?: UpgradeTrial;
  };
  /** The agent's support for deployments. Absent for older agents. */
  readonly workloads?: WorkloadSupport;
  /** SHA-256 of the agent's binary; absent until the agent has read it, after READY. */
  readonly binarySha256?: string;
  /** Whether the agent answers requests for logs; absent for older agents, which do not. */
  readonly logs?: boolean;
  /** Whether the agent also passes on requests for the host's logs; absent for older agents, and if logs are off. */
  readonly hostLogs?: boolean;
  /** Whether the agent takes requests to restart containers; absent for older agents, which do not. */
  readonly restart?: boolean;
  /** Whether a restart request can also recreate the containers; absent for older agents. */
  readonly recreate?: boolean;
  /** Whether the agent answers requests for its use of CPU and memory; absent for older agents, which do not. */
  readonly usage?: boolean;
  /** The remote access that root has allowed; absent for older agents. */
  readonly support?: {
    /** Whether administrators may run commands in containers, and export and import volumes. */
    readonly exec: boolean;
    /** The ports that they may forward. */
    readonly ports: number[];
    /** Why `support.json` is unusable. */
    readonly problem?: string;
  };
  /** The updater's hold, while it is in force. */
  readonly hold?: DeviceHold;
  /** Generation of the last server migration adopted, or 0 for none. Absent if the agent cannot migrate. */
  readonly serverMove?: number;
  /** The CAs that the agent trusts for NATS besides the system's. Absent until it has adopted a server migration. */
  readonly serverTrust?: {
    /** Whether the agent still trusts its `nats.caFile`. */
    readonly caFile: boolean;
    /** For each adopted CA, the start of the SHA-256 of its PEM text without white space. */
    readonly authorities: string[];
  };
  /** Whether the agent treats its link as metered; absent for older agents, which cannot. */
  readonly metered?: boolean;
  /** A count that rises with each change, upgrade and task that the agent accepts. Absent before 0.6. */
  readonly accepted?: number;
  /** Whether the server has gone back in time. The agent then accepts nothing, and leaves `accepted` as it found it. */
  readonly serverWentBack?: boolean;
  /** The agent's current startup step; `ready` after READY. */
  readonly step: ReadinessStep;
  /** What is blocking the startup step, if anything. */
  readonly blocked?: string;
  /** The kernel's id of the current boot. */
  readonly bootId: string;
  /** When the agent started. */
  readonly startedAt: string;
  /** When the agent wrote it. */
  readonly updatedAt: string;
};

/** Decodes which upgrade or task a device is putting off, why, and since when. */
const deferredIntent: Decoder<DeferredIntent> = object({ attemptId: uuid, reason, since: instant });
/** An upgrade or task that a device has been told to start, but is putting off. */
export type DeferredIntent = {
  /** The id of the attempt or task. */
  readonly attemptId: string;
  /** Why it waits, such as `OnHold` or `DiskLow`. The list may grow. */
  readonly reason: string;
  /** When the wait began. */
  readonly since: string;
};

const pathName = text({ what: "a mount point", maxChars: MOUNT_PATH_MAX_CHARS, pattern: /^\/[\w./-]*$/ });

/** Decodes a heartbeat. Its time of receipt at the broker is what counts; `at` is diagnostic. */
export const heartbeat: Decoder<Heartbeat> = object({
  schema: integer(1),
  deviceId,
  agentVersion: version,
  bootId: shortText,
  sequence: integer(1),
  at: instant,
  uptimeMs: integer(0),
  intervalMs: optional(integer(1, HEARTBEAT_INTERVAL_MAX_MS)),
  vitals: object({
    freeBytes: map(pathName, integer(0), MOUNTS_MAX),
    binariesBytes: optional(integer(0)),
    clockSkewMs: optional(integer(Number.MIN_SAFE_INTEGER)),
    restarts: optional(integer(0)),
    credentialsExpireAt: optional(instant),
    rssBytes: optional(integer(0)),
    loginInClear: optional(flag),
    diskPct: optional(integer(0, 100)),
    diskUse: optional(diskUse),
    upS: optional(integer(0)),
    ...MACHINE_READINGS,
  }),
  deferred: optional(deferredIntent),
  blocked: optional(detail),
  blockedBy: optional(blockedCauses),
});
/** A heartbeat. */
export type Heartbeat = {
  readonly schema: number;
  /** The device that sent it. */
  readonly deviceId: string;
  /** The version of the running agent. */
  readonly agentVersion: string;
  /** The kernel's id of the current boot. */
  readonly bootId: string;
  /** The heartbeat's number, which starts at 1 with each agent process. */
  readonly sequence: number;
  /** The device's time, only for diagnosis. */
  readonly at: string;
  /** The time since the agent started. */
  readonly uptimeMs: number;
  /** The longest time until the next heartbeat, jitter aside. Absent means the usual 30 s. */
  readonly intervalMs?: number;
  /** The health of the agent and its machine. */
  readonly vitals: {
    /** Free bytes by mount point: `/usr`, `/var`, `/boot`, `/boot/firmware`, and Podman's folder if that has its own disk. 0 without free inodes. */
    readonly freeBytes: Record<string, number>;
    /** Bytes of all managed binaries. */
    readonly binariesBytes?: number;
    /** Device clock minus server clock, in ms; absent until it could be measured. */
    readonly clockSkewMs?: number;
    /** Agent starts since boot, including this one; absent if the agent cannot count them. */
    readonly restarts?: number;
    /** Earliest expiry among the credentials and certificates that the agent has seen. */
    readonly credentialsExpireAt?: string;
    /** Resident memory of the agent, in bytes. */
    readonly rssBytes?: number;
    /** Whether the agent's password or token goes to NATS over the network without encryption. */
    readonly loginInClear?: boolean;
    /** The usage of the fullest disk of `/usr`, `/var` and Podman, in percent, as `df` or `df -i` counts it. */
    readonly diskPct?: number;
    /** What takes the space of a disk that is over 90% full. Only an occasional heartbeat has it. */
    readonly diskUse?: DiskUse;
    /** The time since the machine booted, in s. */
    readonly upS?: number;
    /** The memory that programs can still get without swapping, in MiB. */
    readonly memMiB?: number;
    /** The processor's temperature in °C; absent without a sensor. */
    readonly tempC?: number;
    /** Takes the place of `memMiB` while the machine stays short of memory. */
    readonly lowMiB?: number;
    /** Takes the place of `tempC` while the machine stays too hot. */
    readonly hotC?: number;
  };
  /**
   * The upgrade that the device cannot start yet. A waiting agent upgrade is reported in preference to a waiting task.
   */
  readonly deferred?: DeferredIntent;
  /** What is blocking the agent, if anything. */
  readonly blocked?: string;
  /** The causes in `blocked`. */
  readonly blockedBy?: readonly string[];
};

/** Decodes the document that tells an agent whether its link is metered. */
export const meteringOrder: Decoder<MeteringOrder> = object({ schema: integer(1), metered: flag });
/** Tells an agent whether its link is metered. The order is stored only until the agent's device info confirms it. */
export type MeteringOrder = {
  readonly schema: number;
  /** Whether the agent must treat its link as metered. */
  readonly metered: boolean;
};

/** Newest schema version of {@link deviceGroups}. */
const DEVICE_GROUPS_SCHEMA = 1;

/** Decodes a device's entry in `device-groups`, written by an identity system or an administrator. */
export const deviceGroups: Decoder<DeviceGroups> = object({
  schema: integer(1, DEVICE_GROUPS_SCHEMA),
  groups,
});
/** The groups of a device. */
export type DeviceGroups = {
  readonly schema: number;
  /** Groups that authorize the device; an empty list authorizes nothing. */
  readonly groups: string[];
};

/**
 * Reads a device's groups. Unlike other wire documents, this one rejects unknown members: such a member could be a
 * restriction, and ignoring it would grant too much.
 *
 * @param bytes The document, at most {@link DEVICE_GROUPS_MAX_BYTES}
 * @throws {FleetError} `E_DECODE` naming the first problem
 */
export function readDeviceGroups(bytes: Uint8Array): DeviceGroups {
  const document = decodeBytes(deviceGroups, bytes, DEVICE_GROUPS_MAX_BYTES);
  const [unknown] = unknownProblems(deviceGroups, parseJson(bytes, { maxBytes: DEVICE_GROUPS_MAX_BYTES }));
  if (unknown !== undefined) throw unknown;
  return document;
}
