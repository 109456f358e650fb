/**
 * Tells whether the device can start containers at all. The upgrade trial asks, because a patch can break the container
 * runtime while Podman still answers.
 *
 * Podman's refusal of a start says little: a missing disk, missing hardware and a missing program all have the same cause.
 * Podman also tells nobody of the starts that it tries at boot. But the agent repeats each start that has failed there,
 * and the list of containers shows each start that has worked.
 *
 * @module
 */
import type { EngineContainer } from "../../podman/port.ts";
import { hasAllItNeeds } from "../act/apply_change.ts";
import { type ApplyOptions, isExpectedFailure } from "../act/apply_steps.ts";
import type { SlotAttempts } from "../act/slot_attempts.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

/** What this agent process knows of the starts of containers. */
export type StartsVerdict =
  /** The loop has not yet tried all containers. */
  | { readonly kind: "pending" }
  /** A container has run, however briefly. This verdict is final. */
  | { readonly kind: "started" }
  /** No container has run, although one that ran earlier was tried, and lacks nothing. */
  | { readonly kind: "failed"; readonly error: string }
  /** No container has run, but that may be no fault of the runtime. For example, all are finished jobs. */
  | { readonly kind: "unknown" };

type Attempts = Pick<SlotAttempts, "failureOf">;

export class ContainerStarts {
  readonly #attempts: Attempts;
  readonly #onVerdict: ((verdict: StartsVerdict) => void) | undefined;
  #hasStarted = false;
  /** The start times in the last list, by container ID. They are compared, because the clock may be wrong after a boot. */
  #startTimesS: ReadonlyMap<string, number> | undefined;
  /** The keys of the slots that have had a container that ran. A recreated container has no start time. */
  readonly #provenSlots = new Set<string>();
  /** Each slot's last test of its hardware, and the error that led to it. */
  readonly #hardwareTests = new Map<string, { readonly error: string; readonly hasPassed: boolean }>();

  constructor(attempts: Attempts, onVerdict: ((verdict: StartsVerdict) => void) | undefined) {
    this.#attempts = attempts;
    this.#onVerdict = onVerdict;
  }

  /** Looks for a container that runs, or has run since the last list. */
  observe({ containers, slots }: PassPlan): void {
    if (this.#hasStarted) return;
    const earlier = this.#startTimesS;
    this.#startTimesS = new Map(containers.map(({ id, startedAtS }) => [id, startedAtS]));
    for (const { key, state } of slots) {
      if (state.kind === "present" && state.container.startedAtS > 0) this.#provenSlots.add(key);
    }
    this.#hasStarted = containers.some(({ id, phase, startedAtS }) =>
      phase === "running" || earlier !== undefined && startedAtS !== (earlier.get(id) ?? 0)
    );
    if (this.#hasStarted) this.#onVerdict?.({ kind: "started" });
  }

  /** Gives the verdict after a pass that has tried all starts that were due, and has changed nothing. */
  async judge({ stopping, startupChecks, upkeep }: PassPlan, options: ApplyOptions): Promise<void> {
    // The upkeep leaves out the deployments that are busy in the background.
    if (this.#hasStarted || startupChecks.size > 0 || stopping.size > 0) return;
    for (const slot of upkeep) {
      const failure = this.#attempts.failureOf(slot);
      if (slot.state.kind !== "present" || !this.#provenSlots.has(slot.key)) continue;
      if (failure?.reason !== "StartFailed" || failure.missingBytes !== undefined) continue;
      const { container } = slot.state;
      if (!await this.#lacksNothing(container, slot, failure.error, options)) continue;
      return this.#onVerdict?.({ kind: "failed", error: `${container.name}: ${failure.error}` });
    }
    this.#onVerdict?.({ kind: "unknown" });
  }

  /** Whether the folders and the hardware that a container uses are there. False if the agent cannot tell. */
  async #lacksNothing(container: EngineContainer, slot: SlotPlan, error: string, options: ApplyOptions) {
    const { devices = [], volumes = [] } = slot.wanted ?? {};
    const binds = volumes.filter(({ type }) => type === "bind");
    // Such a path comes and goes with hardware, and the agent cannot look into `/dev`.
    if (binds.some(({ source }) => `${source}/`.startsWith("/dev/"))) return false;
    options.onProgress();
    if (!await options.engine.canBind(binds)) return false;
    if (devices.length === 0) return true;
    // The test of the hardware writes to the disk, so only another error repeats it.
    const last = this.#hardwareTests.get(slot.key);
    if (last?.error === error) return last.hasPassed;
    const hasPassed = await hasAllItNeeds(container, slot, options).catch((refusal) => {
      if (!isExpectedFailure(refusal)) throw refusal;
      return false;
    });
    this.#hardwareTests.set(slot.key, { error, hasPassed });
    return hasPassed;
  }
}
