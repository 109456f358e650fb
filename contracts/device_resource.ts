/**
 * `Device`: the resource for one device. The operator creates it, without groups, from the first device info.
 *
 * @module
 */
import { UPGRADE_PHASES } from "./agent_upgrade.ts";
import { type Decoded, flag, integer, list, object, oneOf, optional } from "./codec.ts";
import { workloadSupport } from "./device.ts";
import { FAILURE_CLASSES } from "./errors.ts";
import {
  architecture,
  detail,
  groups,
  instant,
  reason,
  resourceName,
  sha256Hex,
  shortText,
  uuid,
  version,
} from "./formats.ts";
import { CAPABILITIES_MAX, FAILED_IDENTITIES_MAX, NOT_RETRIED_MAX, TIED_RELEASES_MAX } from "./limits.ts";
import { READINESS_STEPS } from "./readiness.ts";
import { conditions, type StoredResource } from "./resource.ts";

/** Label that always equals the device's id. */
export const DEVICE_ID_LABEL = "device-id";

/** Decodes the spec of a device. */
export const deviceSpec = object({
  /** Groups that authorize it. */
  groups,
  /** When `fleetctl device confirm` declared that only one machine has this id. */
  confirmedAt: optional(instant),
});
/** The spec of a device. */
export type DeviceSpec = Decoded<typeof deviceSpec>;

/** A device's liveness, based only on the broker's receive times; `Unknown` until a heartbeat is due. */
export const LIVENESS = ["Online", "Stale", "Lost", "Unknown"] as const;
/** One of {@link LIVENESS}. */
export type Liveness = (typeof LIVENESS)[number];

/** Decodes a device's current upgrade. */
export const deviceUpgrade = object({
  attemptId: optional(uuid),
  releaseName: optional(resourceName),
  releaseIdentity: optional(sha256Hex),
  targetVersion: optional(version),
  artifactSha256: optional(sha256Hex),
  phase: oneOf(UPGRADE_PHASES),
  reason: optional(reason),
  failureClass: optional(oneOf(FAILURE_CLASSES)),
  error: optional(detail),
  startedAt: instant,
  updatedAt: instant,
});
/** A device's current upgrade. */
export type DeviceUpgrade = Decoded<typeof deviceUpgrade>;

/** Decodes the status of a device; it is written on transitions only. */
export const deviceStatus = object({
  agentVersion: optional(version),
  form: optional(shortText),
  arch: optional(architecture),
  os: optional(object({ name: shortText, version: shortText, kernel: shortText })),
  updaterVersion: optional(version),
  capabilities: optional(list(shortText, CAPABILITIES_MAX)),
  /** Copied from the device info. */
  workloads: optional(workloadSupport),
  /** SHA-256 of the binary that its agent runs. */
  binarySha256: optional(sha256Hex),
  /** The agent's startup step, unless it is `ready`. */
  step: optional(oneOf(READINESS_STEPS)),
  blocked: optional(detail),
  liveness: oneOf(LIVENESS),
  livenessSince: instant,
  /** Earliest expiry among its credentials and certificates, from its last heartbeat. */
  credentialsExpireAt: optional(instant),
  upgrade: optional(deviceUpgrade),
  /** Whether the device refuses every attempt until root repairs it. */
  quarantined: flag,
  /** The release that the device should run. */
  desiredRelease: optional(resourceName),
  /** The device's progress towards that release, or why there is none. */
  desiredReason: optional(reason),
  /** Releases tied for the highest priority, sorted by name. */
  tiedReleases: optional(list(resourceName, TIED_RELEASES_MAX, 2)),
  /** The most recently failed release identities, newest last. */
  failedIdentities: list(sha256Hex, FAILED_IDENTITIES_MAX),
  /**
   * Identities that are not retried while a release still has them, newest last: the candidate identity of a binary
   * that failed, or the release identity of a failed download.
   */
  notRetried: optional(list(sha256Hex, NOT_RETRIED_MAX)),
  /** When two machines were first seen using this id. Cleared when a person confirms one. */
  sharedIdSince: optional(instant),
  conditions: optional(conditions),
  observedGeneration: optional(integer(0)),
});
/** The status of a device. */
export type DeviceStatus = Decoded<typeof deviceStatus>;

/** A stored device. */
export type Device = StoredResource<"Device", DeviceSpec, DeviceStatus>;
