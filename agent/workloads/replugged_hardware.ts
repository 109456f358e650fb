/**
 * Finds the containers whose hardware was unplugged and is back. The kernel makes a new device node each time, and a
 * container keeps the old, dead node until it is restarted.
 *
 * @module
 */
import type { Clock } from "../../lib/deadline.ts";
import { rehearse } from "./apply_change.ts";
import { type ApplyOptions, during, outcomeOf } from "./apply_steps.ts";
import type { SlotPlan } from "./plan_slots.ts";

/** The shortest time between two checks, in ms. Podman starts a process for each device node. */
const CHECK_INTERVAL_MS = 10_000;

export class RepluggedHardware {
  readonly #clock: Clock;
  #nextCheckMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The slots whose containers would get their hardware back by a restart. */
  async find(slots: readonly SlotPlan[], options: ApplyOptions): Promise<SlotPlan[]> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextCheckMs) return [];
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    const found: SlotPlan[] = [];
    for (const slot of slots) if (await isReplugged(slot, options)) found.push(slot);
    return found;
  }
}

async function isReplugged(slot: SlotPlan, options: ApplyOptions): Promise<boolean> {
  const { state, wanted } = slot;
  if (state.kind !== "present" || state.container.phase !== "running" || !wanted?.devices?.length) return false;
  // A job must not run twice, and one that flashes firmware replugs its hardware on purpose.
  if (wanted.restartPolicy === "no") return false;
  const { container } = state;
  const paths = wanted.devices.map(({ source, target = source }) => target);
  options.onProgress();
  const check = await outcomeOf(async () => {
    if (!await during("start", () => options.engine.hasLostHardware(container, paths))) return { kind: "waiting" };
    // A container cannot start while its hardware is missing, and it may be of use without. The agent cannot look into
    // /dev, but Podman refuses to create a container with hardware that is not there.
    const { admitted } = await options.gate.run(() => rehearse({ ...slot, imageId: container.imageId }, options));
    return { kind: admitted ? "done" : "closed" };
  });
  return check.kind === "done";
}
