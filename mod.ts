/**
 * Everything other tools need to talk to a Harmony fleet: the wire documents and their strict decoders, limits, bucket
 * keys and subjects, and the parts of the library that depend only on the runtime. Nothing here imports a package.
 *
 * `docs/wire.md` describes the same documents for other languages.
 *
 * @example Decode an attempt, and see why an invalid one is rejected
 * ```ts
 * import { agentUpgradeAttempt, ATTEMPT_MAX_BYTES, canonicalDigest, decodeBytes, FleetError } from "./mod.ts";
 * import { assertEquals, assertThrows } from "@std/assert";
 *
 * const document = {
 *   schema: 1,
 *   attemptId: "0197b3a2-4f6c-7d11-8a55-6f2f4f0d9a11",
 *   deviceId: "device-1",
 *   targetVersion: "1.4.0",
 *   arch: "x86_64",
 *   artifact: { url: "https://artifacts.example/fleet-agent", maxBytes: 1_048_576, sha256: "0".repeat(64) },
 * };
 * const bytes = new TextEncoder().encode(JSON.stringify(document));
 *
 * assertEquals(decodeBytes(agentUpgradeAttempt, bytes, ATTEMPT_MAX_BYTES), document);
 * assertEquals(canonicalDigest(document).length, 64);
 *
 * const bad = assertThrows(() => agentUpgradeAttempt({ ...document, targetVersion: "../1.4.0" }, ""), FleetError);
 * assertEquals(bad.message, "targetVersion: is not a semantic version such as 1.4.0");
 * ```
 *
 * @module
 */

export {
  type AgentRelease,
  type AgentReleaseSpec,
  agentReleaseSpec,
  type AgentReleaseStatus,
  agentReleaseStatus,
  candidateIdentity,
  type CandidateIdentityInput,
  matchArtifact,
  type ReleaseArtifact,
  releaseArtifact,
  releaseIdentity,
  type ReleaseIdentityInput,
  releaseSpecShape,
} from "./contracts/agent_release.ts";
export * from "./contracts/agent_upgrade.ts";
export * from "./contracts/buckets.ts";
export * from "./contracts/canonical_json.ts";
export * from "./contracts/codec.ts";
export * from "./contracts/decode_problems.ts";
export * from "./contracts/fleet_deployment.ts";
export * from "./contracts/device.ts";
export * from "./contracts/subjects.ts";
export * from "./contracts/device_resource.ts";
export * from "./contracts/digest.ts";
export * from "./contracts/errors.ts";
export {
  absolutePath,
  type Architecture,
  architecture,
  ARCHITECTURES,
  BINARY_FORMS,
  type BinaryForm,
  binaryForm,
  bounded,
  detail,
  deviceId,
  groupName,
  groups,
  instant,
  labels,
  reason,
  resourceName,
  // Renamed because the hash function is also called sha256Hex.
  sha256Hex as sha256Text,
  shortText,
  uuid,
  version,
} from "./contracts/formats.ts";
export * from "./contracts/hold.ts";
export * from "./contracts/limits.ts";
export * from "./contracts/managed_paths.ts";
export * from "./contracts/oci_artifact.ts";
export * from "./contracts/oci_reference.ts";
export * from "./contracts/placement.ts";
export * from "./contracts/podman_workload.ts";
export * from "./contracts/readiness.ts";
export * from "./contracts/resource.ts";
export * from "./contracts/system_upgrade.ts";
export * from "./contracts/task_run.ts";
export * from "./contracts/task_schedule.ts";
export * from "./contracts/updater_protocol.ts";
export { workloadProblems } from "./contracts/workload_rules.ts";

export * from "./lib/deadline.ts";
export * from "./lib/durable/file_system.ts";
export { makeDirectoryDurably } from "./lib/durable/fsync.ts";
export * from "./lib/durable/journal_codec.ts";
export * from "./lib/durable/os_file_system.ts";
export * from "./lib/durable/process_lock.ts";
export {
  replaceFile,
  type ReplaceFileOptions,
  replaceFileWith,
  selectLink,
  type TempSuffix,
} from "./lib/durable/replace_file.ts";
export * from "./lib/log.ts";
export * from "./lib/sha256_stream.ts";
export { decodeNotification, encodeNotification, type Notification } from "./lib/systemd/notification.ts";
export * from "./lib/systemd/notify.ts";
export * from "./lib/unix_exchange.ts";
