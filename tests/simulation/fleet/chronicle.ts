/**
 * Writes into the diary who takes what, and how the rollouts' phases and holds change.
 *
 * @module
 */
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { RolloutHold, RolloutStatus } from "../../../contracts/rollouts/rollout_record.ts";
import { resourceKey } from "../../../fleet/stores/resource_document.ts";
import { type Kind, KINDS, RESOURCES } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { namesOf, type Truth } from "./truth.ts";
import type { World } from "./world.ts";

export class Chronicle {
  /** The rollouts as their statuses show them. */
  readonly rollouts: Partial<Record<Kind, RolloutStatus | undefined>> = {};
  /** Whether that rollout is a round of secrets and labels. */
  readonly isOfValues: Partial<Record<Kind, boolean>> = {};
  readonly heldSinceMs: Partial<Record<Kind, number>> = {};
  /** Whether `fleetctl wait` would take the present spec for ready. */
  readonly isReady: Partial<Record<Kind, boolean>> = {};
  /** The contents that were stable, and have lost that standing during their observation. */
  readonly demoted = new Set<number | undefined>();
  readonly #world: World;
  readonly #truth: Truth;
  readonly #entries = new Map<Kind, unknown>();
  readonly #lines = new Map<Kind, string>();
  readonly #secrets = new Map<Machine, string | undefined>();
  #starts = 0;
  #troubles = 0;

  constructor(world: World, truth: Truth) {
    this.#world = world;
    this.#truth = truth;
  }

  /** Call it after each tick. @returns whether a hold has begun */
  async update(): Promise<boolean> {
    this.#noteDevices();
    let hasHoldBegun = false;
    for (const kind of KINDS) {
      const key = resourceKey(RESOURCES[kind].kind, RESOURCES[kind].name);
      const entry = this.#world.broker.stream(BUCKETS.resources)?.newest(key);
      if (entry === this.#entries.get(kind)) continue;
      this.#entries.set(kind, entry);
      const { metadata, status } = await this.#world.resource(kind) ?? {};
      const isCurrent = status?.observedGeneration === metadata?.generation;
      this.isReady[kind] = isCurrent &&
        !!status?.conditions?.some((one) => one.type === "Ready" && one.status === "True");
      const [before, rollout] = [this.rollouts[kind], status?.rollout];
      this.rollouts[kind] = rollout;
      const isDemoted = before?.phase === "Observing" && rollout?.phase === "Waves" &&
        before.startedAt === rollout.startedAt;
      if (isDemoted) this.demoted.add(this.#truth.wishes[kind]?.content);
      this.isOfValues[kind] = status !== undefined && "valueChange" in status;
      this.#notePhase(kind, rollout, this.isOfValues[kind]);
      hasHoldBegun = this.#noteHold(kind, before?.hold, rollout?.hold) || hasHoldBegun;
    }
    return hasHoldBegun;
  }

  #noteDevices(): void {
    const { starts, troubles } = this.#truth;
    const events: [string, Machine][] = [];
    for (const { content, kind, machine } of starts.slice(this.#starts)) {
      events.push([`take ${kind} ${content}`, machine]);
    }
    for (const { cause, machine, symptom } of troubles.slice(this.#troubles)) {
      events.push([`${symptom === "silence" ? "silent" : `${symptom} fails`} (${cause})`, machine]);
    }
    [this.#starts, this.#troubles] = [starts.length, troubles.length];
    for (const machine of this.#world.machines.values()) {
      if (machine.secret !== this.#secrets.get(machine)) events.push([`take secret ${machine.secret}`, machine]);
      this.#secrets.set(machine, machine.secret);
    }
    for (const [what, group] of Map.groupBy(events, ([what]) => what)) {
      this.#world.note(`    ${what}: ${namesOf(group.map(([, machine]) => machine))}`);
    }
  }

  #notePhase(kind: Kind, rollout: RolloutStatus | undefined, isOfValues: boolean): void {
    const waves = rollout?.waves?.map(({ cohort, number }) => `, ${cohort} in wave ${number}`).join("") ?? "";
    const line = `  ${kind}${isOfValues ? "'s values" : ""}: ${
      rollout?.phase ?? rollout?.rule ?? "no rollout"
    }${waves}`;
    if (line !== this.#lines.get(kind)) this.#world.note(line);
    this.#lines.set(kind, line);
  }

  #noteHold(kind: Kind, before: RolloutHold | undefined, hold: RolloutHold | undefined): boolean {
    if (before?.reason === hold?.reason && before?.id === hold?.id) return false;
    this.heldSinceMs[kind] = this.#world.nowMs();
    this.#world.note(
      `  ${kind} ${hold ? `HELD ${hold.reason} (${hold.device}): ${hold.message}` : "is no longer held"}`,
    );
    return hold !== undefined;
  }
}
