/**
 * Connects exports and imports of volumes to the workload loop. It admits one transfer at a time, watches a deployment
 * that starts after one, and clears up after transfers.
 *
 * A copy of a running database is not consistent, so a transfer stops the deployment, but only for one local step.
 * Sending, receiving and unpacking happen before or after that stop. A slow link therefore adds no downtime, and no
 * command can leave an application stopped. The price is disk space for a second copy of the data.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { PREVIOUS_CONTENT_DAYS, type VolumeRequest } from "../../../contracts/support/volume_transfers.ts";
import type { Logger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { withProgress } from "../../podman/with_progress.ts";
import { type ApplyOptions, CONTAINER_LOOK_MS } from "../act/apply_steps.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import type { SlotAttempts } from "../act/slot_attempts.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { effectsOf, type PlannedStop } from "../plan/planned_stop.ts";
import type { DeploymentView } from "../report/deployment_view.ts";
import { LoopTurns } from "./loop_turns.ts";
import { type DeviceState, TransferRefusal } from "./plan_transfer.ts";
import { type StartEnd, type Starting, startOutcome } from "./start_outcome.ts";
import {
  PLAN_WAIT_MS,
  runExport,
  runImport,
  runUndo,
  type StopKind,
  type TransferClient,
  type TransferParts,
  type TransferPass,
} from "./transfer_steps.ts";

const PREVIOUS_CONTENT_MS = PREVIOUS_CONTENT_DAYS * 86_400_000;
const TIDY_FAILED = "cannot delete the files of an export or import";

interface RequestedTransfersOptions extends Omit<TransferParts, "turns" | "watchStart"> {
  readonly announceStop: AnnounceStop;
  readonly changes: Pick<DeploymentChanges, "records" | "startupChecks">;
  readonly restarts: Pick<RestartCounts, "endBackoffs" | "noteExcusedExit" | "recentOf">;
  readonly upkeepAttempts: Pick<SlotAttempts, "forget">;
  readonly log: Logger;
  /** How long a deployment must stay ready on swapped data. */
  readonly provenMs: number;
  readonly onProgress: () => void;
  readonly wake: () => void;
  readonly lookAgainIn: (delayMs: number) => void;
}

interface WatchedStart {
  readonly after: StopKind;
  starting: Starting;
  readonly end: (end: StartEnd) => void;
}

export class RequestedTransfers {
  readonly #options: RequestedTransfersOptions;
  readonly #turns: LoopTurns<TransferPass>;
  /** A transfer whose client has gone still holds this while it clears up. */
  readonly #mutex = new Mutex();
  readonly #clients = new Set<TransferClient>();
  /** The deployments that are starting after a transfer, by ID. */
  readonly #starts = new Map<string, WatchedStart>();

  constructor(options: RequestedTransfersOptions) {
    this.#options = options;
    this.#turns = new LoopTurns(options.clock, options.wake);
  }

  /** Makes a transfer, or only plans it. @throws {FleetError} whose message completes "Cannot …: " */
  async run(request: VolumeRequest, client: TransferClient): Promise<void> {
    if (client.isDryRun) return await this.#transfer(request, client);
    if (this.#clients.values().some(({ signal }) => !signal.aborted)) {
      throw new TransferRefusal("Busy", "another export or import is under way");
    }
    this.#clients.add(client);
    try {
      await this.#mutex.runExclusive(() => this.#transfer(request, client).finally(() => this.#endTransfer()));
    } finally {
      this.#clients.delete(client);
    }
  }

  async #transfer(request: VolumeRequest, client: TransferClient): Promise<void> {
    const { engine, log } = this.#options;
    const parts = { ...this.#options, turns: this.#turns, watchStart: this.#watchStart.bind(this) };
    // The previous content is known only after a recovery. That takes a turn, so that it never overlaps with the loop's own.
    await this.#turns.take(PLAN_WAIT_MS, client.signal, () => engine.transfers.recover());
    if (request.export !== undefined) {
      if (!client.isDryRun) log.info("exporting volumes", { deployment: request.export.deployment });
      return await runExport(request.export, client, parts);
    }
    if (!client.isDryRun && engine.transfers.previous?.displacedAt !== request.previousAt) {
      throw new TransferRefusal("Busy", "its previous content has changed since you were asked; try again");
    }
    if (request.import !== undefined) {
      if (!client.isDryRun) log.info("importing volumes", { volumes: request.import.volumes.join(" ") });
      return await runImport(request.import, client, parts);
    }
    if (!request.undo) throw new TransferRefusal("Failed", "the request names no export, import or undo");
    if (!client.isDryRun) log.info("undoing an import of volumes");
    await runUndo(client, parts);
  }

  #watchStart(deploymentId: string, after: StopKind): Promise<StartEnd> {
    const { promise, resolve } = Promise.withResolvers<StartEnd>();
    this.#starts.set(deploymentId, { after, starting: { beganMs: this.#options.clock.monotonicMs() }, end: resolve });
    return promise;
  }

  /** Completes or undoes an interrupted swap. A pass must call this before it starts any container. */
  async recover(): Promise<void> {
    const { transfers } = this.#options.engine;
    if (!transfers.isRecovered) {
      await this.#tryInLoop("cannot look for an interrupted import", () => transfers.recover());
    }
  }

  /**
   * Judges the deployments that are starting after a transfer, and runs the step of a transfer if one is waiting.
   *
   * @param viewOf Describes the containers that a deployment has in service
   * @returns whether containers may have changed
   */
  async tend(
    plan: PassPlan,
    options: ApplyOptions,
    viewOf: (deploymentId: string) => Pick<DeploymentView, "error" | "phase">,
  ): Promise<boolean> {
    const { clock, onProgress } = this.#options;
    for (const [id, start] of this.#starts) {
      if (!plan.startupChecks.has(id) && !plan.stopping.has(id)) this.#judge(id, start, viewOf(id));
    }
    if (!this.#turns.isAnyWaiting) return false;
    const announceStop: AnnounceStop = (stop) => this.#announceStop(stop);
    const pass = { state: this.#stateOf(plan), options: { ...options, announceStop } };
    await withProgress(clock, onProgress, () => this.#turns.runNext(pass));
    return true;
  }

  /** The upkeep starts most containers after a transfer. It would wait longer each time, as for one that keeps breaking. */
  #announceStop(stop: PlannedStop): Promise<boolean> {
    const { deploymentId } = effectsOf(stop);
    this.#options.upkeepAttempts.forget(deploymentId);
    // The new data may be the cure for a crash loop.
    if (stop.kind === "swap") this.#options.restarts.endBackoffs(deploymentId);
    return this.#options.announceStop(stop);
  }

  #judge(deploymentId: string, start: WatchedStart, view: Pick<DeploymentView, "error" | "phase">): void {
    const { clock, lookAgainIn, provenMs, restarts } = this.#options;
    const isSwap = start.after === "swap";
    const outcome = startOutcome(start.starting, view, isSwap ? provenMs : 0, clock.monotonicMs());
    if (outcome.kind === "starting") {
      start.starting = outcome.starting;
      lookAgainIn(CONTAINER_LOOK_MS);
      return;
    }
    // The stop has started the soak over already, but a long job may have used up the time since.
    if (isSwap) restarts.noteExcusedExit(deploymentId);
    this.#starts.delete(deploymentId);
    start.end(outcome.end);
  }

  #stateOf({ slots, stopping, startupChecks }: PassPlan): DeviceState {
    const { changes, clock, restarts } = this.#options;
    return {
      records: [...changes.records.values()],
      slots,
      checking: new Set([...startupChecks.keys(), ...changes.startupChecks.keys()]),
      stopping,
      hasCrashed: (slot) => restarts.recentOf(slot) > 0,
      monotonicMs: clock.monotonicMs(),
      nowMs: clock.nowMs(),
    };
  }

  /** Deletes what a killed agent has left, and previous content that is a week old. */
  async cleanUp({ desired }: PassPlan): Promise<void> {
    const { engine: { transfers }, serverNowMs } = this.#options;
    if (this.#clients.size > 0) return;
    const displacedAt = transfers.previous?.displacedAt;
    // Without the server, the only time is that of the device's clock, which may be wrong by years.
    const isExpired = desired.whole && displacedAt !== undefined &&
      serverNowMs() - Date.parse(displacedAt) >= PREVIOUS_CONTENT_MS;
    if (transfers.hasLeftovers) await this.#tryInLoop(TIDY_FAILED, () => transfers.tidy());
    if (isExpired) await this.#tryInLoop(TIDY_FAILED, () => transfers.expire());
  }

  #endTransfer(): Promise<void> {
    // A start on swapped data is followed to its end, because that end starts the soak over.
    for (const [id, { after }] of this.#starts) if (after === "export") this.#starts.delete(id);
    return this.#options.engine.transfers.tidy().catch((error) => this.#logFailure(TIDY_FAILED, error));
  }

  /** A failure is only logged, because other deployments must go on. The next pass tries again. */
  #tryInLoop(problem: string, step: () => Promise<void>): Promise<void> {
    const { clock, onProgress } = this.#options;
    return withProgress(clock, onProgress, step).catch((error) => this.#logFailure(problem, error));
  }

  #logFailure(problem: string, error: unknown): void {
    if (!isFleetError(error)) throw error;
    this.#options.log.state("transfers", problem, { error: errorText(error) }, "warn");
  }
}
