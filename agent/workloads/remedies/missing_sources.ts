/**
 * Ends the backoff of a failed container when the missing source of its bind appears, as a folder on a late disk does.
 *
 * A shorter backoff would wear the disk, because Podman writes at each failed start. A lookup only reads.
 *
 * @module
 */
import type { ApplyOptions } from "../act/apply_steps.ts";
import type { SlotAttempts } from "../act/slot_attempts.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

type Attempts = Pick<SlotAttempts, "endBackoff" | "failureOf">;

export class MissingSources {
  readonly #attempts: Attempts;
  /** The keys of the failed slots that lacked a source at the last check. */
  #lacking = new Set<string>();

  constructor(attempts: Attempts) {
    this.#attempts = attempts;
  }

  /** Allows one early retry of each container whose sources have appeared since the last check. */
  async check(slots: readonly SlotPlan[], { engine, onProgress }: ApplyOptions): Promise<void> {
    const lacking = new Set<string>();
    for (const slot of slots) {
      const binds = slot.wanted?.volumes?.filter(({ type }) => type === "bind") ?? [];
      if (binds.length === 0) continue;
      const reason = this.#attempts.failureOf(slot)?.reason;
      if (reason !== "StartFailed" && reason !== "CreateFailed") continue;
      onProgress();
      if (!await engine.canBind(binds)) lacking.add(slot.key);
      else if (this.#lacking.has(slot.key)) this.#attempts.endBackoff(slot);
    }
    this.#lacking = lacking;
  }
}
