/**
 * Decides when the figures in a heartbeat are a problem. The operator and `fleetctl describe` both use these rules. A
 * status shows only the verdicts, because figures such as free bytes change with every heartbeat.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Heartbeat } from "../../contracts/devices/device.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { CLOCK_SKEW_MAX_MS, INSTALL_RESERVE_BYTES } from "../../contracts/core/limits.ts";
import {
  DISK_NEARLY_FULL_PERCENT,
  DISK_PARTS,
  DISK_RECOVERED_PERCENT,
  type DiskUse,
} from "../../contracts/devices/machine_health.ts";
import { bootNumber } from "./shared_id.ts";

/**
 * How long an agent must stay up before its restarts are forgotten, in ms. This is several times as long as an agent is
 * allowed to take to start.
 */
export const AGENT_STEADY_AFTER_MS = 30 * 60_000;
/**
 * An agent is in a restart loop once the same version has restarted this often without staying up for
 * `AGENT_STEADY_AFTER_MS`. The number is high enough that an installation and a reboot do not look like a loop.
 */
export const RESTARTS_IN_A_ROW_MIN = 4;
/**
 * The disk usage in a device's status is updated only when one of its figures changes by this fraction of the total.
 */
const DISK_USE_STEP = 0.05;

/** A hash that identifies an agent process. */
export function processNumber({ bootId, startedAt }: { readonly bootId: string; readonly startedAt: string }): number {
  return bootNumber(bootId + startedAt) >>> 2;
}

/** Hashes the boot ID. A rollout compares these hashes to detect a reboot during a device's soak. */
export function bootMark({ bootId }: { readonly bootId: string }): number {
  return bootNumber(bootId) >>> 2;
}

/**
 * Lists the full mount points, sorted. A mount point is full if it has less free space than the reserve that an agent
 * installation must leave. Boot partitions are left out: they are small by design, and a system upgrade checks them
 * itself.
 */
export function fullDisks({ freeBytes }: Heartbeat["vitals"]): string[] {
  return Object.entries(freeBytes)
    .filter(([mount, free]) => free < INSTALL_RESERVE_BYTES && !mount.startsWith("/boot"))
    .map(([mount]) => mount).sort();
}

export function diskLevel({ diskPct = 0 }: Heartbeat["vitals"]): HeartbeatReport["diskLevel"] {
  if (diskPct > DISK_NEARLY_FULL_PERCENT) return "over";
  return diskPct > DISK_RECOVERED_PERCENT ? "near" : undefined;
}

export function isClockWrong({ clockSkewMs = 0 }: Heartbeat["vitals"]): boolean {
  return Math.abs(clockSkewMs) > CLOCK_SKEW_MAX_MS;
}

/** A heartbeat, and when the NATS server received it. */
export interface HeartbeatReport {
  readonly receivedAtMs: number;
  readonly heartbeatIntervalMs?: number;
  readonly blocked?: string;
  readonly blockedBy?: readonly string[];
  readonly deferred?: { readonly attemptId: string; readonly reason: string };
  readonly loginInClear?: true;
  readonly credentialsExpireAt?: string;
  readonly fullDisks?: string[];
  /**
   * Whether disk use is `near` or `over` the warning threshold. `over` sets `diskNearlyFull` in the device's status,
   * and `near` leaves that warning as it is.
   */
  readonly diskLevel?: "near" | "over";
  readonly diskUse?: DiskUse;
  readonly memoryLow?: true;
  readonly tooHot?: true;
  readonly clockWrong?: true;
  /** Set if the agent has run long enough to rule out a restart loop. */
  readonly isSteady?: true;
}

type HeartbeatFacts = Omit<HeartbeatReport, "receivedAtMs">;

// Most heartbeats report nothing unusual. They all reuse one of these two objects, which saves memory.
const NEW_AGENT: HeartbeatFacts = Object.freeze({});
const STEADY_AGENT: HeartbeatFacts = Object.freeze({ isSteady: true });

export function heartbeatFacts(
  { blocked, blockedBy, deferred, intervalMs, uptimeMs, vitals }: Heartbeat,
): HeartbeatFacts {
  const full = fullDisks(vitals);
  const notable = defined({
    heartbeatIntervalMs: intervalMs,
    blocked,
    blockedBy,
    deferred: deferred && { attemptId: deferred.attemptId, reason: deferred.reason },
    loginInClear: vitals.loginInClear || undefined,
    credentialsExpireAt: vitals.credentialsExpireAt,
    fullDisks: full.length === 0 ? undefined : full,
    diskLevel: diskLevel(vitals),
    diskUse: vitals.diskUse,
    memoryLow: vitals.lowMiB !== undefined || undefined,
    tooHot: vitals.hotC !== undefined || undefined,
    clockWrong: isClockWrong(vitals) || undefined,
  });
  const routine = uptimeMs >= AGENT_STEADY_AFTER_MS ? STEADY_AGENT : NEW_AGENT;
  return Object.keys(notable).length === 0 ? routine : { ...routine, ...notable };
}

interface AgentProcess {
  readonly agentVersion: string;
  readonly process?: number;
}

/**
 * Updates the count of agent restarts when an agent publishes its `device-info` document. An upgrade or a rollback
 * starts another agent version, which gets a fresh count.
 */
export function nextRestarts(restarts: number, before: AgentProcess, after: AgentProcess): number {
  if (before.agentVersion !== after.agentVersion) return 0;
  return before.process === after.process ? restarts : restarts + 1;
}

interface VitalsFacts {
  readonly nowMs: number;
  readonly info: AgentProcess | null;
  readonly heartbeat: HeartbeatReport | null;
  /** How many agent restarts this operator process has seen since the agent last stayed up for a while. */
  readonly restarts?: number | undefined;
}

export type VitalsStatus = Pick<
  DeviceStatus,
  | "clockWrong"
  | "credentialsExpireAt"
  | "diskNearlyFull"
  | "diskUse"
  | "fullDisks"
  | "heartbeatIntervalMs"
  | "memoryLow"
  | "restartingSince"
  | "tooHot"
>;

/**
 * Computes the fields of a device's status that come from its heartbeat.
 *
 * Several operator processes can run this without undoing each other's writes. A process that saw the agent restart
 * repeatedly sets `restartingSince`. A process that missed the restarts keeps that field. It is cleared when the agent
 * stays up or changes its version, which all processes see in the same stored data.
 */
export function nextVitals(
  previous: DeviceStatus | undefined,
  { heartbeat, info, nowMs, restarts = 0 }: VitalsFacts,
): VitalsStatus {
  // Without a heartbeat, keep the previous values. A full disk, for example, may be why the device is silent.
  const { clockWrong, credentialsExpireAt, fullDisks, heartbeatIntervalMs, memoryLow, tooHot } = heartbeat ??
    previous ?? {};
  const mayStayFull = heartbeat === null || heartbeat.diskLevel === "near";
  const diskNearlyFull = heartbeat?.diskLevel === "over" || (mayStayFull && previous?.diskNearlyFull) || undefined;
  const diskUse = diskNearlyFull && nextDiskUse(previous?.diskUse, heartbeat?.diskUse);
  const isOver = heartbeat?.isSteady || (info !== null && info.agentVersion !== previous?.agentVersion);
  const seenAt = restarts >= RESTARTS_IN_A_ROW_MIN ? new Date(nowMs).toISOString() : undefined;
  const restartingSince = isOver ? undefined : previous?.restartingSince ?? seenAt;
  return defined({
    heartbeatIntervalMs,
    credentialsExpireAt,
    fullDisks,
    diskNearlyFull,
    diskUse,
    memoryLow,
    tooHot,
    clockWrong,
    restartingSince,
  });
}

/**
 * Chooses the disk measurement to store. Few heartbeats carry one, so the status keeps the stored measurement until a
 * new one differs noticeably.
 */
function nextDiskUse(stored: DiskUse | undefined, measured: DiskUse | undefined): DiskUse | undefined {
  if (stored === undefined || measured === undefined) return measured ?? stored;
  const stepMiB = DISK_USE_STEP * DISK_PARTS.reduce((sum, part) => sum + (measured[part] ?? 0), 0);
  const hasChanged = DISK_PARTS.some((part) => Math.abs((measured[part] ?? 0) - (stored[part] ?? 0)) > stepMiB);
  const isOtherDisk = measured.mount !== stored.mount || measured.podmanDisk !== stored.podmanDisk;
  return hasChanged || isOtherDisk || measured.inodesPct !== stored.inodesPct ? measured : stored;
}
