/**
 * A fleet's documents and resources with their decoders, size limits and bucket keys. Runs on Deno and Node.
 *
 * @module
 */
export {
  type AgentRelease,
  type AgentReleaseSpec,
  agentReleaseSpec,
  type AgentReleaseStatus,
  agentReleaseStatus,
  type ReleaseArtifact,
  releaseIdentity,
  type ReleaseIdentityInput,
  type ReleaseSpecShape,
} from "../../contracts/releases/agent_release.ts";
export {
  type AgentUpgradeAttempt,
  agentUpgradeAttempt,
  type AgentUpgradeStatus,
  agentUpgradeStatus,
  type AttemptArtifact,
  CHECK_RESULTS,
  type PhaseTransition,
  type PostMortem,
  type SelfTestCheck,
  type SelfTestReport,
  selfTestReport,
  UPGRADE_PHASES,
  type UpgradePhase,
} from "../../contracts/releases/agent_upgrade.ts";
export {
  type BucketName,
  BUCKETS,
  deploymentStatusFilter,
  deploymentStatusKey,
  desiredEntryKey,
  desiredStateFilter,
  deviceKey,
  documentMaxBytes,
  generationKey,
  meteringKey,
  planChunkKey,
  runFilter,
  runKey,
  systemUpgradeFilter,
  systemUpgradeKey,
} from "../../contracts/buckets.ts";
export { canonicalJson } from "../../contracts/core/canonical_json.ts";
export {
  decodeBytes,
  type Decoded,
  type Decoder,
  flag,
  integer,
  list,
  map,
  nullable,
  object,
  type ObjectOf,
  oneOf,
  OPTIONAL,
  optional,
  type OptionalDecoder,
  type OptionalKeys,
  type ParseBounds,
  parseJson,
  refined,
  type Shape,
  type Simplify,
  type StringFormat,
  text,
} from "../../contracts/core/codec.ts";
export {
  CONTAINER_STATES,
  type ContainerState,
  DEPLOYMENT_PHASES,
  type DeploymentPhase,
  type DeploymentStatus,
  deploymentStatus,
  type DesiredDeployment,
  desiredDeployment,
  type DesiredEntry,
  desiredEntry,
  type DesiredGeneration,
  desiredGeneration,
  type FleetDeployment,
  type FleetDeploymentSpec,
  fleetDeploymentSpec,
  type FleetDeploymentStatus,
  fleetDeploymentStatus,
} from "../../contracts/deployments/fleet_deployment.ts";
export {
  type DeferredIntent,
  type DeviceGroups,
  deviceGroups,
  type DeviceHold,
  type DeviceInfo,
  deviceInfo,
  type Heartbeat,
  heartbeat,
  type MeteringOrder,
  meteringOrder,
  type WorkloadSupport,
} from "../../contracts/devices/device.ts";
export { devicePermissions, type SubjectPermissions } from "../../contracts/subjects.ts";
export {
  type Device,
  type DeviceSpec,
  deviceSpec,
  type DeviceStatus,
  deviceStatus,
  type DeviceUpgrade,
  type EarlierFailure,
  LIVENESS,
  type Liveness,
} from "../../contracts/membership/device_resource.ts";
export { canonicalDigest, sha256Hex } from "../../contracts/core/digest.ts";
export {
  FAILURE_CLASSES,
  type FailureClass,
  FleetError,
  type FleetErrorOptions,
  isFleetError,
  type RetryClass,
} from "../../contracts/core/errors.ts";
export { type Architecture, ARCHITECTURES, BINARY_FORMS, type BinaryForm } from "../../contracts/core/formats.ts";
export type { FailureReason, ProgressPoint } from "../../contracts/history/history_records.ts";
export {
  ARTIFACT_MAX_BYTES,
  ATTEMPT_MAX_BYTES,
  DEVICE_DOCUMENT_MAX_BYTES,
  SELF_TEST_REPORT_MAX_BYTES,
  SOCKET_MESSAGE_MAX_BYTES,
} from "../../contracts/core/limits.ts";
export { type ManagedPaths, managedPaths } from "../../contracts/core/managed_paths.ts";
export type { TargetSelector } from "../../contracts/resources/placement.ts";
export {
  NETWORK_MODES,
  type PodmanV0,
  type PublishedPort,
  PULL_POLICIES,
  RESTART_POLICIES,
  type RestartPolicy,
  type Volume,
  type WorkloadContainer,
} from "../../contracts/containers/podman_workload.ts";
export { READINESS_STEPS, type ReadinessStep } from "../../contracts/devices/readiness.ts";
export {
  type Annotations,
  API_VERSION,
  type Condition,
  RESOURCE_KINDS,
  type ResourceKind,
  type StoredMetadata,
  type StoredResource,
} from "../../contracts/resources/resource.ts";
export type { LastOutage } from "../../contracts/resources/last_outage.ts";
export type { RolloutHold, RolloutStatus, WaveStatus } from "../../contracts/rollouts/rollout_record.ts";
export type { Inventory } from "../../contracts/devices/inventory.ts";
export type { UndoneSettings } from "../../contracts/devices/settings.ts";
export type { DiskUse } from "../../contracts/devices/machine_health.ts";
export type { DeviceValues } from "../../contracts/containers/secrets.ts";
export {
  type CommandReport,
  type FirstHeartbeat,
  type PackageGroup,
  SYSTEM_UPGRADE_PHASES,
  type SystemUpgradeAttempt,
  type SystemUpgradePhase,
  type SystemUpgradeStatus,
  systemUpgradeStatus,
  type SystemUpgradeSummary,
  type SystemUpgradeTransition,
} from "../../contracts/updater/system_upgrade.ts";
export {
  TASK_HISTORY_REASONS,
  TASK_RUN_PHASES,
  TASK_RUN_REASONS,
  type TaskHistoryRecord,
  taskHistoryRecord as anyTaskHistoryRecord,
  type TaskPlanChunk,
  taskPlanChunk,
  type TaskPlanManifest,
  taskPlanManifest as anyTaskPlanManifest,
  type TaskRun,
  type TaskRunPhase,
  type TaskRunReason,
  type TaskRunSpec,
  type TaskRunSpec as AnyTaskRunSpec,
  taskRunSpec as anyTaskRunSpec,
  type TaskRunStatus,
  taskRunStatus,
} from "../../contracts/tasks/task_run.ts";
export {
  type Recurrence,
  type TaskSchedule,
  type TaskScheduleSpec,
  taskScheduleSpec as anyTaskScheduleSpec,
  type TaskScheduleStatus,
  taskScheduleStatus,
} from "../../contracts/tasks/task_schedule.ts";
export { anyTaskAttempt } from "../../contracts/updater/reboot.ts";
export { WEEKDAYS } from "../../contracts/core/weekdays.ts";
export {
  type AttemptOutcome,
  DURABLE_PHASES,
  type DurablePhase,
  type TransactionView,
  UPDATER_ERROR_CODES,
  UPDATER_PROTOCOL,
  type UpdaterErrorCode,
  type UpdaterRefusal,
  type UpdaterRequest,
  updaterRequest,
  type UpdaterResponse,
  updaterResponse,
  type UpdaterState,
  updaterState,
} from "../../contracts/updater/updater_protocol.ts";
export type { AppliedPlacement, RetainedDevices } from "../../contracts/deployments/removal.ts";
export type { SecretProblem, ValueChange } from "../../contracts/rollouts/value_change.ts";
export { JOURNAL_MAX_BYTES } from "../../contracts/updater/journal.ts";
export { LEDGER_MAX_BYTES, type LedgerEntry } from "../../contracts/updater/ledger.ts";
