/**
 * Implements {@link FleetAccess} over a NATS connection.
 *
 * @module
 */
import { agentUpgradeAttempt, agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS, deviceKey, documentMaxBytes } from "../../contracts/buckets.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import {
  historyFilter,
  OPERATOR_HEARTBEAT_KEY,
  releaseChangeRecord,
  tickRecord,
} from "../../contracts/history/history_records.ts";
import { ATTEMPT_MAX_BYTES, DEVICE_DOCUMENT_MAX_BYTES, STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { OPERATOR_INFO_KEY, operatorInfo } from "../../contracts/resources/operator_info.ts";
import { NatsBucketSpace } from "../../lib/bus/admin/bucket_space.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import type { BucketSpace, Bus } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { decodeEntry, type FleetAccess } from "../ports/fleet_access.ts";
import { getHeartbeat } from "./heartbeat_copies.ts";
import { KeptListings } from "./kept_listings.ts";
import { REVOCATIONS } from "../logins/records.ts";
import { revokedSince } from "../logins/revocations.ts";
import { isSameStore, type OnMalformed, type ResourceStore, type StoreId } from "../ports/resource_store.ts";
import { pastTicksIn } from "../schedules/past_ticks.ts";
import { AccessRuleStore } from "../access_rules/rule_store.ts";
import { SecretStore } from "../secrets/secret_store.ts";
import type { ClusterAccess } from "../stores/kubernetes/kubeconfig.ts";
import { brokerClock } from "./broker_clock.ts";
import { type ControlPlaneSources, readAlarm, readControlPlane, restoreHoldReader } from "./control_plane.ts";
import { activateStore, openStore, readActiveStore } from "./open_store.ts";
import { DEPLOYMENT_ROLLOUT_PREFIX, VALUES_ROLLOUT_PREFIX } from "../../contracts/deployments/deployment_rollout.ts";
import { rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { storeAction } from "../history/actions.ts";
import { storedChange } from "../history/changes.ts";
import { storeDeviceChanges } from "../history/device_events.ts";
import {
  changesWithWorkloads,
  outlineOf,
  readWorkloads,
  rolloutsWithWorkloads,
  sharingWorkloads,
  storeWorkload,
} from "../history/workloads.ts";
import {
  readBucketUsage,
  readDeployments,
  readDeviceHistory,
  readDeviceReports,
  readHeartbeatTimes,
  readHistory,
  readRestarts,
  readRollouts,
  readStableVersions,
  readStoredChanges,
  readSystemUpgrades,
  readTask,
  readTaskHistory,
} from "./read_buckets.ts";
import { readActs } from "./read_acts.ts";
import { readImageGroups } from "./read_images.ts";
import { readPackageVersions } from "./read_packages.ts";
import { followDeploymentStatuses, readDeploymentStatuses } from "./read_statuses.ts";

export interface FleetOptions {
  /** If set, resources are stored in this Kubernetes cluster instead of in NATS. */
  readonly cluster?: ClusterAccess | undefined;
  /** The timeout of each request to the Kubernetes API server. */
  readonly timeoutMs: number;
  readonly onMalformed?: OnMalformed;
}

/**
 * Opens a fleet over a NATS connection. Closing the result closes the bus.
 *
 * @throws {FleetError} `E_BUS_NO_BUCKET` if the operator has never run
 */
export async function fleetOnBus(bus: NatsBus, options: FleetOptions): Promise<FleetAccess> {
  // Use the NATS server's clock. A task's deadline counts from its creation time, which must not depend on this
  // machine's clock.
  const nowMs = await brokerClock(bus);
  const { cluster, onMalformed = () => {}, timeoutMs } = options;
  const activeStore = await readActiveStore(bus);
  const contact = new ClusterContact();
  const clusterOptions = { requestTimeoutMs: timeoutMs, onWatchState: contact.report };
  const space = new NatsBucketSpace(bus.core);
  const store = await openStore({ bus, space, cluster, clusterOptions, onMalformed, nowMs });
  const isOtherStore = (active: StoreId | undefined) => active !== undefined && !isSameStore(active, store.id);
  const open = (): FleetAccess => ({
    ...busFleet(bus, store, nowMs, space, restoreHoldReader(bus.core)),
    withoutKeptListings: open,
    activeStore,
    isStoreUnused: isOtherStore(activeStore),
    checkStoreUnused: () => readActiveStore(bus).then(isOtherStore),
    ...(cluster && { onConnection: contact.listen }),
  });
  return open();
}

/** Tells listeners when a watch loses the API server, and when it is back. */
class ClusterContact {
  readonly #listeners = new Set<(connected: boolean) => void>();
  #isConnected = true;

  readonly listen = (listener: (connected: boolean) => void) => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  readonly report = (_kind: string, error?: Error) => {
    if (this.#isConnected === (error === undefined)) return;
    this.#isConnected = !this.#isConnected;
    for (const listener of this.#listeners) listener(this.#isConnected);
  };
}

export function busFleet(
  bus: Bus,
  store: ResourceStore,
  brokerNowMs: () => number,
  space?: BucketSpace,
  readRestoreHold?: ControlPlaneSources["readRestoreHold"],
): FleetAccess {
  const deviceDocument = <T>(bucket: BucketName, decoder: Decoder<T>, maxBytes: number) => (deviceId: string) => {
    const read = async () => decodeEntry(await (await bus.bucket(bucket)).get(deviceKey(deviceId)), decoder, maxBytes);
    return orUnavailable(read(), { kind: "unavailable" } as const);
  };
  const readRecord = deviceDocument(BUCKETS.releaseRollout, rolloutRecord, documentMaxBytes(BUCKETS.releaseRollout));
  const listings = new KeptListings(bus, systemClock);
  const pastWorkloads = sharingWorkloads(async (digests) =>
    digests.length === 0 ? new Map() : await readWorkloads(await bus.bucket(BUCKETS.taskHistory), digests)
  );
  const storedChanges = (name: string) =>
    orUnavailable(readStoredChanges(listings, name), { found: [], unreadable: [] });
  return {
    store,
    secrets: new SecretStore(bus, space),
    accessRules: new AccessRuleStore(bus),
    activateStore: () => activateStore(bus, store.id),
    loginInClear: bus.loginInClear,
    nowMs: brokerNowMs,
    operatorInfo: async () => {
      const read = async () => await (await bus.bucket(BUCKETS.resources)).get(OPERATOR_INFO_KEY);
      const decoded = read().then((entry) => decodeEntry(entry, operatorInfo, DEVICE_DOCUMENT_MAX_BYTES));
      return await orUnavailable(decoded, { kind: "unavailable" } as const);
    },
    info: deviceDocument(BUCKETS.deviceInfo, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)),
    heartbeat: (deviceId) => {
      const read = async () => await getHeartbeat(await bus.bucket(BUCKETS.deviceHeartbeat), deviceKey(deviceId));
      const decoded = read().then((entry) => decodeEntry(entry, heartbeat, DEVICE_DOCUMENT_MAX_BYTES));
      return orUnavailable(decoded, { kind: "unavailable" } as const);
    },
    upgradeStatus: deviceDocument(BUCKETS.upgradeStatus, agentUpgradeStatus, STATUS_MAX_BYTES),
    upgradeIntent: deviceDocument(BUCKETS.upgradeIntent, agentUpgradeAttempt, ATTEMPT_MAX_BYTES),
    revokedAt: (deviceId) => {
      const reading = bus.bucket(BUCKETS.logins).then((logins) => REVOCATIONS.get(logins, deviceId));
      return orUnavailable(reading.then((stored) => ({ found: revokedSince(stored?.record) })), { found: undefined });
    },
    heartbeatTimes: (deviceIds) => orUnavailable(readHeartbeatTimes(bus, deviceIds, space), { found: new Map() }),
    deviceReports: () => orUnavailable(readDeviceReports(listings), { found: new Map() }),
    imageGroups: () => orUnavailable(readImageGroups(listings), { found: [] }),
    packageVersions: (name) => orUnavailable(readPackageVersions(listings, name), { found: new Map() }),
    deployments: (scope) => orUnavailable(readDeployments(listings, scope), { found: [] }),
    deploymentStatuses: (deviceIds) =>
      orUnavailable(readDeploymentStatuses(listings, space, deviceIds), { found: new Map() }),
    followDeploymentStatuses(deviceIds, signal) {
      const read = followDeploymentStatuses(bus, space, deviceIds, signal);
      return (wanted) => orUnavailable(read(wanted), { found: new Map() });
    },
    keepListings: () => listings.keep(),
    withoutKeptListings: () => busFleet(bus, store, brokerNowMs, space, readRestoreHold),
    systemUpgrades: (deviceId) => orUnavailable(readSystemUpgrades(listings, deviceId), { found: [] }),
    task: (runId) => orUnavailable(readTask(listings, runId), { plan: null, leftOut: null, found: new Map() }),
    taskHistory: () => orUnavailable(readTaskHistory(listings), { found: [], unreadable: [] }),
    rollouts: (name) => orUnavailable(readRollouts(listings, name), { found: [], unreadable: [] }),
    releaseChanges: (name) =>
      orUnavailable(readHistory(listings, historyFilter("change", name), releaseChangeRecord), {
        found: [],
        unreadable: [],
      }),
    rolloutRecord: (kind, name) => readRecord(kind === "AgentRelease" ? name : DEPLOYMENT_ROLLOUT_PREFIX + name),
    valuesRecord: (name) => readRecord(VALUES_ROLLOUT_PREFIX + name),
    stableVersions: (kind, name, uid) => orUnavailable(readStableVersions(bus, kind, name, uid), { found: undefined }),
    deploymentRollouts: (name) =>
      orUnavailable(readRollouts(listings, name, "deployment-rollout"), { found: [], unreadable: [] }),
    withWorkloads: (rollouts) => rolloutsWithWorkloads(pastWorkloads, rollouts),
    deploymentChanges: async (name) => {
      const stored = await storedChanges(name);
      return { ...stored, found: await changesWithWorkloads(pastWorkloads, stored.found) };
    },
    deploymentChangeOutlines: async (name) => {
      const stored = await storedChanges(name);
      return { ...stored, found: stored.found.map(outlineOf) };
    },
    recordChange: async (kind, change) => {
      const { key, record, workloads } = storedChange(kind, change);
      const history = await bus.bucket(BUCKETS.taskHistory);
      await history.put(key, new TextEncoder().encode(JSON.stringify(record)));
      for (const workload of workloads) await storeWorkload(history, workload);
    },
    recordDeviceChanges: async (stamp, changes) =>
      await storeDeviceChanges(await bus.bucket(BUCKETS.taskHistory), stamp, changes),
    recordAction: (author, action) => storeAction(bus, author, action, brokerNowMs()),
    acts: (sinceMs) => readActs(bus, sinceMs),
    deviceHistory: (deviceId) => orUnavailable(readDeviceHistory(listings, deviceId), { found: [], unreadable: [] }),
    restarts: (scope) => orUnavailable(readRestarts(listings, scope), { found: [], unreadable: [] }),
    ticks: (name) =>
      orUnavailable(readHistory(listings, historyFilter("tick", name), tickRecord), { found: [], unreadable: [] }),
    pastTicks: pastTicksIn(() => bus.bucket(BUCKETS.taskHistory)),
    operatorHeartbeatTime: () => {
      const reading = bus.bucket(BUCKETS.taskHistory).then((history) => history.get(OPERATOR_HEARTBEAT_KEY));
      return orUnavailable(reading.then((entry) => ({ found: entry?.receivedAtMs })), { found: undefined });
    },
    bucketUsage: (buckets) => orUnavailable(readBucketUsage(space, buckets), { found: new Map() }),
    controlPlane: (hasDevices) => {
      const reading = readControlPlane({ bus, store, nowMs: brokerNowMs, readRestoreHold }, hasDevices);
      return orUnavailable(reading.then((found) => ({ found })), { found: {} });
    },
    // Tells whether the restore hold is set, which stops operators from writing after a restore. A NATS error counts as
    // false, so that `fleetctl get` can still list resources that are stored in Kubernetes.
    isRestoreHeld: () =>
      readAlarm(bus, "hold", brokerNowMs()).then(Boolean, (error) => !isFleetError(error) && Promise.reject(error)),
    onConnection: (listener) =>
      bus.onStatus(({ kind }) => {
        if (kind === "connected" || kind === "disconnected") listener(kind === "connected");
      }),
    close() {
      store.close?.();
      return bus.close();
    },
  };
}

/** Awaits a read. If its bucket is missing or forbidden, returns `fallback` with the error's text in `problem`. */
async function orUnavailable<T, F>(reading: Promise<T>, fallback: F): Promise<T | F & { problem: string }> {
  try {
    return await reading;
  } catch (error) {
    if (!isFleetError(error, "E_BUS_NO_BUCKET") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    return { ...fallback, problem: errorText(error) };
  }
}
