/**
 * Applies updates to a device's deployments, and keeps track of each deployment's state. It decides when to start an
 * update, watches in the background whether the new containers stay up, and remembers the result.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { Ownership } from "../container_labels.ts";
import type { DesiredState } from "../desired_state.ts";
import { type DeploymentRecord, type KeptWorkloads, recordsToKeep, restoredRecords } from "../kept_workloads.ts";
import { commitSwitch } from "../plan/deployment_record.ts";
import { type Leaving, needsWhatLeaves } from "../plan/leaving_deployments.ts";
import { type ChangePlan, wantsFreedPort } from "../plan/plan_change.ts";
import { isRemoved } from "../plan/plan_containers.ts";
import type { PassPlan, StartupCheck } from "../plan/plan_pass.ts";
import type { RecordsPlan } from "../plan/plan_records.ts";
import { withSuccessorRun } from "../plan/plan_reruns.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { hasMissedWindow } from "../plan/start_deadline.ts";
import { applyChange, type ChangeOptions } from "./apply_change.ts";
import type { Applied } from "./apply_steps.ts";
import type { ContainerStops } from "./container_stops.ts";
import type { AnnounceStop } from "./planned_stops.ts";
import { SlotAttempts, type SlotAttemptsOptions } from "./slot_attempts.ts";

/**
 * The interval between checks of a workload that has just changed, in ms. It is short because the soak must learn of an
 * exit before it ends, and because several crashes between two checks count as only one toward a rollback.
 */
const CLOSE_LOOK_MS = 5_000;

interface DeploymentChangesOptions {
  readonly clock: Clock;
  /**
   * Returns the server's time, which is used to check the deadline for starting an update. Defaults to the device's
   * time.
   */
  readonly serverNowMs?: () => number;
  readonly log: Logger;
  readonly backoff: SlotAttemptsOptions;
  readonly announceStop: AnnounceStop;
  readonly stops: Pick<ContainerStops, "stopInOrder">;
  readonly wake: () => void;
  /**
   * Saves the state that the next agent process needs ({@link DeploymentChanges.kept}).
   *
   * @returns whether the state is on disk
   */
  readonly save: () => Promise<boolean>;
  /**
   * Called when the startup check of new containers continues in the background. `ended` resolves with its result, or
   * rejects on a bug.
   */
  readonly onEnd: (ended: Promise<Applied>) => void;
}

interface RunningStartupCheck extends StartupCheck {
  readonly ended: Promise<unknown>;
  /** Cancels the startup check, which restores the old workload. */
  readonly cancel: () => void;
}

export class DeploymentChanges {
  /** Tracks failed attempts to add, replace or remove each container. */
  readonly attempts: SlotAttempts;
  readonly #options: DeploymentChangesOptions;
  #records = new Map<string, DeploymentRecord>();
  readonly #startupChecks = new Map<string, RunningStartupCheck>();
  /** The removed deployments that still have containers, keyed by deployment ID. */
  #leaving = new Map<string, Leaving & { readonly isStopping: boolean }>();

  constructor(options: DeploymentChangesOptions) {
    this.#options = options;
    this.attempts = new SlotAttempts(options.backoff);
  }

  /** Restores the deployment records and the rollbacks that the previous agent process saved. */
  restore({ deployments = [], refusals }: KeptWorkloads): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.attempts.restore(refusals, nowMs);
    for (const record of restoredRecords(deployments, nowMs)) this.#records.set(record.deploymentId, record);
  }

  /** The deployment records and the rollbacks to save for the next agent process. */
  get kept(): Pick<KeptWorkloads, "deployments" | "refusals"> {
    const deployments = recordsToKeep([...this.#records.values()], this.#options.clock.monotonicMs());
    return { refusals: this.attempts.rollbacks, ...deployments.length > 0 && { deployments } };
  }

  /** The record of each deployment, keyed by deployment ID. */
  get records(): ReadonlyMap<string, DeploymentRecord> {
    return this.#records;
  }

  /** The startup checks that are running in the background, keyed by deployment ID. */
  get startupChecks(): ReadonlyMap<string, RunningStartupCheck> {
    return this.#startupChecks;
  }

  /** When to next check a recent update for crashes, or retry a failed update. Infinity if neither is pending. */
  nextDueMs(nowMs: number): number {
    // The record of an older agent has only the watch.
    const isNewlyChanged = this.#records.values().some(({ closeLookEndsMs = 0, watch }) =>
      watch || nowMs < closeLookEndsMs
    );
    return Math.min(this.attempts.nextDueMs(nowMs), isNewlyChanged ? nowMs + CLOSE_LOOK_MS : Infinity);
  }

  /**
   * Replaces the deployments' records with the planned ones, and cancels the startup checks of workloads that are no
   * longer desired.
   */
  follow(plan: PassPlan, { records, rollbacks }: RecordsPlan): void {
    const { clock, log } = this.#options;
    const { cancelledStartupChecks, changes, desired } = plan;
    this.#followRemovals(plan);
    for (const id of cancelledStartupChecks) this.#startupChecks.get(id)?.cancel();
    this.#records = new Map(records);
    for (const { name, takenBack } of rollbacks) {
      log.warn("rolling a workload back", { deployment: name, error: takenBack?.error });
    }
    // `observe` forgets the failures of changes that are no longer planned. So call it only if the desired state is
    // complete. Otherwise a change could be missing by accident, and the agent would forget that it was rolled back.
    if (desired.whole) this.attempts.observe(changes.flatMap(({ slots }) => slots), clock.monotonicMs());
  }

  #followRemovals({ desired, slots, stopping }: PassPlan): void {
    const owners = slots.map(({ owner }) => owner).filter((owner) => isRemoved(desired, owner));
    this.#leaving = new Map(owners.map(({ deployment: name, deploymentId: id }) => {
      const containers = this.#records.get(id)?.current?.containers ?? this.#leaving.get(id)?.containers;
      return [id, { name, containers, isStopping: stopping.has(id) || this.#startupChecks.has(id) }];
    }));
  }

  /**
   * Whether the deadline for starting a container update has passed. This depends on the current time, so it cannot be
   * stored in the `ChangePlan`.
   */
  isTooLate(change: ChangePlan, { entries }: DesiredState): boolean {
    const { clock, serverNowMs } = this.#options;
    const { deploymentId } = change;
    const nowMs = serverNowMs?.() ?? clock.nowMs();
    return hasMissedWindow(change, entries.get(deploymentId), this.#records.get(deploymentId), nowMs);
  }

  isDue({ isBlocked, isResumed, slots }: ChangePlan): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    const mustWait = (slot: SlotPlan) =>
      this.attempts.isBackingOff(slot, nowMs) || this.attempts.isRolledBack(slot.owner, nowMs) ||
      this.awaitsOthers(slot);
    return isResumed || !isBlocked && !slots.some(mustWait);
  }

  /**
   * Whether a container must wait for another deployment. One that is being removed keeps its names, ports and volumes
   * until it has stopped. A port that an update has freed stays reserved until that update's startup check ends,
   * because a rollback would need the port again.
   */
  awaitsOthers(slot: SlotPlan): boolean {
    if (this.#leaving.values().some((leaving) => leaving.isStopping && needsWhatLeaves(slot, leaving))) return true;
    return [...this.#startupChecks].some(([id, { change }]) =>
      id !== slot.owner.deploymentId && wantsFreedPort(slot, change)
    );
  }

  /**
   * Runs a change, and keeps the deployment's record up to date.
   *
   * @returns the result, or null if the change continues in the background, with a slow stop or with its startup check
   */
  async apply(
    change: ChangePlan,
    options: Omit<ChangeOptions, "begin" | "noteRun" | "commit" | "abandon" | "onStarted" | "cancelled">,
  ): Promise<Applied | null> {
    const { announceStop, clock, onEnd, stops, wake } = this.#options;
    const { deploymentId, workload } = change;
    const cancelling = new AbortController();
    const started = Promise.withResolvers<null>();
    // Only a failure that caused a rollback can recur in the startup check. Any other, such as a failed pull, has been
    // overcome by the time the new containers start.
    const failures = new Map(change.slots.map((slot) => {
      const failure = this.attempts.failureOf(slot);
      return [slot.key, failure?.serving === undefined ? null : failure];
    }));
    let isRemembered = false;
    let hasStarted = false;
    const applying = applyChange(change, {
      ...options,
      begin: () => announceStop({ kind: "change", change }),
      noteRun: async ({ wanted }) => {
        const records = [...this.#records.values()];
        await this.update(deploymentId, (record) => withSuccessorRun(record, wanted.name, records));
      },
      commit: async () =>
        void await this.update(deploymentId, (record) => commitSwitch(record, workload, clock.monotonicMs())),
      abandon: async (outcome) => {
        // Record the failure first, so that the write below saves it too. Otherwise, after a power cut, the device
        // would retry the failed update at once.
        this.#remember(change, outcome);
        isRemembered = true;
        await announceStop({ kind: "abandoned-change", change });
      },
      stopContainers: (targets, isCancelled) => stops.stopInOrder(targets, isCancelled, () => started.resolve(null)),
      onStarted: () => {
        // After a slow stop, the pass that began the change is long over.
        if (!hasStarted && this.#startupChecks.has(deploymentId)) wake();
        hasStarted = true;
        started.resolve(null);
      },
      cancelled: cancelling.signal,
    }).then((applied) => {
      if (!isRemembered || applied.kind === "rolled-back" && applied.isDown) this.#remember(change, applied);
      return applied;
    });
    const applied = await Promise.race([applying, started.promise]);
    if (applied !== null) return applied;
    const ended = applying.finally(() => this.#startupChecks.delete(deploymentId));
    this.#startupChecks.set(deploymentId, {
      change,
      failures,
      ended: ended.catch(() => {}),
      cancel: () => cancelling.abort(),
    });
    onEnd(ended);
    return null;
  }

  /**
   * Changes a deployment's record and saves it.
   *
   * @returns whether the record is on the disk
   */
  async update(deploymentId: string, change: (record: DeploymentRecord) => DeploymentRecord): Promise<boolean> {
    const record = this.#records.get(deploymentId);
    if (record === undefined) throw new Error("a deployment without a record is being changed");
    this.#records.set(deploymentId, change(record));
    return await this.#options.save() && (this.kept.deployments ?? []).some((one) => one.deploymentId === deploymentId);
  }

  #remember({ incoming, slots }: ChangePlan, applied: Applied): void {
    const { clock, log } = this.#options;
    const nowMs = clock.monotonicMs();
    const fieldsOf = ({ container, deployment }: Ownership) => ({ deployment, container });
    if (applied.kind === "waiting" && applied.hasImages) {
      this.attempts.recordPullProgress(incoming, new Set(incoming.map(({ wanted }) => wanted.image)));
    }
    if (applied.kind === "done") {
      this.attempts.retryStarts(nowMs);
      for (const { key, owner, wanted } of slots) {
        log.info("container changed", { ...fieldsOf(owner), steps: wanted === undefined ? "remove" : "replace" });
        log.state(`change ${key}`, "change complete", fieldsOf(owner), "debug");
      }
    }
    if (applied.kind !== "failed" && applied.kind !== "rolled-back") return;
    const slot = slots.find(({ key }) => key === applied.key) ?? slots[0];
    if (slot === undefined) return;
    // Retries after a rollback wait longer, because each retry interrupts the old containers. If the old containers are
    // down too, there is nothing to interrupt, so treat the rollback as an ordinary failure, unless it is final.
    const isRolledBack = applied.kind === "rolled-back" && (!applied.isDown || applied.failure.isFinal);
    if (isRolledBack) this.attempts.recordRollback(slot, applied.failure, nowMs);
    else this.attempts.recordFailure(slot, applied.failure, nowMs);
    const message = isRolledBack ? "new container failed, rolled back" : "cannot change the container";
    log.state(`change ${slot.key}`, message, { ...fieldsOf(slot.owner), ...applied.failure }, "warn");
  }

  /** Whether the last attempt at a change has failed. */
  hasFailed({ slots }: ChangePlan): boolean {
    return slots.map((slot) => this.attempts.failureOf(slot)).some((failure) => failure !== null);
  }
}
