/**
 * Per-device documents in NATS: the info and heartbeats that a device publishes, and the groups assigned to it.
 *
 * @module
 */
import {
  decodeBytes,
  type Decoded,
  flag,
  integer,
  list,
  map,
  object,
  oneOf,
  optional,
  parseJson,
  text,
} from "./codec.ts";
import { unknownProblems } from "./decode_problems.ts";
import {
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
} from "./formats.ts";
import { deviceHold } from "./hold.ts";
import { CAPABILITIES_MAX, DEVICE_GROUPS_MAX_BYTES, MOUNT_PATH_MAX_CHARS, MOUNTS_MAX } from "./limits.ts";
import { READINESS_STEPS } from "./readiness.ts";
import { described } from "./schema.ts";

/** Schema version of the documents in this file. */
export const DEVICE_SCHEMA = 1;

/** Capability of an updater that fetches `https` artifacts. */
export const CAPABILITY_HTTPS = "https";
/** Capability of an updater that fetches `oci` artifacts. */
export const CAPABILITY_OCI = "oci";

const capabilities = list(shortText, CAPABILITIES_MAX);

/** Decodes an agent's support for deployments. */
export const workloadSupport = object({
  enabled: described("Whether Podman is enabled. If not, the device runs no deployments.", flag),
  schema: described("The newest version of desired-state entries that the agent understands.", integer(1)),
});
/** An agent's support for deployments. */
export type WorkloadSupport = Decoded<typeof workloadSupport>;

/** Decodes device info, which is published at each start before READY and whenever it changes. */
export const deviceInfo = object({
  schema: integer(1),
  deviceId,
  agentVersion: version,
  /** The build type. `source` runs from a work tree and cannot be upgraded. */
  form: oneOf(["compiled", "script", "source"]),
  arch: architecture,
  os: object({ name: shortText, version: shortText, kernel: shortText }),
  /** Version and capabilities of the updater; absent while it cannot be reached. */
  updater: optional(object({ version, capabilities })),
  /** Absent for older agents, whose support is unknown. */
  workloads: optional(workloadSupport),
  /** SHA-256 of the agent's binary; absent until the agent has read it, after READY. */
  binarySha256: optional(sha256Hex),
  /** The updater's hold, while it is in force. */
  hold: optional(deviceHold),
  /** The agent's current startup step; `ready` after READY. */
  step: oneOf(READINESS_STEPS),
  /** What is blocking that step, if anything. */
  blocked: optional(detail),
  bootId: shortText,
  startedAt: instant,
  updatedAt: instant,
});
/** A device's identity, versions and capabilities. */
export type DeviceInfo = Decoded<typeof deviceInfo>;

/** Decodes a deferred intent: which, why, since when. */
export const deferredIntent = object({ attemptId: uuid, reason, since: instant });
/** A deferred intent. */
export type DeferredIntent = Decoded<typeof deferredIntent>;

const pathName = text({ what: "a mount point", maxChars: MOUNT_PATH_MAX_CHARS, pattern: /^\/[\w./-]*$/ });

/** Decodes a heartbeat. Its time of receipt at the broker is what counts; `at` is diagnostic. */
export const heartbeat = object({
  schema: integer(1),
  deviceId,
  agentVersion: version,
  bootId: shortText,
  /** Starts at 1 with each agent process. */
  sequence: integer(1),
  at: instant,
  uptimeMs: integer(0),
  vitals: object({
    /** Free bytes by mount point: `/usr`, `/var`, `/boot`, `/boot/firmware`; absent ones are not mounted or not readable. */
    freeBytes: map(pathName, integer(0), MOUNTS_MAX),
    /** Bytes of all managed binaries. */
    binariesBytes: optional(integer(0)),
    /** Device clock minus server clock, in ms; absent until it could be measured. */
    clockSkewMs: optional(integer(Number.MIN_SAFE_INTEGER)),
    /** Agent starts since boot, including this one, if the service manager reports them. */
    restarts: optional(integer(0)),
    /** Earliest expiry among the credentials and certificates that the agent has seen. */
    credentialsExpireAt: optional(instant),
    /** Resident memory of the agent, in bytes. */
    rssBytes: optional(integer(0)),
    /** Whether the agent's password or token goes to NATS over the network without encryption. */
    loginInClear: optional(flag),
  }),
  /** The deferred intent, if any. */
  deferred: optional(deferredIntent),
  /** What is blocking the agent, if anything. */
  blocked: optional(detail),
});
/** A heartbeat. */
export type Heartbeat = Decoded<typeof heartbeat>;

/** Newest schema version of {@link deviceGroups}. */
export const DEVICE_GROUPS_SCHEMA = 1;

/** Decodes a device's entry in `device-groups`, written by an identity system or an administrator. */
export const deviceGroups = object({
  schema: integer(1, DEVICE_GROUPS_SCHEMA),
  /** Groups that authorize the device; an empty list authorizes nothing. */
  groups,
});
/** The groups of a device. */
export type DeviceGroups = Decoded<typeof deviceGroups>;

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
