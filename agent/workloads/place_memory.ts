/**
 * What the loop remembers of each place between two looks: failed tries and their pauses, containers that were taken back,
 * and restarts that it did not make.
 *
 * @module
 */
import {
  REPLACE_RETRY_LATE_MS,
  REPLACE_RETRY_MS,
  REPLACE_TRIES_MAX,
  RESTART_STABLE_MS,
  WORKLOAD_RETRY_MAX_MS,
  WORKLOAD_RETRY_MIN_MS,
} from "../../contracts/limits.ts";
import { backoffMs } from "../../lib/deadline.ts";
import type { Ownership } from "./container_labels.ts";
import type { KeptRefusal } from "./kept_workloads.ts";
import { placeKey, type PlacePlan, type Problem } from "./plan_containers.ts";

/** What is wanted was tried in the place of a container that serves, and taken back. */
interface Refusal {
  /** Of the deployment: a new one begins anew. */
  readonly generation: number;
  readonly problem: Problem;
  readonly tries: number;
  /** When it may be tried again. */
  notBeforeMs: number;
}

interface Memory {
  /** What was wanted; other wishes begin anew. */
  readonly wish: string;
  /** Tries since the place was last in order for a while. */
  tries: number;
  notBeforeMs: number;
  failure: Problem | null;
  refusal: Refusal | null;
  /** The container that was last seen running, and its start. */
  seen: { readonly id: string; readonly startedAtS: number } | null;
  restarts: number;
  /** When something last happened that was no good sign. */
  unquietMs: number;
}

/** Pauses of a place. */
export interface PlaceMemoryOptions {
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  /** Default {@link WORKLOAD_RETRY_MIN_MS}. */
  readonly retryMinMs?: number;
  /** Default {@link WORKLOAD_RETRY_MAX_MS}. */
  readonly retryMaxMs?: number;
  /** Time for which a container must run to count as well again, in ms. Default {@link RESTART_STABLE_MS}. */
  readonly stableMs?: number;
}

/** What a place shall be; another wish begins anew. */
export function wishOf({ owner, wanted }: Pick<PlacePlan, "owner" | "wanted">): string {
  return wanted === undefined ? "gone" : digestsOf(owner);
}

function digestsOf({ specs }: Ownership): string {
  return JSON.stringify(specs);
}

/** When a container that was taken back may be tried again. */
function nextTryMs(tries: number, nowMs: number): number {
  return nowMs + (tries < REPLACE_TRIES_MAX ? REPLACE_RETRY_MS : REPLACE_RETRY_LATE_MS);
}

function newMemory(wish: string): Memory {
  return {
    wish,
    tries: 0,
    notBeforeMs: 0,
    failure: null,
    refusal: null,
    seen: null,
    restarts: 0,
    unquietMs: Number.NEGATIVE_INFINITY,
  };
}

/** What the loop remembers of each place. */
export class PlaceMemory {
  readonly #options: PlaceMemoryOptions;
  readonly #stableMs: number;
  readonly #places = new Map<string, Memory>();

  constructor(options: PlaceMemoryOptions) {
    this.#options = options;
    this.#stableMs = options.stableMs ?? RESTART_STABLE_MS;
  }

  /** Takes what the agent before this one has taken back. */
  restore(refusals: readonly KeptRefusal[], nowMs: number): void {
    for (const { error, generation, place, reason, tries, wish } of refusals) {
      const refusal = { generation, problem: { reason, error }, tries, notBeforeMs: nextTryMs(tries, nowMs) };
      this.#places.set(place, { ...newMemory(wish), refusal });
    }
  }

  /** What the next agent must know of the containers that were taken back. */
  get refusals(): KeptRefusal[] {
    return [...this.#places].flatMap(([place, { refusal, wish }]) => {
      if (refusal === null) return [];
      const { generation, problem, tries } = refusal;
      return [{ place, wish, generation, tries, ...problem }];
    });
  }

  /**
   * Takes a new look in: what is gone is forgotten, what is in order is well again after a while, and a start that the
   * loop did not make is counted.
   *
   * @param places All places
   * @param nowMs Monotonic
   */
  look(places: readonly PlacePlan[], nowMs: number): void {
    const keys = new Set(places.map(({ key }) => key));
    for (const key of this.#places.keys()) if (!keys.has(key)) this.#places.delete(key);
    for (const place of places) this.#lookAt(place, nowMs);
  }

  #lookAt(place: PlacePlan, nowMs: number): void {
    const memory = this.#of(place);
    if (place.steps.length === 0) memory.failure = null;
    if (place.state.kind !== "present") {
      memory.seen = null;
      return;
    }
    const { id, phase, startedAtS } = place.state.container;
    if (phase === "running") {
      if (memory.seen?.id === id && memory.seen.startedAtS !== startedAtS) this.#restarted(memory, nowMs);
      memory.seen = { id, startedAtS };
    } else if (phase === "exited" && memory.seen?.id === id && place.steps.length > 0) {
      this.#restarted(memory, nowMs);
      memory.seen = null;
    }
    if (place.steps.length === 0 && nowMs - memory.unquietMs >= this.#stableMs) {
      memory.restarts = 0;
      memory.tries = 0;
    }
  }

  #restarted(memory: Memory, nowMs: number): void {
    memory.restarts++;
    memory.unquietMs = nowMs;
  }

  #of(place: PlacePlan): Memory {
    const wish = wishOf(place);
    const known = this.#places.get(place.key);
    if (known?.wish === wish) return known;
    const memory = newMemory(wish);
    this.#places.set(place.key, memory);
    return memory;
  }

  /** Whether a place waits before its next try. */
  waits(place: PlacePlan, nowMs: number): boolean {
    return this.#of(place).notBeforeMs > nowMs;
  }

  /** All steps of a place were taken. A place that needs them again and again waits too. */
  succeeded(place: PlacePlan, nowMs: number): void {
    const memory = this.#of(place);
    memory.failure = null;
    if (place.steps.some(({ kind }) => kind === "replace")) memory.refusal = null;
    if (place.steps.some(({ kind }) => kind === "replace" || kind === "remove")) this.#retryStarts(nowMs);
    // The start was the loop's own.
    memory.seen = null;
    memory.unquietMs = nowMs;
    this.#pause(memory, nowMs, memory.tries++ - 1);
  }

  /** A container that has gone may have given up the port that another one needs. */
  #retryStarts(nowMs: number): void {
    for (const { refusal } of this.#places.values()) {
      if (refusal?.problem.reason === "StartFailed") refusal.notBeforeMs = Math.min(refusal.notBeforeMs, nowMs);
    }
  }

  /** A step of a place failed. */
  failed(place: PlacePlan, failure: Problem, nowMs: number): void {
    const memory = this.#of(place);
    memory.failure = failure;
    // The old container does not serve either: whichever starts is welcome.
    if (failure.reason === "StartFailed") memory.refusal = null;
    memory.unquietMs = nowMs;
    this.#pause(memory, nowMs, memory.tries++);
  }

  /** What is wanted was tried in the place of a container that serves, and taken back. */
  refused(place: PlacePlan, problem: Problem, nowMs: number): void {
    const { generation } = place.owner;
    const memory = this.#of(place);
    const tries = (memory.refusal?.generation === generation ? memory.refusal.tries : 0) + 1;
    memory.failure = null;
    memory.refusal = { generation, problem, tries, notBeforeMs: nextTryMs(tries, nowMs) };
  }

  /** Whether a container was taken back and is not to be tried now. */
  isRefused(owner: Ownership, nowMs: number): boolean {
    const memory = this.#places.get(placeKey(owner.deploymentId, owner.container));
    if (memory?.wish !== digestsOf(owner) || memory.refusal?.generation !== owner.generation) return false;
    return memory.refusal.notBeforeMs > nowMs;
  }

  #pause(memory: Memory, nowMs: number, failures: number): void {
    const { random, retryMaxMs = WORKLOAD_RETRY_MAX_MS, retryMinMs = WORKLOAD_RETRY_MIN_MS } = this.#options;
    memory.notBeforeMs = failures < 0
      ? 0
      : nowMs + backoffMs(failures, { minMs: retryMinMs, maxMs: retryMaxMs, random });
  }

  /** Why a place is not as desired, if a step of it failed or a container was taken back. */
  failureOf(place: PlacePlan): Problem | null {
    const { failure, refusal } = this.#of(place);
    return failure ?? (refusal?.generation === place.owner.generation ? refusal.problem : null);
  }

  /** Starts of the place's container in the last while that the loop did not make. */
  restartsOf(place: PlacePlan): number {
    return this.#of(place).restarts;
  }

  /** Whether steps of a place were ever taken for what is wanted now. */
  tried(place: PlacePlan): boolean {
    return this.#of(place).tries > 0;
  }

  /** When the next place that waits may be tried, on the monotonic clock; infinity when none waits. */
  nextDueMs(nowMs: number): number {
    const due = [...this.#places.values()]
      .flatMap(({ notBeforeMs, refusal }) => [notBeforeMs, refusal?.notBeforeMs ?? 0])
      .filter((dueMs) => dueMs > nowMs);
    return Math.min(Number.POSITIVE_INFINITY, ...due);
  }
}
