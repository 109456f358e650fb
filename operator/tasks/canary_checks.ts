/**
 * Checks that a task, such as a system upgrade, has not broken the deployments on its canaries. Each deployment that
 * was healthy before the task must be healthy again after it. All inputs are stored, so the check survives a restart of
 * the operator. The rules are in `fleet/tasks/canary_health.ts`.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { DeploymentBaseline } from "../../contracts/tasks/task_run.ts";
import { isSilent } from "../../fleet/devices/health/health.ts";
import { bootNumber } from "../../fleet/devices/shared_id.ts";
import type { TaskPlan } from "../../fleet/ports/fleet_access.ts";
import {
  type CanaryDeployment,
  type FinishedCanary,
  hasRecovered,
  isServing,
  recoveryLimitMs,
} from "../../fleet/tasks/canary_health.ts";
import type { TaskEffects, TaskResult } from "../../fleet/tasks/workload.ts";
import type { TaskContext } from "./context.ts";

/** How often a run that waits for its canaries' deployments checks their cached reports, in ms. */
export const CANARY_POLL_MS = 1_000;

type Context = Pick<TaskContext, "deployments" | "fleet">;

/** Lists the deployments that are healthy on these canaries now. */
export function takeBaseline(context: Context, canaries: readonly string[]): DeploymentBaseline[] {
  const byId = new Map<string, DeploymentBaseline>();
  for (const deviceId of canaries) {
    for (const [deploymentId, report] of context.deployments?.reports(deviceId) ?? []) {
      const deployment = deploymentOn(context, deviceId, deploymentId);
      if (report.name === undefined || deployment === undefined || !isServing(deployment)) continue;
      const baseline = byId.get(deploymentId) ?? { deploymentId, name: report.name, canaries: [] };
      baseline.canaries.push(deviceId);
      byId.set(deploymentId, baseline);
    }
  }
  return [...byId.values()];
}

/** Looks up a deployment's desired and reported state on a device. Undefined if it no longer targets the device. */
function deploymentOn(
  { deployments: cache, fleet }: Context,
  deviceId: string,
  uid: string,
): CanaryDeployment | undefined {
  if (cache === undefined) return undefined;
  const { entries, generation } = cache.desiredState(deviceId);
  // A null `generation` means that the device's whole desired state is missing, as after a restore from backup. In that
  // case, a missing deployment does not prove that it was removed from the device.
  if (generation !== null && !entries.has(uid)) return undefined;
  const status = fleet.device(deviceId)?.device?.status;
  return { status, entry: entries.get(uid)?.content, report: cache.reports(deviceId).get(uid) };
}

/** A deployment that was healthy on a canary before the task, and is not known to be healthy after it. */
export interface AwaitedDeployment {
  readonly device: string;
  readonly deployment: string;
  /** The deployment must recover by this time, or the run fails. */
  readonly untilMs: number;
  /** What the canary reports about the deployment. */
  readonly problem: string;
}

/** A canary that has undone a version of the settings, and that `apt-mark hold` exempts from them. */
export interface HeldCanary {
  readonly device: string;
  readonly version: string;
}

interface Canary {
  readonly baseline: DeploymentBaseline[];
  state: "working" | "failed" | "finished";
  effects?: TaskEffects;
  resultAtMs: number;
  /** When the canary's deployments were last seen all healthy after the task. 0 if that has not happened yet. */
  healthyAtMs: number;
}

export class CanaryChecks {
  readonly #context: Context;
  readonly #canaries = new Map<string, Canary>();
  /**
   * Maps a canary's ID to a deployment that had not recovered on it at the last check. If there were several, the one
   * with the earliest deadline is stored.
   */
  readonly #awaited = new Map<string, AwaitedDeployment>();
  /** The canaries that have finished since the last check. */
  readonly #unchecked = new Map<string, Canary>();
  #allCheckedAtMs = -Infinity;
  #safeFailures = 0;
  #heldCanary: HeldCanary | undefined;

  constructor(context: Context, { baseline = [], canaries }: TaskPlan) {
    this.#context = context;
    for (const id of canaries) {
      this.#canaries.set(id, { baseline: [], state: "working", resultAtMs: 0, healthyAtMs: 0 });
    }
    for (const deployment of baseline) {
      for (const id of deployment.canaries) this.#canaries.get(id)?.baseline.push(deployment);
    }
  }

  /**
   * Records a canary's task result, and ignores other devices. If the result arrived after the run's deadline, the
   * canary stays in the state `working`.
   */
  recordResult(deviceId: string, result: TaskResult, receivedAtMs: number, effects: TaskEffects): void {
    const canary = this.#canaries.get(deviceId);
    if (canary?.state !== "working") return;
    canary.effects = effects;
    if (result.kind === "ignored" || result.kind === "accepted" || result.isLate) return;
    const isBack = result.kind === "succeeded" || result.isPartial || effects.isBackAfterSafeFailure;
    if (effects.isBackAfterSafeFailure) this.#safeFailures++;
    const version = isBack ? this.#heldSettings(deviceId, effects) : undefined;
    if (version !== undefined) this.#heldCanary ??= { device: deviceId, version };
    canary.state = isBack ? "finished" : "failed";
    canary.resultAtMs = receivedAtMs;
    this.#unchecked.set(deviceId, canary);
  }

  /**
   * Checks the deployments of the canaries that have finished. All of them are checked at most once per
   * `CANARY_POLL_MS`. Calls in between check only the newly finished ones, so that a burst of results stays cheap.
   */
  check(nowMs: number): void {
    const areAllDue = Math.abs(nowMs - this.#allCheckedAtMs) >= CANARY_POLL_MS;
    if (areAllDue) this.#allCheckedAtMs = nowMs;
    for (const [deviceId, canary] of areAllDue ? this.#canaries : this.#unchecked) {
      if (canary.state !== "finished") continue;
      this.#awaited.delete(deviceId);
      const awaited = earliest(this.#awaitedOn(deviceId, canary, nowMs));
      if (awaited === undefined) canary.healthyAtMs = nowMs;
      else this.#awaited.set(deviceId, awaited);
    }
    this.#unchecked.clear();
  }

  /** Ends the checks, once the other devices have started and the canaries can no longer stop the run. */
  end(): void {
    this.#canaries.clear();
    this.#unchecked.clear();
    this.#awaited.clear();
    this.#heldCanary = undefined;
  }

  /**
   * Whether any canary has finished the task and has deployments to monitor. The caller must then poll, because it is
   * not notified when a deployment's health changes.
   */
  get isWatching(): boolean {
    return this.#canaries.values().some(({ baseline, state }) => state === "finished" && baseline.length > 0);
  }

  /** How many canaries have failed, but are back with a whole system. Their deployments are checked all the same. */
  get safeFailures(): number {
    return this.#safeFailures;
  }

  /** A canary that stops the run although its upgrade has passed, because the other devices would get bad settings. */
  get heldCanary(): HeldCanary | undefined {
    return this.#heldCanary;
  }

  /** Of the deployments that have yet to recover on a canary, the one with the earliest deadline. */
  get awaited(): AwaitedDeployment | undefined {
    return earliest(this.#awaited.values());
  }

  /**
   * Finds a canary that the upgrade might have broken: its packages have begun to change, and it has not proved healthy
   * since.
   *
   * @param byMs A recovering canary counts only if its deadline to recover is at or before this time. With `Infinity`,
   * every recovering canary counts, and so does a canary that is still upgrading
   */
  unprovenCanary(byMs: number): string | undefined {
    for (const [deviceId, { effects, state }] of this.#canaries) {
      if (!effects?.hasChangedPackages) continue;
      if (state === "failed" && !effects.hasOnlySkippedSources) return deviceId;
      // Such a canary has failed, so it gets no benefit of the doubt if the run ends before it has recovered.
      if (effects.isBackAfterSafeFailure && this.#awaited.has(deviceId)) return deviceId;
      const untilMs = state === "working" ? Infinity : this.#awaited.get(deviceId)?.untilMs;
      if (untilMs !== undefined && untilMs <= byMs) return deviceId;
    }
    return undefined;
  }

  /** The version of the settings that a canary has undone and holds, if other devices may still get that version. */
  #heldSettings(deviceId: string, effects: TaskEffects): string | undefined {
    if (!effects.hasPassedWithoutHold) return effects.heldSettings;
    // Only a hold lets an upgrade pass while its settings are undone. So this finds a hold that an older agent has not
    // reported. Such an agent does not say whether the version is still offered either, so assume that it is.
    const info = this.#context.fleet.device(deviceId)?.documents[BUCKETS.deviceInfo]?.value;
    return info?.updater?.undoneSettings?.version;
  }

  *#awaitedOn(device: string, canary: Canary, nowMs: number): Generator<AwaitedDeployment> {
    const finished = this.#factsOf(device, canary);
    // Restart the recovery timeout whenever the canary is seen healthy. The run can wait hours for a slower canary, and
    // one container restart during that wait must not fail the run at once.
    const sinceMs = Math.max(canary.resultAtMs, canary.healthyAtMs);
    for (const { deploymentId, name } of canary.baseline) {
      const found = deploymentOn(this.#context, device, deploymentId);
      if (found === undefined || hasRecovered(found, finished, nowMs)) continue;
      const problem = found.report?.error ?? found.report?.reason ?? "no report confirms that it runs";
      yield { device, deployment: name, untilMs: sinceMs + recoveryLimitMs(found), problem };
    }
  }

  #factsOf(deviceId: string, { effects, resultAtMs }: Canary): FinishedCanary {
    const status = this.#context.fleet.device(deviceId)?.device?.status;
    return {
      resultAtMs,
      boot: effects?.bootId === undefined ? undefined : bootNumber(effects.bootId),
      silentSinceMs: status && isSilent(status) ? Date.parse(status.livenessSince) : undefined,
    };
  }
}

function earliest(deployments: Iterable<AwaitedDeployment>): AwaitedDeployment | undefined {
  let first: AwaitedDeployment | undefined;
  for (const one of deployments) if (first === undefined || one.untilMs < first.untilMs) first = one;
  return first;
}
