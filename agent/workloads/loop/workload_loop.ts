/**
 * The loop that keeps the device's containers in the desired state. `pass.ts` implements one iteration. This file
 * schedules the iterations, and saves the loop's state in `workloads.json` so that it survives a restart of the agent.
 *
 * An iteration runs periodically, when the desired state changes, after the loop changes something, and when a retry is
 * due. Pulling images, slow stops and watching new containers happen in the background, and wake the loop when they finish. A
 * failing deployment never delays another or stops the agent.
 *
 * @module
 */
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { WakeUp } from "../../../lib/async.ts";
import { LOOP_IDLE_MS } from "../../config.ts";
import { type Applied, WORKLOAD_SETTLE_MS } from "../act/apply_steps.ts";
import { KEPT_WORKLOADS_SCHEMA, type KeptRestarts, type KeptWorkloads } from "../kept_workloads.ts";
import type { RequestedTransfers } from "../transfers/requested_transfers.ts";
import { createParts, type LoopParts, type WorkloadLoopOptions } from "./loop_parts.ts";
import { runPass } from "./pass.ts";

export class WorkloadLoop {
  readonly #parts: LoopParts;
  readonly #wakeUp: WakeUp;
  /** When the loop next checks the containers, on the monotonic clock. */
  #dueMs = 0;
  /** When the extra check requested by `lookAgainIn` is due, on the monotonic clock. */
  #recheckMs = Number.POSITIVE_INFINITY;
  #saved = Promise.resolve(true);
  /**
   * The containers' restart counts for `workloads.json`. They are updated only when the agent stops, so that a crashing
   * container does not cause constant disk writes.
   */
  #keptRestarts: KeptRestarts[] = [];
  /** An unexpected error from watching new containers in the background. The loop rethrows it to end the agent. */
  #defect: { readonly error: unknown } | null = null;

  constructor(options: WorkloadLoopOptions) {
    this.#wakeUp = new WakeUp(options.clock);
    this.#parts = createParts(options, {
      wake: () => this.wake(),
      lookAgainIn: (delayMs) => this.#lookAgainIn(delayMs),
      save: () => this.#save(),
      onStartupCheckEnd: (ended) => void this.#afterStartupCheck(ended),
    });
  }

  /**
   * Asks the loop to restart containers. The request is refused if the loop does not get to it within `withinMs`, or if
   * the signal aborts first.
   */
  restart(target: RestartTarget, withinMs: number, signal: AbortSignal): Promise<RestartAnswer> {
    const answer = this.#parts.requestedRestarts.ask(target, withinMs, signal);
    this.wake();
    // Check the containers again after the restart. If one has already exited, the deployment's status then shows it.
    return answer.finally(() => this.wake());
  }

  /** Exports and imports volumes. */
  get transfers(): Pick<RequestedTransfers, "run"> {
    return this.#parts.transfers;
  }

  /** Makes the loop check the containers immediately. */
  wake(): void {
    this.#dueMs = 0;
    this.#wakeUp.wake();
  }

  /**
   * Runs the loop until the signal aborts. Container changes in progress then finish or roll back, and no new ones
   * start.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { changes, kept, puller, restarts } = this.#parts;
    this.#restore(await kept.read());
    // Schedule a second check of the containers soon, because it takes two checks to detect a crash loop. The next
    // regular check could come too late: an agent that cannot reach NATS exits after three minutes.
    this.#lookAgainIn(WORKLOAD_SETTLE_MS);
    signal.addEventListener("abort", () => this.#noteStop(), { once: true });
    await Promise.all([puller.run(signal), this.#runPasses(signal)]);
    await this.#parts.suspended.finish();
    await Promise.all([...changes.startupChecks.values()].map(({ ended }) => ended));
    this.#keptRestarts = restarts.kept;
    await this.#save();
  }

  async #runPasses(signal: AbortSignal): Promise<void> {
    const { clock, onProgress } = this.#parts;
    while (!signal.aborted) {
      onProgress();
      if (this.#defect !== null) throw this.#defect.error;
      if (clock.monotonicMs() < this.#dueMs) {
        await this.#idle(signal);
        continue;
      }
      const startedMs = clock.monotonicMs();
      this.#dueMs = Number.POSITIVE_INFINITY;
      const next = await runPass(this.#parts, signal);
      // Save the state even after a failed iteration, so that it is on disk before the next iteration acts on it.
      await this.#save();
      // If `wake()` was called during this iteration, `#dueMs` is 0. Keep that, so that the loop runs again at once.
      if (this.#dueMs > 0) this.#dueMs = next === "at-once" ? 0 : this.#nextPassMs(startedMs);
    }
  }

  /**
   * Waits until the loop's next iteration is due. Halfway through, it checks whether the device has new name servers.
   * Containers thus get them within a minute, even if a container must restart for that.
   */
  async #idle(signal: AbortSignal): Promise<void> {
    const { clock, lateDns, resyncMs } = this.#parts;
    const lookMs = lateDns.isWatching ? resyncMs / 2 : Infinity;
    // The wait is limited to `LOOP_IDLE_MS` only so that an idle loop keeps telling the watchdog that it is alive.
    await this.#wakeUp.pause(Math.min(this.#dueMs - clock.monotonicMs(), lookMs, LOOP_IDLE_MS), signal);
    if (clock.monotonicMs() < this.#dueMs && await lateDns.hasNewServers()) this.#dueMs = 0;
  }

  #lookAgainIn(delayMs: number): void {
    this.#recheckMs = this.#parts.clock.monotonicMs() + delayMs;
  }

  #nextPassMs(startedMs: number): number {
    const { changes, clock, downtimes, restarts, resyncMs, upkeepAttempts } = this.#parts;
    const nowMs = clock.monotonicMs();
    return Math.min(
      startedMs + resyncMs,
      // A check that fell due during a slow iteration has not happened yet.
      this.#recheckMs > startedMs ? this.#recheckMs : Number.POSITIVE_INFINITY,
      upkeepAttempts.nextDueMs(nowMs),
      restarts.nextDueMs(),
      downtimes.nextDueMs(startedMs),
      changes.nextDueMs(nowMs),
    );
  }

  async #afterStartupCheck(ended: Promise<Applied>): Promise<void> {
    try {
      this.#parts.onApplied(await ended);
    } catch (error) {
      this.#defect = { error };
    }
    this.wake();
  }

  /**
   * Records that the agent is stopping, and saves the time immediately. A shutdown might kill the agent before it
   * finishes its current container operation.
   */
  #noteStop(): void {
    const { changes, clock, interrupted, stops } = this.#parts;
    stops.noteExit();
    // A device without containers does not need to record when the agent stopped. Check the agent's deployment records
    // rather than Podman's last container list, which could predate a deployment's first containers.
    if (changes.records.size === 0) return;
    if (interrupted.recordAgentStop(clock.nowMs())) this.#save().catch(() => {});
  }

  #restore(kept: KeptWorkloads): void {
    const { changes, downtimes, identities, images, interrupted, restarts, survey, volumes } = this.#parts;
    this.#keptRestarts = kept.restarts ?? [];
    restarts.restore(this.#keptRestarts);
    changes.restore(kept);
    downtimes.restore(kept);
    images.restore(kept);
    volumes.restore(kept.volumes ?? []);
    identities.restore(kept);
    survey.restore(kept.endedJobs ?? []);
    interrupted.restore(kept);
    this.#parts.stops.restore(kept);
  }

  /**
   * Saves `workloads.json`. Writes are queued, because background work also calls this. The queue is a promise chain
   * rather than a `Mutex`, so that an unexpected error reaches `run` even if nobody awaited the failed write.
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
    const { changes, downtimes, interrupted, survey: { endedJobs } } = this.#parts;
    const { images, refusedImages, unfitImages } = this.#parts.images;
    const volumes = this.#parts.volumes.kept;
    const identities = this.#parts.identities.kept;
    return {
      schema: KEPT_WORKLOADS_SCHEMA,
      images,
      ...changes.kept,
      ...downtimes.kept,
      ...interrupted.kept,
      ...this.#parts.stops.kept,
      ...unfitImages.length > 0 && { unfitImages },
      ...refusedImages.length > 0 && { refusedImages },
      ...volumes.length > 0 && { volumes },
      ...identities.length > 0 && { identities },
      ...endedJobs.length > 0 && { endedJobs },
      ...this.#keptRestarts.length > 0 && { restarts: this.#keptRestarts },
    };
  }
}
