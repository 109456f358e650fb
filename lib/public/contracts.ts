/**
 * A fleet's documents and resources with their decoders, limits, bucket keys and subjects. Runs on Deno and Node.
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
  type ReleaseSpecShape,
  releaseSpecShape,
} from "../../contracts/agent_release.ts";
export * from "../../contracts/agent_upgrade.ts";
export * from "../../contracts/buckets.ts";
export * from "../../contracts/canonical_json.ts";
export * from "../../contracts/codec.ts";
export * from "../../contracts/decode_problems.ts";
export * from "../../contracts/fleet_deployment.ts";
export * from "../../contracts/device.ts";
export * from "../../contracts/subjects.ts";
export * from "../../contracts/device_resource.ts";
export * from "../../contracts/digest.ts";
export * from "../../contracts/errors.ts";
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
} from "../../contracts/formats.ts";
export * from "../../contracts/history.ts";
export * from "../../contracts/limits.ts";
export * from "../../contracts/managed_paths.ts";
export * from "../../contracts/oci_artifact.ts";
export * from "../../contracts/oci_reference.ts";
export * from "../../contracts/placement.ts";
export * from "../../contracts/podman_workload.ts";
export * from "../../contracts/readiness.ts";
export * from "../../contracts/resource.ts";
export * from "../../contracts/rollout.ts";
export type { DeviceValues } from "../../contracts/secrets.ts";
export * from "../../contracts/system_upgrade.ts";
export * from "../../contracts/task_run.ts";
export * from "../../contracts/task_schedule.ts";
export * from "../../contracts/updater_protocol.ts";
export type { AppliedPlacement, RetainedDevices } from "../../contracts/removal.ts";
export type { SecretProblem, ValueChange } from "../../contracts/value_change.ts";
export { workloadProblems } from "../../contracts/workload_rules.ts";
export * from "./deprecated.ts";
