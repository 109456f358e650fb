/**
 * Lets a transfer run a step inside a pass of the workload loop, so that the step overlaps with no other change.
 *
 * @module
 */
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { TransferRefusal } from "./plan_transfer.ts";

/** @typeParam Pass What a pass hands to the step */
export class LoopTurns<Pass> {
  readonly #clock: Clock;
  readonly #wake: () => void;
  readonly #waiting = new Set<(pass: Pass) => Promise<void>>();

  constructor(clock: Clock, wake: () => void) {
    this.#clock = clock;
    this.#wake = wake;
  }

  /**
   * Waits for a pass to run `step`, and returns its result. Once the step has begun, the call waits for its end.
   *
   * @throws {TransferRefusal} if no pass begins the step within `withinMs`
   */
  async take<T>(withinMs: number, signal: AbortSignal, step: (pass: Pass) => Promise<T>): Promise<T> {
    const result = Promise.withResolvers<T>();
    // The step can fail before the pause below has returned.
    result.promise.catch(() => {});
    const taken = new AbortController();
    const turn = (pass: Pass) => {
      taken.abort();
      return step(pass).then(result.resolve, result.reject);
    };
    this.#waiting.add(turn);
    this.#wake();
    await pause(this.#clock, withinMs, AbortSignal.any([signal, taken.signal]));
    this.#waiting.delete(turn);
    if (taken.signal.aborted) return await result.promise;
    signal.throwIfAborted();
    throw new TransferRefusal("Busy", "its agent is starting, is busy with other containers, or cannot reach Podman");
  }

  get isAnyWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** Runs the step that has waited longest. */
  async runNext(pass: Pass): Promise<void> {
    const [turn] = this.#waiting;
    if (turn === undefined) return;
    this.#waiting.delete(turn);
    await turn(pass);
  }
}
