/**
 * The health checks that fleet-operator runs on the control plane. They cover lost resources, the auth callout, and the
 * NATS servers' disks, certificates, replicas and backups. Some checks remember earlier results, so that a brief glitch
 * raises no alarm.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { readBackupRecord, readBackupStamp } from "../../fleet/access/backup_record.ts";
import { isLost } from "../../fleet/access/control_plane.ts";
import { ALARM_NAMES_MAX, type AlarmOf, type Missing } from "../../fleet/ports/alarms.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../../fleet/devices/advice/advice.ts";
import { CALLOUT_HEARTBEAT_KEY, CALLOUT_HEARTBEAT_MS } from "../../fleet/logins/records.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { EventLoopSlice } from "../../lib/async.ts";
import { ServerStorageError } from "../../lib/bus/bus_error.ts";
import type { Bus, ServerFacts } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import type { OperatorState } from "../metrics/monitor.ts";
import { documentBytes } from "../runtime/documents.ts";
import { RECONCILE_RETRY_MAX_MS } from "../runtime/work_queue.ts";
import { type Check, ignoreOutage } from "./alarms.ts";
import { FrozenBuckets } from "./frozen_buckets.ts";

const DISK_PROBE_INTERVAL_MS = 20_000;
const DISK_PROBE_KEY = "operator.disk-probe";
/**
 * The value that the operator writes to test the NATS server's disk. It is larger than a file system block, because a
 * small write still fits into the last block of a file on a full disk.
 */
const DISK_PROBE = documentBytes({ padding: " ".repeat(4_096) });
/**
 * The number of consecutive unanswered test writes that raises the disk alarm. A NATS leader election or a reconnect
 * leaves fewer than this unanswered.
 */
const UNANSWERED_PROBES_MIN = 3;

const CERTIFICATE_INTERVAL_MS = 60_000;

/** The alarm is raised once the last backup is this old. This tolerates two failures of the daily backup. */
const BACKUP_OLD_AFTER_MS = 3 * 24 * 3_600_000;

/**
 * The auth callout (fleet-callout) counts as down after this long without a heartbeat. A restart of the service misses
 * one heartbeat, and must not raise the alarm.
 */
const CALLOUT_DOWN_AFTER_MS = 3 * CALLOUT_HEARTBEAT_MS;

/** The alarm is raised once a replica has been offline this long. An ordinary server restart takes less time. */
const REPLICA_OFFLINE_AFTER_MS = 20_000;
const REPLICA_BEHIND_AFTER_MS = 60_000;
/** A healthy replica of a busy bucket can briefly be this many entries behind in the replication log. */
const REPLICA_LAG_ORDINARY = 1_000;

/** How long the search for lost resources runs before it lets other work run. */
const SCAN_SLICE_MS = 2;
/**
 * Limits the CPU cost of scanning a large fleet for lost resources. After a scan that finds nothing, the operator skips
 * one scan per this many devices. For example, it skips the next three scans in a fleet of 30,000.
 */
const DEVICES_PER_SKIPPED_SCAN = 10_000;

/**
 * The alarm about status writes that Kubernetes refuses ends after this long without a refusal, in ms. Refused writes
 * are retried sooner than this, so the problem is over by then.
 */
const REFUSALS_OVER_AFTER_MS = 2 * RECONCILE_RETRY_MAX_MS;

/**
 * Provides an alarm while Kubernetes refuses the operator's status writes. Without it, `fleetctl status` would trust
 * the outdated statuses.
 */
export class RefusedStatuses {
  readonly #clock: Clock;
  #last: { readonly alarm: AlarmOf["statuses"]; readonly atMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records a refusal.
   *
   * @param nowMs The NATS server's time, by which `fleetctl status` judges how long the alarm has lasted
   */
  add(problem: string, nowMs: number): void {
    const since = this.alarm()?.since ?? new Date(nowMs).toISOString();
    this.#last = { alarm: { problem: bounded(problem), since }, atMs: this.#clock.monotonicMs() };
  }

  alarm(): AlarmOf["statuses"] | undefined {
    const last = this.#last;
    return last && this.#clock.monotonicMs() - last.atMs < REFUSALS_OVER_AFTER_MS ? last.alarm : undefined;
  }
}

/**
 * Checks that the NATS server can write to its disk. NATS does not report its free space, so the check writes a probe.
 * It also looks for frozen buckets, because a disk that was full only between two probes leaves those behind.
 */
export function diskCheck(
  bus: Pick<Bus, "bucket">,
  clock: Clock,
  servers?: Pick<ServerFacts, "writeState">,
): Check<"disk"> {
  const frozen = servers && new FrozenBuckets(servers, clock);
  let dueMs = clock.monotonicMs() + DISK_PROBE_INTERVAL_MS;
  let unanswered = 0;
  let since: string | undefined;
  const probe = async () => {
    const bucket = await bus.bucket(BUCKETS.taskHistory);
    try {
      await bucket.put(DISK_PROBE_KEY, DISK_PROBE);
    } catch (error) {
      if (error instanceof ServerStorageError) return error.problem;
      // An unanswered write can also mean a disk problem. Newer NATS servers, such as 2.15, stop answering writes to a
      // bucket once one write has failed on the disk.
      if (isFleetError(error, "E_BUS_UNKNOWN_OUTCOME")) {
        // If reads fail too, the server is frozen or unreachable. That is no sign of a bad disk, so reset the count.
        unanswered = await bucket.get(DISK_PROBE_KEY).then(() => unanswered + 1, () => 0);
        if (unanswered >= UNANSWERED_PROBES_MIN) {
          return "It answers reads but confirms no writes, as it does when its disk is full or broken";
        }
      }
      // A full bucket is not a disk problem, and `fleetctl status` reports it separately.
      if (!isFleetError(error, "E_BUS_FULL")) throw error;
    }
    return undefined;
  };
  return async () => {
    if (clock.monotonicMs() < dueMs) return undefined;
    const problem = await frozen?.describe() ?? await probe();
    if (problem !== undefined) {
      return { problem: bounded(problem), since: since ??= new Date(clock.nowMs()).toISOString() };
    }
    [dueMs, unanswered, since] = [clock.monotonicMs() + DISK_PROBE_INTERVAL_MS, 0, undefined];
    return undefined;
  };
}

/**
 * Checks whether a NATS server's certificate expires soon.
 *
 * @param onExpiry Receives the earliest expiry, however far off it is, for the metrics
 */
export function certificateCheck(
  servers: Pick<ServerFacts, "certificates">,
  clock: Clock,
  onExpiry: (atMs: number | undefined) => void,
  signal: AbortSignal,
): Check<"certificate"> {
  let dueMs = -Infinity;
  let first: readonly [server: string, atMs: number] | undefined;
  return async () => {
    if (clock.monotonicMs() >= dueMs) {
      dueMs = clock.monotonicMs() + CERTIFICATE_INTERVAL_MS;
      first = [...await servers.certificates(signal)].sort(([, a], [, b]) => a - b)[0] ?? first;
      onExpiry(first?.[1]);
    }
    if (first === undefined || first[1] - clock.nowMs() >= CREDENTIALS_EXPIRY_WARNING_MS) return undefined;
    return { server: bounded(first[0], SHORT_TEXT_MAX_CHARS), expiresAt: new Date(first[1]).toISOString() };
  };
}

/**
 * Checks that a new connection accepts each NATS server's certificate. The operator's own connection cannot show that,
 * because it stays open when a server reloads its certificate.
 */
export function handshakeCheck(
  servers: Pick<ServerFacts, "rejectedCertificates">,
  clock: Clock,
  signal: AbortSignal,
): Check<"handshake"> {
  let dueMs = -Infinity;
  return async () => {
    if (clock.monotonicMs() < dueMs) return undefined;
    const [first] = [...await servers.rejectedCertificates(signal)].sort();
    if (first === undefined) {
      // Only a good result pauses the check, so that the alarm ends soon after a repair.
      dueMs = clock.monotonicMs() + CERTIFICATE_INTERVAL_MS;
      return undefined;
    }
    const [server, problem] = first;
    return { server: bounded(server, SHORT_TEXT_MAX_CHARS), problem: bounded(problem, SHORT_TEXT_MAX_CHARS) };
  };
}

/**
 * Checks that the auth callout (fleet-callout) still sends heartbeats. The local clock measures how long no new one has
 * arrived. The heartbeat's own timestamp would cause false alarms, because it looks old after a restore, a NATS outage
 * or a jump of the server's clock.
 *
 * @param isExpected Whether NATS is configured to use the service, and lets the operator read its heartbeat
 */
export function calloutCheck(bus: Pick<Bus, "bucket">, clock: Clock, isExpected: () => boolean): Check<"callout"> {
  let last: { readonly revision: number | undefined; readonly sinceMs: number } | undefined;
  return async () => {
    const before = last;
    // Forget the last heartbeat seen, so that the timeout starts over if the read below throws. When NATS fails, the
    // auth callout probably cannot write its heartbeat either, and should not be reported as down.
    last = undefined;
    if (!isExpected()) return undefined;
    const heartbeat = await (await bus.bucket(BUCKETS.logins)).get(CALLOUT_HEARTBEAT_KEY);
    const revision = heartbeat?.revision;
    last = before !== undefined && before.revision === revision ? before : { revision, sinceMs: clock.monotonicMs() };
    if (clock.monotonicMs() - last.sinceMs < CALLOUT_DOWN_AFTER_MS) return undefined;
    return heartbeat === null ? {} : { lastSeenAt: new Date(heartbeat.receivedAtMs).toISOString() };
  };
}

/**
 * Checks the age of the backup timer's last success. An operator on the timer's machine reads the file that each backup
 * touches. Any other operator reads the record in NATS. Neither exists while the timer is off.
 */
export function backupCheck(bus: Pick<Bus, "bucket">, stampFile: string | undefined, clock: Clock): Check<"backup"> {
  return async () => {
    const touched = stampFile === undefined ? null : await readBackupStamp(stampFile);
    const last = touched ?? await readBackupRecord(bus);
    if (last === null || clock.nowMs() - last.getTime() <= BACKUP_OLD_AFTER_MS) return undefined;
    return { since: last.toISOString() };
  };
}

interface LaggingReplica {
  readonly name: string;
  readonly bucket: string;
  readonly isOffline: boolean;
  readonly lag: number;
  /** When the replica was first seen in this state, by the monotonic clock. */
  readonly sinceMs: number;
  readonly since: string;
}

/**
 * Checks for replicas that are offline or stay behind. Each server is reported once, however many of its replicas lag.
 * Offline servers come first, because they explain why others are behind.
 */
export function replicaCheck(servers: Pick<ServerFacts, "replicas">, clock: Clock): Check<"replicas"> {
  let lagging = new Map<string, LaggingReplica>();
  return async () => {
    const before = lagging;
    const now = lagging = new Map<string, LaggingReplica>();
    await Promise.all(
      Object.values(BUCKETS).map(async (bucket) => {
        for (const { isCurrent, isOffline, lag, name } of await servers.replicas(bucket).catch(ignoreOutage) ?? []) {
          if (isCurrent && !isOffline) continue;
          const key = `${bucket} ${name}`;
          const last = before.get(key);
          const goesOn = last?.isOffline === isOffline &&
            (isOffline || lag >= Math.min(last.lag, REPLICA_LAG_ORDINARY));
          const start = goesOn ? last : { sinceMs: clock.monotonicMs(), since: new Date(clock.nowMs()).toISOString() };
          now.set(key, { ...start, name, bucket, isOffline, lag });
        }
      }),
    );
    const lasting = [...now.values()].filter(({ isOffline, sinceMs }) =>
      clock.monotonicMs() - sinceMs >= (isOffline ? REPLICA_OFFLINE_AFTER_MS : REPLICA_BEHIND_AFTER_MS)
    ).sort((a, b) => Number(b.isOffline) - Number(a.isOffline) || a.bucket.localeCompare(b.bucket));
    const found: AlarmOf["replicas"]["servers"] = [];
    for (const { bucket, isOffline, name, since } of lasting) {
      const shown = bounded(name, SHORT_TEXT_MAX_CHARS);
      if (found.some((server) => server.name === shown)) continue;
      const buckets = lasting.filter((each) => each.name === name && each.isOffline === isOffline).length;
      found.push({ name: shown, isOffline, bucket, buckets, since });
    }
    return found.length === 0 ? undefined : { servers: found.slice(0, ALARM_NAMES_MAX) };
  };
}

/** Finds devices and deployments that have disappeared from the store although nobody deleted them. */
export function lossCheck(store: ResourceStore, stateOf: () => OperatorState): Check<"lost"> {
  let wasSuspect = false;
  let known: ReadonlySet<string> = new Set();
  let toSkip = 0;
  return async () => {
    const state = stateOf();
    if (toSkip-- > 0 && state.fleet.lost.size === 0) return undefined;
    const { deployments, devices } = state.current
      ? await findSuspects(state, known)
      : { devices: [], deployments: [] };
    if (state.current) known = new Set(deployments);
    // A resource can look lost for a moment while one cache lags behind another, so the alarm is raised only if two
    // checks in a row find something missing.
    const isRepeat = wasSuspect;
    wasSuspect = devices.length + deployments.length > 0;
    toSkip = wasSuspect || !state.current ? 0 : Math.floor(state.fleet.size / DEVICES_PER_SKIPPED_SCAN);
    if (!isRepeat || !wasSuspect) return undefined;
    const lost = {
      devices: await confirmMissing(store, "Device", devices),
      deployments: await confirmMissing(store, "FleetDeployment", deployments),
    };
    return lost.devices.count + lost.deployments.count === 0 ? undefined : lost;
  };
}

/**
 * Searches the caches for devices and deployments that seem to be lost.
 *
 * @param known The names of the deployments that seemed lost at the previous check
 */
async function findSuspects(
  { deployments: cache, fleet }: OperatorState,
  known: ReadonlySet<string>,
): Promise<Record<"devices" | "deployments", string[]>> {
  const devices = new Set(fleet.lost.keys());
  const names = new Set<string | null | undefined>();
  const hasNone = Iterator.from(cache.deployments).next().done;
  const slice = new EventLoopSlice(SCAN_SLICE_MS, systemClock);
  for (const id of cache.deviceIds) {
    if (slice.isOver) await slice.renew();
    const { entries, generation } = cache.desiredState(id);
    const record = fleet.device(id);
    if (entries.size > 0 && !record?.device && !record?.deviceProblem && !fleet.isDeleted(id)) devices.add(id);
    for (const { name } of entries.values()) names.add(name);
    if (generation !== null) continue;
    // This device has no desired state, so NATS might have lost its data along with the store. Only the devices'
    // reports would then name the lost deployments.
    //
    // While the store has no deployments (`hasNone`), each reported name is a suspect. Otherwise a name counts only if
    // the previous check already suspected it (`known`).
    for (const { name = "" } of cache.reports(id).values()) if (hasNone || known.has(name)) names.add(name);
  }
  const deployments = [...names].flatMap((name) => name && !cache.named(name) && !cache.isDeleted(name) ? [name] : []);
  return { devices: [...devices], deployments };
}

/**
 * Confirms with the store that the resources which the alarm will name are really missing. In the caches, an unreadable
 * deployment looks the same as a lost one.
 */
async function confirmMissing(
  store: ResourceStore,
  kind: "Device" | "FleetDeployment",
  all: string[],
): Promise<Missing> {
  const names: string[] = [];
  let count = all.length;
  for (const name of all.sort()) {
    if (names.length === ALARM_NAMES_MAX) break;
    if (await isLost(store, kind, name)) names.push(bounded(name, SHORT_TEXT_MAX_CHARS));
    else count--;
  }
  return { count, names };
}
