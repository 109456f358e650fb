/**
 * Reconciles the device's containers: list, plan, apply. Level-triggered: a pass runs when the desired state changes,
 * after the loop's own changes, when a backoff ends, and periodically. A failing workload never delays another or stops
 * the agent.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/limits.ts";
import { WakeUp } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { WORKLOAD_RETRY_MIN_MS } from "../config.ts";
import type { ExposedBinds } from "../podman/exposed_binds.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import type { Blockers } from "../reporting/heartbeat.ts";
import { type Applied, applySteps, WORKLOAD_SETTLE_MS } from "./apply_steps.ts";
import { LABELS, type Ownership } from "./container_labels.ts";
import { ContainerSurvey } from "./container_survey.ts";
import { awaitsHealth, deploymentViews } from "./deployment_view.ts";
import type { HeldState } from "./desired_state.ts";
import { FetchedImages, ImagePuller } from "./images.ts";
import { KEPT_WORKLOADS_SCHEMA, type KeptWorkloadsStore } from "./kept_workloads.ts";
import type { MutationGate } from "./mutation_gate.ts";
import { type ContainerPlan, planContainers, type SlotPlan } from "./plan_containers.ts";
import { SlotHistory, type SlotHistoryOptions, targetOf } from "./slot_history.ts";
import type { StatusPublisher } from "./status_publisher.ts";

interface WorkloadLoopOptions {
  readonly deviceId: string;
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
  readonly gate: MutationGate;
  readonly held: () => HeldState;
  readonly statuses: Pick<StatusPublisher, "show">;
  readonly blockers: Blockers;
  readonly clock: Clock;
  readonly log: Logger;
  readonly backoff: SlotHistoryOptions;
  /** Time between passes when nothing changes. */
  readonly resyncMs: number;
  readonly kept: KeptWorkloadsStore;
  /** How many unused images to keep. */
  readonly unusedImages: number;
  /** How long a new container must run before the old one is removed. */
  readonly provenMs: number;
  readonly onProgress: () => void;
}

/** A replacement whose new container is being verified in the background. */
interface Proving {
  readonly target: string;
  readonly ended: Promise<void>;
  /** Rolls it back, for when the slot's target changes. */
  readonly cancel: () => void;
}

export class WorkloadLoop {
  readonly #options: WorkloadLoopOptions;
  readonly #history: SlotHistory;
  readonly #images: FetchedImages;
  readonly #puller: ImagePuller;
  readonly #survey: ContainerSurvey;
  readonly #wakeUp: WakeUp;
  readonly #proving = new Map<string, Proving>();
  #defect: { readonly error: unknown } | null = null;
  #dueMs = 0;
  #recheckMs = Number.POSITIVE_INFINITY;
  /** Whether an image may have lost its last container. */
  #mustPrune = true;
  /** Consecutive passes that could not reach Podman. */
  #failedLists = 0;

  constructor(options: WorkloadLoopOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#history = new SlotHistory(options.backoff);
    this.#images = new FetchedImages(options.engine, options.unusedImages);
    this.#puller = new ImagePuller(this.#images, () => this.wake());
    this.#survey = new ContainerSurvey(options.engine, options.deviceId);
  }

  /** Runs the next pass immediately. */
  wake(): void {
    this.#dueMs = 0;
    this.#wakeUp.wake();
  }

  /** When the signal aborts, mutations in progress finish or roll back, and no new ones start. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, kept } = this.#options;
    const { endedJobs = [], images, refusals, volumes = [] } = await kept.read();
    this.#history.restore(refusals, clock.monotonicMs());
    this.#images.restore(images);
    this.#survey.restore(volumes, endedJobs);
    await Promise.all([this.#puller.run(signal), this.#loop(signal)]);
    await Promise.all([...this.#proving.values()].map(({ ended }) => ended));
  }

  async #loop(signal: AbortSignal): Promise<void> {
    const { clock, onProgress } = this.#options;
    while (!signal.aborted) {
      onProgress();
      if (this.#defect !== null) throw this.#defect.error;
      if (clock.monotonicMs() < this.#dueMs) {
        // The cap only serves to report progress to the watchdog.
        await this.#wakeUp.pause(Math.min(this.#dueMs - clock.monotonicMs(), HEARTBEAT_INTERVAL_MS), signal);
        continue;
      }
      const startedMs = clock.monotonicMs();
      this.#dueMs = Number.POSITIVE_INFINITY;
      const changed = await this.#pass(signal);
      await this.#save();
      // A wake-up during the pass stays due.
      if (this.#dueMs > 0) this.#dueMs = changed ? 0 : this.#nextPassMs(startedMs);
    }
  }

  /** @returns whether it is on the disk */
  #save(): Promise<boolean> {
    const { endedJobs, volumes } = this.#survey;
    const kept = { schema: KEPT_WORKLOADS_SCHEMA, refusals: this.#history.rollbacks, images: this.#images.images };
    return this.#options.kept.write({
      ...kept,
      ...volumes.length > 0 && { volumes },
      ...endedJobs.length > 0 && { endedJobs },
    });
  }

  #nextPassMs(startedMs: number): number {
    const nowMs = this.#options.clock.monotonicMs();
    const settledMs = this.#recheckMs > nowMs ? this.#recheckMs : Number.POSITIVE_INFINITY;
    return Math.min(startedMs + this.#options.resyncMs, settledMs, this.#history.nextDueMs(nowMs));
  }

  /** @returns whether something changed, so that another pass is due */
  async #pass(signal: AbortSignal): Promise<boolean> {
    const { clock, deviceId, gate, held } = this.#options;
    // Copied first: the listing is stale for any replacement that ends after this point.
    const proving = new Map(this.#proving);
    const containers = await this.#gather(signal);
    if (containers === null) return false;
    // A repair removes a container before the next one exists. Only the saved list leads to its volumes in between.
    const mayRepair = await this.#save();
    const inspectionOf = (id: string) => {
      const inspection = this.#survey.inspectionOf(id);
      return mayRepair || inspection === undefined ? inspection : { ...inspection, damage: null };
    };
    const desired = held();
    const isRolledBack = (owner: Ownership) => this.#history.isRolledBack(owner, clock.monotonicMs());
    const plan = planContainers(deviceId, desired, containers, isRolledBack, {
      inspectionOf,
      endedJobOf: (key) => this.#survey.endedJobOf(key),
      lacksImage: (owner) => this.#history.lacksImage(owner),
    });
    this.#history.observe(plan.slots, clock.monotonicMs());
    const keys = new Set(plan.slots.map(({ key }) => key));
    this.#puller.keep(keys);
    const isAllKnown = desired.whole && plan.leftAlone.size === 0;
    if (isAllKnown) this.#survey.keep(keys);
    this.#show(desired, plan);
    let changed = false;
    for (const slot of plan.slots) {
      const replacement = proving.get(slot.key);
      if (replacement !== undefined && replacement.target !== targetOf(slot)) replacement.cancel();
      if (!gate.isOpen || signal.aborted) return false;
      // The desired state changed, so the rest of this plan is stale.
      if (held() !== desired) return true;
      if (replacement !== undefined || slot.steps.length === 0) continue;
      if (this.#history.waits(slot, clock.monotonicMs())) continue;
      const applied = await this.#apply(slot, plan, signal);
      if (applied?.kind === "unreachable") return false;
      changed ||= applied?.kind === "done";
    }
    if (changed || plan.slots.some(awaitsHealth)) this.#recheckMs = clock.monotonicMs() + WORKLOAD_SETTLE_MS;
    if (changed) return true;
    this.#show(desired, plan);
    // An image is only known to be unused when both the desired and the actual state are fully known.
    if (this.#mustPrune && isAllKnown && this.#proving.size === 0) {
      await this.#prune(plan, containers);
    }
    return false;
  }

  /** @returns null while a new container is still being verified */
  async #apply(slot: SlotPlan, { slots }: ContainerPlan, signal: AbortSignal): Promise<Applied | null> {
    const cancelling = new AbortController();
    const started = Promise.withResolvers<null>();
    const applying = applySteps(slot, {
      ...this.#options,
      slots,
      puller: this.#puller,
      survey: this.#survey,
      onStarted: () => started.resolve(null),
      signal: AbortSignal.any([signal, cancelling.signal]),
    }).then((applied) => {
      this.#remember(slot, applied);
      return applied;
    });
    const applied = await Promise.race([applying, started.promise]);
    if (applied === null) {
      const ended = this.#afterProof(slot, applying);
      this.#proving.set(slot.key, { target: targetOf(slot), ended, cancel: () => cancelling.abort() });
    }
    return applied;
  }

  async #afterProof(slot: SlotPlan, applying: Promise<unknown>): Promise<void> {
    try {
      await applying;
    } catch (error) {
      this.#defect = { error };
    }
    this.#proving.delete(slot.key);
    this.wake();
  }

  async #prune({ slots }: ContainerPlan, containers: readonly EngineContainer[]): Promise<void> {
    this.#mustPrune = false;
    try {
      await this.#images.prune(containers, new Set(slots.flatMap(({ wanted }) => wanted?.image ?? [])));
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#mustPrune = true;
      // Not an outage: treating it as one would retry, log and send a heartbeat every few seconds.
      this.#options.log.state("images", "cannot remove an unused image", { error: errorText(error) }, "warn");
    }
  }

  async #gather(signal: AbortSignal): Promise<EngineContainer[] | null> {
    const { blockers, deviceId, engine, log, onProgress } = this.#options;
    try {
      const containers = await engine.list({ [LABELS.device]: deviceId, [LABELS.deploymentId]: null }, signal);
      await this.#survey.update(containers, onProgress, signal);
      this.#failedLists = 0;
      blockers.set("podman", null);
      log.state("podman", "Podman is reachable", {}, "debug");
      return containers;
    } catch (error) {
      if (signal.aborted) return null;
      if (!isFleetError(error)) throw error;
      this.#unreachable(error);
      return null;
    }
  }

  /** Retries soon. Containers and their statuses stay as they are meanwhile. */
  #unreachable(error: unknown): void {
    const { blockers, clock, log } = this.#options;
    this.#recheckMs = clock.monotonicMs() + WORKLOAD_RETRY_MIN_MS * 2 ** this.#failedLists++;
    blockers.set("podman", bounded(errorText(error)));
    log.state("podman", "Podman is unreachable", { error: errorText(error) }, "warn");
  }

  #remember(slot: SlotPlan, applied: Applied): void {
    const { clock, log } = this.#options;
    const { container, deployment } = slot.owner;
    if (applied.kind === "done") {
      this.#history.succeeded(slot, clock.monotonicMs());
      const steps = slot.steps.map(({ kind }) => kind).join(" ");
      log.state(`slot ${slot.key}`, "container changed", { deployment, container, steps });
    }
    this.#mustPrune ||= applied.kind !== "waiting";
    if (applied.kind === "unreachable") this.#unreachable(applied.error);
    if (applied.kind !== "failed" && applied.kind !== "rolled-back") return;
    if (applied.kind === "failed") this.#history.failed(slot, applied.failure, clock.monotonicMs());
    else this.#history.rolledBack(slot, applied.failure, clock.monotonicMs());
    log.state(
      `slot ${slot.key}`,
      applied.kind === "failed" ? "cannot change the container" : "new container failed, rolled back",
      { deployment, container, ...applied.failure },
      "warn",
    );
  }

  #show(desired: HeldState, plan: ContainerPlan): void {
    const views = deploymentViews(desired, plan, {
      failureOf: (slot) => this.#history.failureOf(slot),
      restartsOf: (slot) => this.#history.restartsOf(slot),
      tried: (slot) => this.#history.tried(slot) || this.#proving.has(slot.key),
      pulling: (slot) =>
        slot.wanted !== undefined && this.#puller.state(slot.key, slot.wanted.image)?.kind === "pulling",
    });
    this.#options.statuses.show(views, desired.whole);
  }
}
