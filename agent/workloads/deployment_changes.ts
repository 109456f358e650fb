/**
 * Keeps the deployments' records between passes, and runs their changes: it decides when one is due, follows its trial in
 * the background, and remembers how it ended.
 *
 * @module
 */
import { bounded } from "../../contracts/core/formats.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { EngineContainer } from "../podman/port.ts";
import { applyChange, type ChangeOptions, pullKeyOf } from "./apply_change.ts";
import type { Applied } from "./apply_steps.ts";
import type { Ownership } from "./container_labels.ts";
import {
  abandoned,
  begun,
  committed,
  failedToGoBack,
  type Observation,
  observed,
  stopping,
} from "./deployment_record.ts";
import { type DeploymentView, deploymentViews, type SlotFacts, withHealth } from "./deployment_view.ts";
import type { HeldState } from "./desired_state.ts";
import { type DeploymentRecord, type KeptWorkloads, recordsToKeep, restoredRecords } from "./kept_workloads.ts";
import { type ChangePlan, slotsAfter, wantsFreedPort } from "./plan_change.ts";
import { type ContainerPlan, isRemoved, type Problem } from "./plan_containers.ts";
import { hasEnded, hasSucceeded, type SlotPlan } from "./plan_slots.ts";
import type { Restarts } from "./restarts.ts";
import { SlotHistory, type SlotHistoryOptions } from "./slot_history.ts";

/** Interval between checks of a workload that may still be rolled back, in ms. Each check sees one crash at most. */
const WATCH_LOOK_MS = 10_000;

interface DeploymentChangesOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly backoff: SlotHistoryOptions;
  readonly restarts: Pick<Restarts, "excuse">;
  /** Saves {@link DeploymentChanges.kept}. @returns whether it is on the disk */
  readonly save: () => Promise<boolean>;
  /** Called when a trial in the background has ended. Rejects if it met a defect. */
  readonly onEnd: (ended: Promise<Applied>) => void;
}

/** A change whose new containers are being verified in the background. */
export interface Trial {
  readonly change: ChangePlan;
  /** By slot: why the previous try failed. The result of this try is reported only once a whole workload runs again. */
  readonly failures: ReadonlyMap<string, Problem | null>;
  readonly ended: Promise<unknown>;
  /** Restores the old workload. */
  readonly cancel: () => void;
}

export class DeploymentChanges {
  /** Failures of the slots that changes bring or drop. */
  readonly attempts: SlotHistory;
  readonly #options: DeploymentChangesOptions;
  readonly #records = new Map<string, DeploymentRecord>();
  readonly #trials = new Map<string, Trial>();

  constructor(options: DeploymentChangesOptions) {
    this.#options = options;
    this.attempts = new SlotHistory(options.backoff);
  }

  /** Restores what the previous agent process saved. */
  restore({ deployments = [], refusals }: KeptWorkloads): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.attempts.restore(refusals, nowMs);
    for (const record of restoredRecords(deployments, nowMs)) this.#records.set(record.deploymentId, record);
  }

  /** What to save for the next agent process. */
  get kept(): Pick<KeptWorkloads, "deployments" | "refusals"> {
    const deployments = recordsToKeep([...this.#records.values()], this.#options.clock.monotonicMs());
    return { refusals: this.attempts.rollbacks, ...deployments.length > 0 && { deployments } };
  }

  /** By deployment ID. */
  get records(): ReadonlyMap<string, DeploymentRecord> {
    return this.#records;
  }

  /** By deployment ID. */
  get trials(): ReadonlyMap<string, Trial> {
    return this.#trials;
  }

  /** When the next check or retry is due; infinity if there is none. */
  nextDueMs(nowMs: number): number {
    const isWatching = [...this.#records.values()].some(({ watch }) => watch !== undefined);
    return Math.min(this.attempts.nextDueMs(nowMs), isWatching ? nowMs + WATCH_LOOK_MS : Infinity);
  }

  /**
   * Takes over a plan's records, and cancels the trials of what is no longer desired.
   *
   * @param trials The trials that ran when the containers were listed; the plan is stale for their deployments
   * @returns whether the records have changed so that they must be saved, and the containers planned again
   */
  observe(
    held: HeldState,
    plan: ContainerPlan,
    trials: ReadonlyMap<string, Trial>,
    restarts: Restarts,
  ): boolean {
    const { clock, log } = this.#options;
    const slots = Map.groupBy(plan.slots, ({ owner }) => owner.deploymentId);
    for (const [id, { cancel, change }] of trials) {
      const { record, revision = change.revision } = plan.deployments.get(id) ?? {};
      if (isRemoved(held, id) || revision !== change.revision && record?.switching?.next === undefined) cancel();
    }
    const removed = [...this.#records.keys()].filter((id) => !plan.deployments.has(id) && !trials.has(id));
    for (const id of removed) this.#records.delete(id);
    let isTakenBack = false;
    for (const [id, { change, record, revision }] of plan.deployments) {
      if (trials.has(id)) continue;
      const kept = change?.isGoingBack && this.#failureOf(change) ? failedToGoBack(record, revision) : record;
      const next = observed(kept, revision, observationOf(slots.get(id) ?? [], restarts), clock.monotonicMs());
      this.#records.set(id, next);
      if (next.takenBack === record.takenBack) continue;
      isTakenBack = true;
      if (next.takenBack) log.warn("rolling a workload back", { deployment: next.name, error: next.takenBack.error });
    }
    // A rollback is forgotten only on proof that its change is no longer desired.
    if (held.whole) this.attempts.observe(changesOf(plan, trials).flatMap(({ slots }) => slots), clock.monotonicMs());
    // A record leaves the disk before its containers go, or a boot without NATS would bring them back. If the disk cannot
    // be written, they go all the same, because their removal may be what frees it.
    return isTakenBack || removed.length > 0;
  }

  isDue({ isBlocked, isResumed, slots }: ChangePlan): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    const waits = (slot: SlotPlan) =>
      this.attempts.waits(slot, nowMs) || this.attempts.isRolledBack(slot.owner, nowMs) || this.awaitsPort(slot);
    return isResumed || !isBlocked && !slots.some(waits);
  }

  /** Whether a slot would take a port that another deployment needs if its trial fails. */
  awaitsPort(slot: SlotPlan): boolean {
    return [...this.#trials].some(([id, { change }]) => id !== slot.owner.deploymentId && wantsFreedPort(slot, change));
  }

  /** @returns null if its trial continues in the background */
  async apply(
    change: ChangePlan,
    options: Omit<ChangeOptions, "begin" | "commit" | "abandon" | "onStarted" | "cancelled">,
  ): Promise<Applied | null> {
    const { clock, onEnd, restarts } = this.#options;
    const { deploymentId, outgoing, workload } = change;
    const cancelling = new AbortController();
    const started = Promise.withResolvers<null>();
    const running = outgoing.map(({ container }) => container).filter(({ phase }) => phase === "running");
    const failures = new Map(change.slots.map((slot) => [slot.key, this.attempts.failureOf(slot)]));
    let isRemembered = false;
    const applying = applyChange(change, {
      ...options,
      begin: () => {
        // A rollback may start these very containers again before any pass has seen them down.
        for (const { id } of running) restarts.excuse(id);
        return this.#update(deploymentId, (record) => begun(record, workload, running));
      },
      commit: async () =>
        void await this.#update(deploymentId, (record) => committed(record, workload, clock.monotonicMs())),
      abandon: async (outcome) => {
        // The failure is saved together with the abandoned switch. Otherwise the device would retry the failed workload
        // at once after a power failure.
        this.#remember(change, outcome);
        isRemembered = true;
        await this.#update(deploymentId, abandoned);
      },
      onStarted: () => started.resolve(null),
      cancelled: cancelling.signal,
    }).then((applied) => {
      if (!isRemembered || applied.kind === "rolled-back" && applied.isDown) this.#remember(change, applied);
      return applied;
    });
    const applied = await Promise.race([applying, started.promise]);
    if (applied !== null) return applied;
    const ended = applying.finally(() => this.#trials.delete(deploymentId));
    this.#trials.set(deploymentId, {
      change,
      failures,
      ended: ended.catch(() => {}),
      cancel: () => cancelling.abort(),
    });
    onEnd(ended);
    return null;
  }

  /** Records that containers are about to be stopped, so that the upkeep starts them again even if the agent dies. */
  async noteStop(deploymentId: string, containers: readonly EngineContainer[]): Promise<void> {
    await this.#update(deploymentId, (record) => stopping(record, containers));
  }

  /** @returns whether the record is on the disk */
  async #update(deploymentId: string, change: (record: DeploymentRecord) => DeploymentRecord): Promise<boolean> {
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
      this.attempts.pullsProgressed(incoming, new Set(incoming.map(({ wanted }) => wanted.image)));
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
    // If the old workload has failed to start too, a retry cannot interrupt any service, so it need not wait long.
    const isRolledBack = applied.kind === "rolled-back" && !applied.isDown;
    if (isRolledBack) this.attempts.rolledBack(slot, applied.failure, nowMs);
    else this.attempts.failed(slot, applied.failure, nowMs);
    const message = isRolledBack ? "new container failed, rolled back" : "cannot change the container";
    log.state(`change ${slot.key}`, message, { ...fieldsOf(slot.owner), ...applied.failure }, "warn");
  }

  /**
   * The status of each deployment, with the containers of a change in place of those that they replace.
   *
   * @param serving What is known about the slots in service
   */
  views(
    held: HeldState,
    plan: ContainerPlan,
    trials: ReadonlyMap<string, Trial>,
    serving: SlotFacts,
  ): DeploymentView[] {
    const changes = new Map(changesOf(plan, trials).map((change) => [change.deploymentId, change]));
    const changing = new Set([...changes.values()].flatMap(({ slots }) => slots));
    // The device is rolling a workload back, and a newer change has arrived. The old failure must not count against the
    // newer change.
    const isTakenBack = (id: string) => {
      const { takenBack } = this.#records.get(id) ?? {};
      return takenBack !== undefined && takenBack.revision === plan.deployments.get(id)?.revision;
    };
    const shown = [...changes.values()].filter((change) => !change.isGoingBack || !isTakenBack(change.deploymentId));
    const slots = slotsAfter(plan.slots, shown)
      .filter(({ owner: { deploymentId } }) => held.entries.has(deploymentId) || isRemoved(held, deploymentId));
    const replaced = new Map(plan.slots.map((slot) => [slot.key, slot]));
    const failureOf = (slot: SlotPlan) => {
      const { deploymentId } = slot.owner;
      const [change, trial] = [changes.get(deploymentId), trials.get(deploymentId)];
      // An earlier change has failed while a newer change waits for it. That failure must not count against the newer
      // change.
      if (change?.revision !== plan.deployments.get(deploymentId)?.revision) return null;
      if (trial !== undefined) return trial.failures.get(slot.key) ?? null;
      const old = replaced.get(slot.key);
      const [ofNew, ofOld] = [this.attempts.failureOf(slot), old ? serving.failureOf(old) : null];
      if (ofNew === null) return change?.isBlocked ? ofOld : null;
      if (ofOld?.reason !== "StartFailed") return ofNew;
      return {
        ...ofNew,
        error: bounded(`${ofNew.error}; the previous container also failed to start: ${ofOld.error}`),
      };
    };
    const views = deploymentViews(held, { ...plan, slots }, {
      ...serving,
      predecessorOf: (slot) => changing.has(slot) ? replaced.get(slot.key) : undefined,
      failureOf: (slot) => changing.has(slot) ? failureOf(slot) : serving.failureOf(slot),
      restartsOf: (slot) => changing.has(slot) ? 0 : serving.restartsOf(slot),
      tried: (slot) => changing.has(slot) ? trials.has(slot.owner.deploymentId) : serving.tried(slot),
      pulling: (slot) => serving.pulling(changing.has(slot) ? { ...slot, key: pullKeyOf(slot) } : slot),
    }).map((view) => isTakenBack(view.deploymentId) ? this.#amended(view, changes.get(view.deploymentId)) : view);
    const inService = Map.groupBy(plan.slots, ({ owner }) => owner.deploymentId);
    return views.map((view) => {
      const id = view.deploymentId;
      // A trial has stopped the previous containers, and the agent does not look at those of a refused entry.
      const isKnown = held.entries.has(id) && !trials.has(id) && !plan.leftAlone.has(id);
      return isKnown ? withHealth(view, inService.get(id) ?? [], serving) : view;
    });
  }

  #failureOf({ slots }: ChangePlan): Problem | undefined {
    return slots.flatMap((slot) => this.attempts.failureOf(slot) ?? [])[0];
  }

  /** Reports a workload that was rolled back as failed, even if the previous workload runs well. */
  #amended(view: DeploymentView, change: ChangePlan | undefined): DeploymentView {
    const record = this.#records.get(view.deploymentId);
    if (record?.takenBack === undefined) return view;
    const { error } = record.takenBack;
    if (change === undefined) {
      const since = view.error === undefined ? "" : `, where ${view.error}`;
      return {
        ...view,
        phase: "failed",
        reason: "RolledBack",
        error: bounded(`${error}; rolled back to the previous workload${since}`),
      };
    }
    const failure = this.#failureOf(change);
    const next = failure === undefined ? "rolling back to the previous workload" : `cannot roll back: ${failure.error}`;
    return { ...view, phase: "failed", reason: "ContainerRestarts", error: bounded(`${error}; ${next}`) };
  }
}

/** The changes that are under way or still to come. */
export function changesOf(plan: ContainerPlan, trials: ReadonlyMap<string, Trial>): ChangePlan[] {
  return [...plan.deployments].flatMap(([id, { change }]) => trials.get(id)?.change ?? change ?? []);
}

function observationOf(slots: readonly SlotPlan[], restarts: Restarts): Observation {
  const present = slots.flatMap((slot) =>
    slot.state.kind === "present" && slot.wanted
      ? [{ ...slot, wanted: slot.wanted, container: slot.state.container, failedRunS: restarts.failedRunOf(slot) }]
      : []
  );
  const isSettled = present.length === slots.length &&
    slots.every(({ awaitsOthers, steps }) => steps.length === 0 && !awaitsOthers);
  const isIll = slots.some((slot) => restarts.recentOf(slot) > 0) ||
    present.some(({ container, wanted }) =>
      hasEnded(container, wanted) ? !hasSucceeded(container) : wanted.healthCheck && container.health === "unhealthy"
    );
  const isWell = isSettled && slots.length > 0 && !slots.some((slot) => restarts.isInDoubt(slot)) &&
    present.every(({ container, wanted }) =>
      container.phase === "running" ? !wanted.healthCheck || container.health === "healthy" : hasSucceeded(container)
    );
  return { containers: present, isSettled, isHealthy: isIll ? false : isWell || undefined };
}
