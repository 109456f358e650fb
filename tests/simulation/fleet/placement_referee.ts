/**
 * The promises of placement: a target never loses its container, and a device that is no target gives it up. If an
 * edit leaves a deployment with no target at all, the removal may wait for an hour. It may also wait for another
 * deployment that the device has not received, but only while `fleetctl describe device` names that deployment.
 *
 * @module
 */
import { assert } from "@std/assert";
import { REMOVAL_DELAY_MS } from "../../../fleet/deployments/removal.ts";
import { type Deployment, DEPLOYMENTS, RESOURCES } from "./changes.ts";
import type { Machine } from "./machine.ts";
import type { Truth } from "./truth.ts";
import type { World } from "./world.ts";

/** Enough for an operator that lags, and for its successor. */
const REMOVED_WITHIN_MS = 60_000;

export class PlacementReferee {
  readonly #world: World;
  readonly #truth: Truth;
  readonly #kind: Deployment;
  /** Since when each device has run a container that it should not have, although it could have been told. */
  readonly #strayingSinceMs = new Map<Machine, number>();
  readonly #hasContainer = new Set<Machine>();
  #content: number | undefined;
  #retainedUntilMs = 0;

  constructor(world: World, truth: Truth, kind: Deployment) {
    this.#world = world;
    this.#kind = kind;
    this.#truth = truth;
  }

  /** Call it after each tick. */
  async judge(machine: Machine, nowMs: number): Promise<void> {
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
    if (nowMs - sinceMs <= REMOVED_WITHIN_MS) return;
    assert(await this.#isDelayExplained(machine), `${machine.id} is no target, but keeps its container`);
    this.#strayingSinceMs.set(machine, nowMs);
  }

  /** Whether the device's description says that its removals wait for a deployment that really targets it. */
  async #isDelayExplained({ id }: Machine): Promise<boolean> {
    const { out } = await this.#world.fleetctl(`describe device ${id}`);
    const [, awaited = ""] = /removes no deployment,? until it has received (\S+)/.exec(out.replaceAll(/\s+/g, " ")) ??
      [];
    this.#world.note(`${id} keeps its ${this.#kind} until it has received ${awaited || "nothing"}`);
    return DEPLOYMENTS.some((kind) => RESOURCES[kind].name === awaited && this.#truth.wishes[kind]?.targets.has(id));
  }
}
