/**
 * The promise about a server that goes back to a snapshot: no device goes back with it, before the resume or after it.
 * It holds only while every change is good and selects every device, so that nobody asks for an older version.
 *
 * @module
 */
import { assert } from "@std/assert";
import { type Kind, KINDS } from "./changes.ts";
import type { Machine } from "./machine.ts";
import type { Truth } from "./truth.ts";
import type { World } from "./world.ts";

export class RewindReferee {
  readonly #world: World;
  readonly #truth: Truth;
  /** Contents are numbered in the order of their changes. Those up to this one precede the referee. */
  readonly #lastOldContent: number;
  /** The values that the secret has had since the referee began, oldest first. */
  readonly #secrets: string[] = [];
  /** The newest content of each kind that each device has run, and its newest secret as an index of `#secrets`. */
  readonly #reached = new Map<Machine, Partial<Record<Kind | "secret", number>>>();
  #judged: number;

  constructor(world: World, truth: Truth) {
    this.#world = world;
    this.#truth = truth;
    this.#lastOldContent = Math.max(...truth.names.keys());
    this.#judged = truth.starts.length;
  }

  /** Call it before the secret gets a new value. */
  noteSecret(value: string): void {
    this.#secrets.push(value);
  }

  /** Whether a secret has been lost with the snapshot. Setting it again starts a round, even for devices that have it. */
  get hasLostSecret(): boolean {
    return this.#secrets.length > 0;
  }

  /** Call it after each tick. */
  judge(): void {
    const { starts } = this.#truth;
    for (const { content, kind, machine } of starts.slice(this.#judged)) {
      const reached = this.#reached.get(machine)?.[kind] ?? 0;
      assert(content >= reached, `${machine.id} begins to go back from ${kind} ${reached} to ${content}`);
    }
    this.#judged = starts.length;
    for (const machine of this.#world.machines.values()) {
      for (const kind of KINDS) {
        // A device that fails every health check rolls each change back by itself, whatever the server says.
        if (kind === "deployment" && machine.isUnhealthy) continue;
        const content = machine.runs[kind]?.content ?? 0;
        this.#requireProgress(machine, kind, content > this.#lastOldContent ? content : 0);
      }
      this.#requireProgress(machine, "secret", this.#secrets.indexOf(machine.secret ?? "") + 1);
    }
  }

  /** @param step Zero for anything that precedes the referee */
  #requireProgress(machine: Machine, subject: Kind | "secret", step: number): void {
    const reached = this.#reached.get(machine) ?? {};
    assert(step >= (reached[subject] ?? 0), `${machine.id} has gone back from ${subject} ${reached[subject]}`);
    this.#reached.set(machine, { ...reached, [subject]: step });
  }

  /** Once the devices that refuse the server have had time to say so, `fleetctl status` must be urgent about them. */
  async judgeStatus(): Promise<void> {
    const refusing = [...this.#world.machines.values()].filter(({ isOnline, refusesServer }) =>
      isOnline && refusesServer
    );
    const { findings, text } = await this.#world.status();
    const isUrgent = findings.some(({ code, urgent }) => code === "ServerWentBack" && urgent);
    assert(isUrgent || refusing.length === 0, `status overlooks that the server has gone back: ${text}`);
  }
}
