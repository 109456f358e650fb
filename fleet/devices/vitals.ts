/**
 * Reduces what an agent reports about its health to the few facts that its status shows. Figures such as free bytes are
 * left out, because they change with every heartbeat.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { Heartbeat } from "../../contracts/device.ts";
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { AGENT_STEADY_AFTER_MS, fullDisks, isClockWrong, RESTARTS_IN_A_ROW_MIN } from "../vitals.ts";

/** A heartbeat, and when the broker received it. */
export interface HeartbeatReport {
  readonly receivedAtMs: number;
  readonly blocked?: string;
  readonly deferred?: { readonly attemptId: string; readonly reason: string };
  readonly loginInClear?: true;
  readonly credentialsExpireAt?: string;
  readonly fullDisks?: string[];
  readonly clockWrong?: true;
  /** The agent has been running for so long that it is not in a restart loop. */
  readonly isSteady?: true;
}

type HeartbeatFacts = Omit<HeartbeatReport, "receivedAtMs">;

// Most devices share one of these two, which saves memory.
const NEW_AGENT: HeartbeatFacts = Object.freeze({});
const STEADY_AGENT: HeartbeatFacts = Object.freeze({ isSteady: true });

export function heartbeatFacts({ blocked, deferred, uptimeMs, vitals }: Heartbeat): HeartbeatFacts {
  const full = fullDisks(vitals);
  const notable = defined({
    blocked,
    deferred: deferred && { attemptId: deferred.attemptId, reason: deferred.reason },
    loginInClear: vitals.loginInClear || undefined,
    credentialsExpireAt: vitals.credentialsExpireAt,
    fullDisks: full.length === 0 ? undefined : full,
    clockWrong: isClockWrong(vitals) || undefined,
  });
  const routine = uptimeMs >= AGENT_STEADY_AFTER_MS ? STEADY_AGENT : NEW_AGENT;
  return Object.keys(notable).length === 0 ? routine : { ...routine, ...notable };
}

interface AgentProcess {
  readonly agentVersion: string;
  readonly process?: number;
}

/** Counts a new device info. An upgrade or a rollback starts another version, which gets a fresh count. */
export function nextRestarts(restarts: number, before: AgentProcess, after: AgentProcess): number {
  if (before.agentVersion !== after.agentVersion) return 0;
  return before.process === after.process ? restarts : restarts + 1;
}

interface VitalsFacts {
  readonly nowMs: number;
  readonly info: AgentProcess | null;
  readonly heartbeat: HeartbeatReport | null;
  /** The restarts that this operator has seen since the agent was last steady. */
  readonly restarts?: number | undefined;
}

export type VitalsStatus = Pick<DeviceStatus, "clockWrong" | "credentialsExpireAt" | "fullDisks" | "restartingSince">;

/**
 * Only an operator that saw the restarts can set `restartingSince`, but all of them keep and clear it by the same
 * documents, so they never undo each other's writes.
 */
export function nextVitals(
  previous: DeviceStatus | undefined,
  { heartbeat, info, nowMs, restarts = 0 }: VitalsFacts,
): VitalsStatus {
  // Kept when the heartbeat is lost, because they may be why the device is silent.
  const { clockWrong, credentialsExpireAt, fullDisks } = heartbeat ?? previous ?? {};
  const isOver = heartbeat?.isSteady || (info !== null && info.agentVersion !== previous?.agentVersion);
  const seenAt = restarts >= RESTARTS_IN_A_ROW_MIN ? new Date(nowMs).toISOString() : undefined;
  const restartingSince = isOver ? undefined : previous?.restartingSince ?? seenAt;
  return defined({ credentialsExpireAt, fullDisks, clockWrong, restartingSince });
}
