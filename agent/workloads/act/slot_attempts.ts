/**
 * Remembers each container's failures and rollbacks, and decides when to try again. They are tracked per slot: a
 * container name within a deployment, which stays the same when the container is replaced.
 *
 * @module
 */
import { backoffMs } from "../../../lib/deadline.ts";
import { WORKLOAD_RETRY_MAX_MS, WORKLOAD_RETRY_MIN_MS } from "../../config.ts";
import type { Ownership } from "../container_labels.ts";
import type { KeptRollback } from "../kept_workloads.ts";
import { RESTART_STABLE_MS } from "../observe/restart_counts.ts";
import type { Problem } from "../plan/plan_containers.ts";
import { slotKey, type SlotPlan } from "../plan/plan_slots.ts";

/**
 * How many times a container update is tried before retries slow down to once a day. Each failed try interrupts the old
 * container for seconds, so this is just enough to get past a transient fault.
 */
export const REPLACE_TRIES_MAX = 3;
/** Delay before each of the first few retries of a container update that was rolled back, in ms. */
export const REPLACE_RETRY_MS = 60 * 60_000;
/** Delay between retries of a container update that keeps being rolled back, in ms. */
const REPLACE_RETRY_LATE_MS = 24 * 60 * 60_000;

interface Rollback {
  /** The version number of the deployment's spec at the rollback. `tries` starts over when the spec changes. */
  readonly generation: number;
  readonly problem: Problem;
  readonly tries: number;
  notBeforeMs: number;
}

interface Attempts {
  /** Identifies the container spec that the agent is trying to run. "gone" if it is trying to remove the container. */
  readonly target: string;
  /** How often the agent has acted on the container since it last ran stably. */
  tries: number;
  notBeforeMs: number;
  failure: Problem | null;
  rollback: Rollback | null;
  /** When the agent last changed this container, or recorded a failure of it. */
  unstableMs: number;
}

export interface SlotAttemptsOptions {
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  /** The initial delay before a retry, in ms. Defaults to {@link WORKLOAD_RETRY_MIN_MS}. */
  readonly retryMinMs?: number;
  /** The maximum delay before a retry, in ms. Defaults to {@link WORKLOAD_RETRY_MAX_MS}. */
  readonly retryMaxMs?: number;
}

/**
 * Returns a fingerprint of the desired container, or "gone" if it is to be removed. A new fingerprint resets the
 * backoff.
 */
function targetOf({ owner, wanted }: Pick<SlotPlan, "owner" | "wanted">): string {
  return wanted === undefined ? "gone" : digestsOf(owner);
}

function digestsOf({ specs }: Ownership): string {
  return JSON.stringify(specs);
}

/** Returns the earliest time to retry a container update that has been rolled back `tries` times. Infinity for never. */
function nextTryMs({ isFinal }: Problem, tries: number, nowMs: number): number {
  if (isFinal) return Infinity;
  return nowMs + (tries < REPLACE_TRIES_MAX ? REPLACE_RETRY_MS : REPLACE_RETRY_LATE_MS);
}

function noAttempts(target: string): Attempts {
  return {
    target,
    tries: 0,
    notBeforeMs: 0,
    failure: null,
    rollback: null,
    unstableMs: Number.NEGATIVE_INFINITY,
  };
}

export class SlotAttempts {
  readonly #options: SlotAttemptsOptions;
  readonly #slots = new Map<string, Attempts>();

  constructor(options: SlotAttemptsOptions) {
    this.#options = options;
  }

  /** Restores the rollbacks that the previous agent process saved. */
  restore(rollbacks: readonly KeptRollback[], nowMs: number): void {
    for (const { error, generation, isFinal, place: key, reason, tries, wish: target } of rollbacks) {
      const problem: Problem = { reason, error, serving: "restored", ...isFinal && { isFinal } };
      const rollback = { generation, problem, tries, notBeforeMs: nextTryMs(problem, tries, nowMs) };
      this.#slots.set(key, { ...noAttempts(target), rollback });
    }
  }

  /** The rollbacks to save for the next agent process. */
  get rollbacks(): KeptRollback[] {
    return [...this.#slots].flatMap(([key, { rollback, target }]) => {
      if (rollback === null) return [];
      const { generation, problem: { error, isFinal, reason }, tries } = rollback;
      return [{ place: key, wish: target, generation, tries, reason, error, ...isFinal && { isFinal } }];
    });
  }

  /**
   * Forgets containers that are gone, and resets the retry count of those that run stably. All times in this class are
   * monotonic.
   */
  observe(slots: readonly SlotPlan[], nowMs: number): void {
    const keys = new Set(slots.map(({ key }) => key));
    for (const key of this.#slots.keys()) if (!keys.has(key)) this.#slots.delete(key);
    for (const slot of slots) this.#observeSlot(slot, nowMs);
  }

  #observeSlot(slot: SlotPlan, nowMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    if (slot.steps.length === 0) attempts.failure = null;
    const isStable = slot.state.kind === "present" && nowMs - attempts.unstableMs >= RESTART_STABLE_MS;
    if (slot.steps.length === 0 && isStable) attempts.tries = attempts.notBeforeMs = 0;
  }

  #ensureAttempts(slot: SlotPlan): Attempts {
    const target = targetOf(slot);
    const known = this.#slots.get(slot.key);
    if (known?.target === target) return known;
    const attempts = noAttempts(target);
    this.#slots.set(slot.key, attempts);
    return attempts;
  }

  /** Whether the agent must still wait before it acts on this container again. */
  isBackingOff(slot: SlotPlan, nowMs: number): boolean {
    return this.#ensureAttempts(slot).notBeforeMs > nowMs;
  }

  /** Allows an immediate retry, except after a rollback. If that retry fails, the delays continue to grow. */
  endBackoff(slot: SlotPlan): void {
    this.#ensureAttempts(slot).notBeforeMs = 0;
  }

  /**
   * Records that all planned steps for a container succeeded. Even a success lengthens the delay before the next
   * action. So if a container keeps breaking after each repair, the agent repairs it less and less often.
   *
   * @param longestPauseMs Limits that delay, so that it cannot outlast the pause of a crash loop
   */
  recordSuccess(slot: SlotPlan, nowMs: number, longestPauseMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    attempts.failure = null;
    attempts.unstableMs = nowMs;
    this.#pause(attempts, nowMs, attempts.tries++ - 1);
    attempts.notBeforeMs = Math.min(attempts.notBeforeMs, nowMs + longestPauseMs);
  }

  /**
   * Allows an immediate retry of the updates that were rolled back because the new container did not start. Called
   * after another update or a removal succeeds, since that could have freed a port that they need.
   */
  retryStarts(nowMs: number): void {
    for (const { rollback } of this.#slots.values()) {
      if (rollback?.problem.reason !== "StartFailed" || rollback.problem.isFinal) continue;
      rollback.notBeforeMs = Math.min(rollback.notBeforeMs, nowMs);
    }
  }

  /** Forgets the tries and failures of a deployment's containers. */
  forget(deploymentId: string): void {
    for (const key of this.#slots.keys()) if (key.startsWith(slotKey(deploymentId, ""))) this.#slots.delete(key);
  }

  /**
   * Clears retry delays when a fix could have arrived.
   *
   * @param renewed The deployments with a possible fix, such as a new revision, secret or label. All their containers
   * can be retried at once
   * @param hasNewLogin Whether there is a new registry login. If so, failed pulls can be retried at once
   */
  renew({ hasNewLogin, renewed }: { hasNewLogin: boolean; renewed: readonly string[] }): void {
    for (const deploymentId of renewed) this.forget(deploymentId);
    for (const attempts of this.#slots.values()) {
      if (hasNewLogin && attempts.failure?.reason === "ImageUnavailable") {
        attempts.tries = attempts.notBeforeMs = 0;
      }
    }
  }

  /**
   * Resets the backoff of containers whose failed image pull is making progress again. A further failure is then
   * retried after the shortest delay.
   */
  recordPullProgress(slots: readonly SlotPlan[], images: ReadonlySet<string>): void {
    for (const slot of slots.filter(({ wanted }) => wanted !== undefined && images.has(wanted.image))) {
      const attempts = this.#ensureAttempts(slot);
      if (attempts.failure?.reason !== "ImageUnavailable") continue;
      attempts.failure = null;
      attempts.tries = attempts.notBeforeMs = 0;
    }
  }

  recordFailure(slot: SlotPlan, failure: Problem, nowMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    attempts.failure = failure;
    // After a rollback, the update is retried rarely, because each try interrupts the old container. If the old
    // container does not start either, there is nothing to interrupt, so drop the long delay.
    if (failure.reason === "StartFailed") attempts.rollback = null;
    attempts.unstableMs = nowMs;
    this.#pause(attempts, nowMs, attempts.tries++);
  }

  recordRollback(slot: SlotPlan, problem: Problem, nowMs: number): void {
    const { generation } = slot.owner;
    const attempts = this.#ensureAttempts(slot);
    const tries = (attempts.rollback?.generation === generation ? attempts.rollback.tries : 0) + 1;
    attempts.failure = null;
    attempts.rollback = { generation, problem, tries, notBeforeMs: nextTryMs(problem, tries, nowMs) };
  }

  /** Whether the update to this version of a container was rolled back and is not yet due for a retry. */
  isRolledBack(owner: Ownership, nowMs: number): boolean {
    const attempts = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    if (attempts?.target !== digestsOf(owner) || attempts.rollback?.generation !== owner.generation) return false;
    return attempts.rollback.notBeforeMs > nowMs;
  }

  /** Whether the last attempt to run this container failed because its image was missing or damaged. */
  lacksImage(owner: Ownership): boolean {
    const attempts = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    return attempts?.target === digestsOf(owner) && attempts.failure?.reason === "ImageUnavailable";
  }

  #pause(attempts: Attempts, nowMs: number, failures: number): void {
    const { random, retryMaxMs = WORKLOAD_RETRY_MAX_MS, retryMinMs = WORKLOAD_RETRY_MIN_MS } = this.#options;
    attempts.notBeforeMs = failures < 0
      ? 0
      : nowMs + backoffMs(failures, { minMs: retryMinMs, maxMs: retryMaxMs, random });
  }

  /** Returns why the container last failed or was rolled back. Null if that problem no longer applies. */
  failureOf(slot: SlotPlan): Problem | null {
    const { failure, rollback } = this.#ensureAttempts(slot);
    return failure ?? (rollback?.generation === slot.owner.generation ? rollback.problem : null);
  }

  /** Whether the agent has already tried to bring this container to its desired state. */
  tried(slot: SlotPlan): boolean {
    return this.#ensureAttempts(slot).tries > 0;
  }

  /** When the next retry of any container is due. Infinity if no container is waiting for a retry. */
  nextDueMs(nowMs: number): number {
    const due = [...this.#slots.values()]
      .flatMap(({ notBeforeMs, rollback }) => [notBeforeMs, rollback?.notBeforeMs ?? 0])
      .filter((dueMs) => dueMs > nowMs);
    return Math.min(Number.POSITIVE_INFINITY, ...due);
  }
}
