/**
 * The interface through which clients, such as `fleetctl`, access a fleet's resources and its devices' reports.
 *
 * @module
 */
import type { AgentUpgradeAttempt, AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import type { BucketName } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import type { DeviceInfo, Heartbeat } from "../../contracts/devices/device.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type {
  DeploymentStatus,
  DesiredEntry,
  FleetDeploymentSpec,
} from "../../contracts/deployments/fleet_deployment.ts";
import type { ActionKind } from "../../contracts/history/actions.ts";
import type {
  ChangeAuthor,
  ChangeRecord,
  DeploymentChangeRecord,
  ReleaseChangeRecord,
  RolloutHistoryRecord,
  TickRecord,
} from "../../contracts/history/history_records.ts";
import type { DeviceEvent, DeviceRecord } from "../../contracts/history/device_history.ts";
import type { OperatorInfo } from "../../contracts/resources/operator_info.ts";
import type { RestartRecord, RestartScope } from "../../contracts/history/restart.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import type { TaskAttempt } from "../../contracts/updater/reboot.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { DeploymentBaseline, TaskHistoryRecord, TaskPlanManifest } from "../../contracts/tasks/task_run.ts";
import type { BucketUsage, BusEntry } from "../../lib/bus/port.ts";
import type { ControlPlane } from "./alarms.ts";
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { HeartbeatTime } from "../liveness/liveness.ts";
import type { ResourceStore, StagedKind, StagedResource, StoreId } from "./resource_store.ts";
import type { AccessRuleStore } from "../access_rules/rule_store.ts";
import type { SecretStore } from "../secrets/secret_store.ts";

/** A document in a NATS bucket. `receivedAtMs` is on the broker's clock. */
export type Reported<T> =
  | { readonly kind: "absent" }
  | { readonly kind: "value"; readonly value: T; readonly receivedAtMs: number }
  /** The document exists but violates its contract. */
  | { readonly kind: "unreadable"; readonly problem: string; readonly receivedAtMs: number }
  /** The bucket is missing, or the login has no permission to read it. */
  | { readonly kind: "unavailable"; readonly problem: string };

export function decodeEntry<T>(entry: BusEntry | null | undefined, decoder: Decoder<T>, maxBytes: number): Reported<T> {
  if (entry === null || entry === undefined) return { kind: "absent" };
  const { receivedAtMs } = entry;
  try {
    return { kind: "value", value: decodeBytes(decoder, entry.value, maxBytes), receivedAtMs };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { kind: "unreadable", problem: error.message, receivedAtMs };
  }
}

export function reportedValue<T>(reported: Reported<T>): T | undefined {
  return reported.kind === "value" ? reported.value : undefined;
}

/** The result of reading a bucket. If the bucket is unavailable, `found` is empty and `problem` says why. */
export interface Listing<T> {
  readonly found: T;
  readonly problem?: string | undefined;
}

export interface DeploymentOnDevice {
  readonly deviceId: string;
  /** The deployment's UID. */
  readonly deploymentId: string;
  readonly desired: Reported<DesiredEntry>;
  /** The decoded form of `desired`. Undefined if its container definitions cannot be read. */
  readonly entry?: DeviceEntry | undefined;
  readonly status: Reported<DeploymentStatus>;
}

/** What devices should run and what they report. */
export interface DeploymentListing extends Listing<readonly DeploymentOnDevice[]> {
  /**
   * Set in the listing of one device that has no generation document. That device has not been told that its list of
   * deployments is complete, so it removes none.
   */
  readonly isUncounted?: boolean;
}

/** A device's status for one deployment, with the time of its arrival. */
export interface ReceivedStatus extends DeploymentStatus {
  /** When the broker received the status, by its own clock. */
  readonly receivedAtMs: number;
}

export interface SystemUpgradeOnDevice {
  /** The task's UID. */
  readonly runId: string;
  /** The task's name. Unknown once the task's plan has expired. */
  readonly runName?: string | undefined;
  /** Whether the task only reboots the device. */
  readonly isReboot?: boolean;
  readonly intent: Reported<TaskAttempt>;
  readonly status: Reported<SystemUpgradeStatus>;
}

export interface TaskPlan {
  readonly manifest: TaskPlanManifest;
  readonly canaries: readonly string[];
  readonly others: readonly string[];
  /** The deployments that were healthy on the canaries before the run. Absent if there were none. */
  readonly baseline?: readonly DeploymentBaseline[];
}

/** A device that matches a task's groups and selector but is not a target. */
export interface LeftOutDevice {
  readonly id: string;
  readonly isCanary: boolean;
  /** One of `LEFT_OUT_REASONS`, or a reason added by a newer operator. */
  readonly reason: string;
}

export interface TaskTargetDocuments {
  readonly hasIntent: boolean;
  /** Whether the request for this device to upgrade has been deleted, because it was cancelled or the upgrade ended. */
  readonly hadIntent: boolean;
  readonly status: Reported<SystemUpgradeStatus>;
}

/**
 * A task's plan and its progress on each device. `found` includes every device that was asked to run the task or has
 * reported a status for it.
 */
export interface TaskOnDevices extends Listing<ReadonlyMap<string, TaskTargetDocuments>> {
  /** The task's plan. Null if it is missing or unreadable. */
  readonly plan: TaskPlan | null;
  /** Devices that matched but are not targets. Null if the list is missing or unreadable. */
  readonly leftOut: readonly LeftOutDevice[] | null;
}

export interface History<T> extends Listing<readonly T[]> {
  /** The keys of unreadable records. */
  readonly unreadable: readonly string[];
}

/** A recorded change of a deployment, whose specs lack their workloads. */
export type ChangeOutline =
  & ChangeRecord<Omit<FleetDeploymentSpec, "podmanV0">>
  & Pick<DeploymentChangeRecord, "valueChange">;

export type TaskHistory = History<TaskHistoryRecord>;

/** What one write or request has done to a device. */
export interface DeviceChange {
  readonly deviceId: string;
  readonly events: DeviceEvent[];
}

/** Who did something to devices, and when. */
export type DeviceHistoryStamp = Pick<DeviceRecord, "at" | "author">;
export type DeviceHistoryEntry = DeviceHistoryStamp & DeviceEvent;

/** What a person has done to a named thing. Viewers can read it, so it has no value, no token and no digest of one. */
export interface Action {
  readonly kind: ActionKind;
  readonly name: string;
  /** One word in PascalCase, such as `Created` or `Revoked`. */
  readonly action: string;
  /** The particulars for people. */
  readonly detail?: string | undefined;
  /** The UID of a created task run. */
  readonly uid?: string | undefined;
  /** The only device that the thing is for. */
  readonly device?: string | undefined;
}

/** One thing that somebody has done, from any kind of record in the history. */
export interface Act extends Omit<Action, "kind"> {
  readonly at: string;
  /** Absent if only the operator has seen the change. */
  readonly author?: Partial<ChangeAuthor> | undefined;
  /** `device`, `release`, `deployment`, or the kind of an {@link Action}. */
  readonly kind: string;
  /** The key of a device's changed label. */
  readonly label?: string | undefined;
  /** How a request to a device has ended. */
  readonly outcome?: string | undefined;
}

/** What a device last published about itself. */
export interface DeviceReport {
  /** The fields of the device's status that come from its device info. */
  readonly status: Partial<DeviceStatus>;
  /** When the broker received the `DeviceInfo`, in which the agent describes its device. */
  readonly receivedAtMs: number;
  readonly deployments: readonly ReportedDeployment[];
  /** Whether the device reports that the server has gone back. It corrects its reports on deployments at once then. */
  readonly serverWentBack?: boolean;
}

/** A device's latest report about one deployment. Older agents omit the fields `version`, `values` and `images`. */
export interface ReportedDeployment extends Pick<DeploymentStatus, "generation" | "values" | "version"> {
  readonly uid: string;
  readonly name: string;
  readonly images: readonly string[];
  readonly receivedAtMs: number;
}

/**
 * Reads the history of the times at which schedules were due. Unlike most reads in this file, these throw on failure.
 */
export interface PastTicks {
  /**
   * Looks up what happened when the named schedule was due at `tick.dueAt`. Deleted schedules of the same name are
   * included. The result can also contain records for other times, so the caller must filter it.
   */
  around(name: string, tick: Pick<TickRecord, "dueAt" | "manual">): Promise<readonly TickRecord[]>;
  /** When the schedules and the history were last replaced by a backup. */
  restoredAt(): Promise<string | undefined>;
}

export type ContainerImage = Pick<DeploymentStatus["containers"][number], "image" | "digest" | "imageId">;

/** The devices that report the same images for one deployment. */
export interface ImageGroup {
  readonly deployment: string | undefined;
  readonly containers: readonly ContainerImage[];
  /** The registry that is delaying these devices' downloads with its rate limit. */
  readonly limitedBy?: string | undefined;
  readonly deviceIds: readonly string[];
}

export type DeploymentScope = { readonly deploymentId: string } | { readonly deviceId: string };

/**
 * A client's access to a fleet. An unavailable bucket never makes these reads throw, so a resource can still be shown
 * without it.
 */
export interface FleetAccess {
  readonly store: ResourceStore;
  /** The fleet's secrets, for administrators only. Unlike the other reads, its methods throw. */
  readonly secrets: SecretStore;
  /** Who may use a team's dashboard and its API. Its methods throw too. */
  readonly accessRules: AccessRuleStore;
  /**
   * Where the control plane kept the fleet's resources when this connection was opened. Undefined if that is not
   * recorded.
   */
  readonly activeStore?: StoreId | undefined;
  /** Whether this client's resource store differed from the control plane's when this connection was opened. */
  readonly isStoreUnused?: boolean;
  /**
   * Checks again whether this client's resource store differs from the control plane's. A fleet can move to another
   * store while a program runs.
   */
  readonly checkStoreUnused?: () => Promise<boolean>;
  /** Makes this client's resource store the active one. The operator processes that use it then manage the fleet. */
  activateStore(): Promise<void>;
  /** Whether this client sends its own login unencrypted. */
  readonly loginInClear: boolean;
  /** The broker's time in ms since the epoch, or the local time if the broker does not report one. */
  nowMs(): number;
  /** The record that the most recently started operator wrote about itself. */
  operatorInfo(): Promise<Reported<OperatorInfo>>;
  info(deviceId: string): Promise<Reported<DeviceInfo>>;
  heartbeat(deviceId: string): Promise<Reported<Heartbeat>>;
  /** Reads when the broker received each of these devices' latest heartbeat. The result can include other devices. */
  heartbeatTimes(deviceIds: readonly string[]): Promise<Listing<ReadonlyMap<string, HeartbeatTime>>>;
  upgradeStatus(deviceId: string): Promise<Reported<AgentUpgradeStatus>>;
  upgradeIntent(deviceId: string): Promise<Reported<AgentUpgradeAttempt>>;
  /**
   * When the device's access was revoked, if it was. The Device resource shows this only after `fleetctl device revoke`
   * has finished.
   */
  revokedAt(deviceId: string): Promise<Listing<string | undefined>>;
  /** The latest reports of every device whose device info is readable, by device id. */
  deviceReports(): Promise<Listing<ReadonlyMap<string, DeviceReport>>>;
  imageGroups(): Promise<Listing<readonly ImageGroup[]>>;
  /** Reads the installed versions of a Debian source package, by device id, for every device that has reported them. */
  packageVersions(name: string): Promise<Listing<ReadonlyMap<string, readonly string[]>>>;
  /**
   * Reads what devices should run and what they report, for one device or one deployment. The result is sorted by
   * device, then by deployment UID.
   */
  deployments(scope: DeploymentScope): Promise<DeploymentListing>;
  /** Reads these devices' deployment statuses, by device id and sorted by deployment name. Skips unreadable ones. */
  deploymentStatuses(deviceIds: readonly string[]): Promise<Listing<ReadonlyMap<string, readonly ReceivedStatus[]>>>;
  /**
   * Returns a function that works like {@link deploymentStatuses}, for clients that read repeatedly. The function
   * answers from memory. It watches the bucket from its first call until the signal aborts.
   *
   * @param deviceIds The only devices that the function will be asked about, or undefined for any device
   */
  followDeploymentStatuses(
    deviceIds: readonly string[] | undefined,
    signal: AbortSignal,
  ): FleetAccess["deploymentStatuses"];
  /**
   * Makes repeated reads of the devices' documents and of the history download only what has changed, until the result
   * is disposed. That costs the memory of their documents.
   */
  keepListings(): Disposable;
  /** Returns an access that reads every listing in full, because a kept one can still have expired or purged entries. */
  withoutKeptListings(): FleetAccess;
  /** A device's system upgrades and reboots: unanswered ones first, then newest first. */
  systemUpgrades(deviceId: string): Promise<Listing<readonly SystemUpgradeOnDevice[]>>;
  task(runId: string): Promise<TaskOnDevices>;
  /** Finished and deleted tasks, newest first. */
  taskHistory(): Promise<TaskHistory>;
  /** When the broker received the latest heartbeat of any operator. Older operator versions send none. */
  operatorHeartbeatTime(): Promise<Listing<number | undefined>>;
  /** Reads a release's rollout history, newest first. Omit `name` to read all releases. */
  rollouts(name?: string): Promise<History<RolloutHistoryRecord>>;
  /** The recorded changes of a release, in no particular order. */
  releaseChanges(name: string): Promise<History<ReleaseChangeRecord>>;
  /** Reads the stored progress of a resource's latest rollout. All operator processes work from this record. */
  rolloutRecord(kind: StagedKind, name: string): Promise<Reported<RolloutRecord>>;
  /** Reads the stored progress of the rollout of a deployment's secrets and labels. */
  valuesRecord(name: string): Promise<Reported<RolloutRecord>>;
  /**
   * A resource's stable versions, newest first. `found` is undefined if no list is stored for this UID (older operator
   * versions store none), or if the list cannot be read, in which case `problem` says why.
   */
  stableVersions(kind: StagedKind, name: string, uid: string): Promise<Listing<readonly StableVersion[] | undefined>>;
  /**
   * Reads a deployment's rollout history, newest first. Omit `name` to read all deployments. The records may lack their
   * workloads, which {@link withWorkloads} adds.
   */
  deploymentRollouts(name?: string): Promise<History<RolloutHistoryRecord>>;
  /** Adds its workload to each of a deployment's rollouts, if the history has kept it. Each one costs a request. */
  withWorkloads(rollouts: readonly RolloutHistoryRecord[]): Promise<readonly RolloutHistoryRecord[]>;
  /** Reads the recorded changes of a deployment's spec, secrets and labels, in no particular order. */
  deploymentChanges(name: string): Promise<History<DeploymentChangeRecord>>;
  /** Works like {@link deploymentChanges}, but leaves out the workloads, which make up most of a history. */
  deploymentChangeOutlines(name: string): Promise<History<ChangeOutline>>;
  /**
   * Records a change in the history. Replaces the operator's record of the same change, which has no author. Unlike the
   * read methods of this interface, it throws on failure.
   */
  recordChange(kind: StagedKind, record: ChangeRecord<StagedResource["spec"]>): Promise<void>;
  /** Records changes of devices in the history. It throws on failure. */
  recordDeviceChanges(stamp: DeviceHistoryStamp, changes: readonly DeviceChange[]): Promise<void>;
  /** Records an action in the history, with the present time. It throws on failure. */
  recordAction(author: ChangeAuthor, action: Action): Promise<void>;
  /**
   * Reads all that people have done, without the workloads. It throws on failure.
   *
   * @param sinceMs Spares the download of earlier records. The result can still include some
   */
  acts(sinceMs?: number): Promise<History<Act>>;
  /** What people have done to a device, newest first, apart from {@link restarts}. */
  deviceHistory(deviceId: string): Promise<History<DeviceHistoryEntry>>;
  /** The restarts that people have asked for, newest first. */
  restarts(scope: RestartScope): Promise<History<RestartRecord>>;
  /**
   * Reads a record for each time that a schedule was due, in no particular order. Omit `name` to read all schedules.
   */
  ticks(name?: string): Promise<History<TickRecord>>;
  readonly pastTicks: PastTicks;
  /** How much space each bucket uses. Leaves out buckets that do not exist. */
  bucketUsage(buckets?: readonly BucketName[]): Promise<Listing<ReadonlyMap<BucketName, BucketUsage>>>;
  /**
   * The operators' alarms, and the problems of the control plane that the client can detect itself.
   *
   * @param hasDevices Whether the caller has found any device in the store
   */
  controlPlane(hasDevices: boolean): Promise<Listing<ControlPlane>>;
  /**
   * Whether the control plane is paused while a backup is restored. This costs one read, and needs no special
   * permission.
   */
  isRestoreHeld(): Promise<boolean>;
  /** Reports disconnects and reconnects until the returned function is called. */
  onConnection(listener: (connected: boolean) => void): () => void;
  close(): Promise<void>;
}
