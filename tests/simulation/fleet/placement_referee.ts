/**
 * The promises of placement: a target never loses its container, and a device that is no target gives it up. If an
 * edit leaves a deployment with no target at all, the removal may wait for an hour.
 *
 * @module
 */
import { assert } from "@std/assert";
import { REMOVAL_DELAY_MS } from "../../../fleet/deployments/removal.ts";
import type { Deployment } from "./changes.ts";
import type { Machine } from "./machine.ts";
import type { Truth } from "./truth.ts";

/** Enough for an operator that lags, and for its successor. */
const REMOVED_WITHIN_MS = 60_000;

export class PlacementReferee {
  readonly #truth: Truth;
  readonly #kind: Deployment;
  /** Since when each device has run a container that it should not have, although it could have been told. */
  readonly #strayingSinceMs = new Map<Machine, number>();
  readonly #hasContainer = new Set<Machine>();
  #content: number | undefined;
  #retainedUntilMs = 0;

  constructor(truth: Truth, kind: Deployment) {
    this.#kind = kind;
    this.#truth = truth;
  }

  /** Call it after each tick. */
  judge(machine: Machine, nowMs: number): void {
    const { onHold, unattendedUntilMs, wishes } = this.#truth;
    const { content, targets } = wishes[this.#kind] ?? {};
    if (content !== this.#content) this.#retainedUntilMs = targets?.size === 0 ? nowMs + REMOVAL_DELAY_MS : 0;
    this.#content = content;
    const isTarget = targets?.has(machine.id) ?? false;
    const hasContainer = machine.runs[this.#kind] !== undefined;
    if (!isTarget) this.#hasContainer.delete(machine);
    else if (hasContainer && !this.#strayingSinceMs.has(machine)) this.#hasContainer.add(machine);
    else if (!hasContainer) assert(!this.#hasContainer.has(machine), `${machine.id} has lost its container`);
    if (!hasContainer) return void this.#strayingSinceMs.delete(machine);
    if (isTarget && !this.#strayingSinceMs.has(machine)) return;
    // A device that is a target again can keep its container throughout. Its next removal gets the full time.
    const canBeTold = !isTarget && machine.isOnline && !onHold.has(machine.id) && nowMs >= this.#retainedUntilMs;
    const sinceMs = canBeTold ? Math.max(this.#strayingSinceMs.get(machine) ?? nowMs, unattendedUntilMs) : nowMs;
    this.#strayingSinceMs.set(machine, sinceMs);
    assert(nowMs - sinceMs <= REMOVED_WITHIN_MS, `${machine.id} is no target, but keeps its container`);
  }
}
