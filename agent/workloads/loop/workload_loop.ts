/**
 * Keeps the device's containers as desired, by running the pass of `pass.ts` again and again. This file decides when a
 * pass runs, and carries the loop's memory from one agent process to the next in `workloads.json`.
 *
 * The loop is level-triggered: a pass runs when the desired state changes, after the loop's own changes, when a backoff
 * ends, and periodically. Pulls and trials run beside it, and wake it when they end. A failing workload never delays
 * another or stops the agent.
 *
 * @module
 */
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { WakeUp } from "../../../lib/async.ts";
import { LOOP_IDLE_MS } from "../../config.ts";
import { type Applied, WORKLOAD_SETTLE_MS } from "../act/apply_steps.ts";
import { KEPT_WORKLOADS_SCHEMA, type KeptRestarts, type KeptWorkloads } from "../kept_workloads.ts";
import { createParts, type LoopParts, type WorkloadLoopOptions } from "./loop_parts.ts";
import { runPass } from "./pass.ts";

export class WorkloadLoop {
  readonly #parts: LoopParts;
  readonly #wakeUp: WakeUp;
  /** When the next pass begins, on the monotonic clock. */
  #dueMs = 0;
  /** The time of the pass that `lookAgainIn` last requested, on the monotonic clock. */
  #recheckMs = Number.POSITIVE_INFINITY;
  #saved = Promise.resolve(true);
  /**
   * The restart counts to save. They are updated only when the loop ends, so that a crash loop does not wear the disk.
   */
  #keptRestarts: KeptRestarts[] = [];
  /** A bug that a trial has met in the background. The loop throws it, so that the agent exits. */
  #defect: { readonly error: unknown } | null = null;

  constructor(options: WorkloadLoopOptions) {
    this.#wakeUp = new WakeUp(options.clock);
    this.#parts = createParts(options, {
      wake: () => this.wake(),
      lookAgainIn: (delayMs) => this.#lookAgainIn(delayMs),
      save: () => this.#save(),
      onTrialEnd: (ended) => void this.#afterTrial(ended),
    });
  }

  /**
   * Restarts containers in the next pass. Refuses if that does not begin within the time, or the signal aborts first.
   */
  restart(target: RestartTarget, withinMs: number, signal: AbortSignal): Promise<RestartAnswer> {
    const answer = this.#parts.requestedRestarts.ask(target, withinMs, signal);
    this.wake();
    // Run another pass after the restart, so that the deployment's status shows a container that has exited again.
    return answer.finally(() => this.wake());
  }

  /** Runs the next pass immediately. */
  wake(): void {
    this.#dueMs = 0;
    this.#wakeUp.wake();
  }

  /**
   * Runs the workload loop. When the signal aborts, mutations in progress finish or roll back, and no new ones start.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { changes, kept, puller, restarts } = this.#parts;
    this.#restore(await kept.read());
    // Schedule a second pass soon, because detecting a crash loop takes two lists of the containers, and an agent that
    // cannot reach NATS exits after three minutes.
    this.#lookAgainIn(WORKLOAD_SETTLE_MS);
    signal.addEventListener("abort", () => this.#noteStop(), { once: true });
    await Promise.all([puller.run(signal), this.#runPasses(signal)]);
    await Promise.all([...changes.trials.values()].map(({ ended }) => ended));
    const hadRestarts = this.#keptRestarts.length > 0;
    this.#keptRestarts = restarts.kept;
    if (hadRestarts || this.#keptRestarts.length > 0) await this.#save();
    await this.#saved;
  }

  async #runPasses(signal: AbortSignal): Promise<void> {
    const { clock, onProgress } = this.#parts;
    while (!signal.aborted) {
      onProgress();
      if (this.#defect !== null) throw this.#defect.error;
      if (clock.monotonicMs() < this.#dueMs) {
        // The wait is limited to `LOOP_IDLE_MS` only so that an idle loop keeps telling the watchdog that it is alive.
        await this.#wakeUp.pause(Math.min(this.#dueMs - clock.monotonicMs(), LOOP_IDLE_MS), signal);
        continue;
      }
      const startedMs = clock.monotonicMs();
      this.#dueMs = Number.POSITIVE_INFINITY;
      const next = await runPass(this.#parts, signal);
      // However the pass has ended, its records are saved before the next pass acts on them.
      await this.#save();
      // A wake-up during the pass has set `#dueMs` to 0, which must not be overwritten.
      if (this.#dueMs > 0) this.#dueMs = next === "at-once" ? 0 : this.#nextPassMs(startedMs);
    }
  }

  #lookAgainIn(delayMs: number): void {
    this.#recheckMs = this.#parts.clock.monotonicMs() + delayMs;
  }

  #nextPassMs(startedMs: number): number {
    const { changes, clock, restarts, resyncMs, upkeepAttempts } = this.#parts;
    const nowMs = clock.monotonicMs();
    return Math.min(
      startedMs + resyncMs,
      this.#recheckMs > nowMs ? this.#recheckMs : Number.POSITIVE_INFINITY,
      upkeepAttempts.nextDueMs(nowMs),
      restarts.nextDueMs(),
      changes.nextDueMs(nowMs),
    );
  }

  async #afterTrial(ended: Promise<Applied>): Promise<void> {
    try {
      this.#parts.onApplied(await ended);
    } catch (error) {
      this.#defect = { error };
    }
    this.wake();
  }

  /** Saves the time of the stop at once, because a shutdown may not wait for a mutation to end. */
  #noteStop(): void {
    const { changes, clock, interrupted } = this.#parts;
    // A device without containers need not save when the agent stopped. This checks the deployments' records, because
    // containers may have been created since they were last listed.
    if (changes.records.size === 0) return;
    if (interrupted.recordAgentStop(clock.nowMs())) this.#save().catch(() => {});
  }

  #restore(kept: KeptWorkloads): void {
    const { changes, images, interrupted, restarts, survey, volumes } = this.#parts;
    this.#keptRestarts = kept.restarts ?? [];
    restarts.restore(this.#keptRestarts);
    changes.restore(kept);
    images.restore(kept.images, kept.unfitImages ?? []);
    volumes.restore(kept.volumes ?? []);
    survey.restore(kept.endedJobs ?? []);
    interrupted.restore(kept);
  }

  /**
   * Saves `workloads.json`, one write at a time, since trials save too. Unlike a `Mutex`, the promise chain keeps an
   * unexpected error, so that `run` throws it even if nobody waited for that write.
   *
   * @returns whether the state is on disk
   */
  #save(): Promise<boolean> {
    return this.#saved = this.#saved.then(() => this.#write());
  }

  /**
   * Writes `workloads.json`. If that fails on a full disk, it tries again with the disk space that the agent has set
   * aside.
   */
  async #write(): Promise<boolean> {
    const { engine, kept } = this.#parts;
    const write = () => kept.write(this.#collectStateToSave());
    if (await write()) return true;
    return engine.isDiskFull() && await engine.withRoom(write);
  }

  #collectStateToSave(): KeptWorkloads {
    const { changes, images: { images, unfitImages }, interrupted, survey: { endedJobs } } = this.#parts;
    const volumes = this.#parts.volumes.kept;
    return {
      schema: KEPT_WORKLOADS_SCHEMA,
      images,
      ...changes.kept,
      ...interrupted.kept,
      ...unfitImages.length > 0 && { unfitImages },
      ...volumes.length > 0 && { volumes },
      ...endedJobs.length > 0 && { endedJobs },
      ...this.#keptRestarts.length > 0 && { restarts: this.#keptRestarts },
    };
  }
}
