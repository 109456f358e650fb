/**
 * The promises of a change window: no container that runs well is replaced outside it, and waiting for it is no trouble.
 * It reads the devices' clocks with `Temporal`, which the product does not use.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { Machine } from "./machine.ts";
import type { World } from "./world.ts";

/** Local times. Daylight saving time ends after it in New York, and begins after it in Berlin. */
export const WINDOW = { start: "04:00", end: "04:10" };

export function localTime({ traits }: Machine, atMs: number): Temporal.ZonedDateTime {
  return Temporal.Instant.fromEpochMilliseconds(atMs).toZonedDateTimeISO(traits.timeZone ?? "UTC");
}

export class WindowReferee {
  /** The contents that may start at any time: hotfixes, and stable versions that the spec has gone back to. */
  readonly exempt = new Set<number>();
  readonly #world: World;
  readonly #judged = new Map<Machine, number>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call it after each tick. */
  judge(): void {
    for (const machine of this.#world.machines.values()) {
      const { lastSwitch } = machine.workload;
      if (lastSwitch === undefined || this.#judged.get(machine) === lastSwitch.atMs) continue;
      this.#judged.set(machine, lastSwitch.atMs);
      if (lastSwitch.isFix || this.exempt.has(lastSwitch.content)) continue;
      const time = localTime(machine, lastSwitch.atMs).toPlainTime().toString();
      assert(time >= WINDOW.start && time < WINDOW.end, `${machine.id} switches at ${time}, outside its window`);
    }
  }

  /** Call it during a good change, while every window is closed. */
  async judgeCalm(): Promise<void> {
    const { out } = await this.#world.fleetctl("status");
    assert(!/Stuck|Held|Failing|Dying/.test(out), `status sees trouble in a change that only waits\n${out}`);
    const { waves = [] } = (await this.#world.resource("deployment"))?.status?.rollout ?? {};
    const started = waves.reduce((sum, { started = 0 }) => sum + started, 0);
    const switched = this.#world.machines.values().filter(({ workload }) => workload.lastSwitch).toArray().length;
    assert(started <= switched, `${started} devices keep a place, but only ${switched} have switched`);
  }
}
