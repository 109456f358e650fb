/**
 * Makes the device run what it should: gather, plan, apply (DESIGN 6, Reconcile). Level-triggered: it looks at the
 * containers after every change of what is desired, after what it did itself, when a pause ends, and from time to time.
 * Whatever goes wrong with one workload delays no other, and never ends the agent.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { HEARTBEAT_INTERVAL_MS, WORKLOAD_RETRY_MIN_MS, WORKLOAD_SETTLE_MS } from "../../contracts/limits.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { Blockers } from "../blockers.ts";
import { LABELS, type Ownership } from "./container_labels.ts";
import { awaitsHealth, deploymentViews } from "./deployment_view.ts";
import type { HeldState } from "./desired_state.ts";
import { KEPT_WORKLOADS_SCHEMA } from "./kept_workloads.ts";
import { type ContainerPlan, type PlacePlan, planContainers } from "./plan_containers.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { ExposedBinds } from "../podman/exposed_binds.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import { WakeUp } from "../../lib/async.ts";
import { type Applied, applyPlace } from "./apply_place.ts";
import { FetchedImages } from "./fetched_images.ts";
import { ImagePuller } from "./image_puller.ts";
import type { KeptWorkloadsStore } from "./kept_workloads_file.ts";
import { PlaceMemory, type PlaceMemoryOptions, wishOf } from "./place_memory.ts";
import type { StatusBoard } from "./status_board.ts";

/** What the loop works with. */
export interface WorkloadLoopOptions {
  readonly deviceId: string;
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
  readonly gate: MutationGate;
  /** What is desired now. */
  readonly held: () => HeldState;
  readonly board: Pick<StatusBoard, "show">;
  readonly blockers: Blockers;
  readonly clock: Clock;
  readonly log: Logger;
  /** Pauses of a place that fails. */
  readonly memory: PlaceMemoryOptions;
  /** Pause between two looks when nothing has changed, in ms. */
  readonly resyncMs: number;
  /** What outlives the agent. */
  readonly kept: KeptWorkloadsStore;
  /** Images that the agent has fetched and nothing uses any more, which stay. */
  readonly unusedImages: number;
  /** Time for which a new container must run before the one that it replaces goes, in ms. */
  readonly provenMs: number;
  /** Called at each turn and before each step. */
  readonly turned: () => void;
}

/** A replacement whose new container has started and has to prove itself, which holds up no other place. */
interface Proving {
  readonly wish: string;
  readonly ended: Promise<void>;
  /** Ends it: something else is wanted. */
  readonly cancel: () => void;
}

/** Makes the device run what it should. */
export class WorkloadLoop {
  readonly #options: WorkloadLoopOptions;
  readonly #memory: PlaceMemory;
  readonly #images: FetchedImages;
  readonly #puller: ImagePuller;
  readonly #wakeUp: WakeUp;
  readonly #proving = new Map<string, Proving>();
  #defect: { readonly error: unknown } | null = null;
  #dueMs = 0;
  #lookAgainMs = Number.POSITIVE_INFINITY;
  /** Whether an image may have lost its last container. */
  #isUntidy = true;
  /** Looks one after the other that found no Podman. */
  #awayLooks = 0;

  constructor(options: WorkloadLoopOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#memory = new PlaceMemory(options.memory);
    this.#images = new FetchedImages(options.engine, options.unusedImages);
    this.#puller = new ImagePuller(this.#images, () => this.poke());
  }

  /** Something has changed: the next look comes at once. */
  poke(): void {
    this.#dueMs = 0;
    this.#wakeUp.wake();
  }

  /** Works until the signal aborts; the mutations that run then are finished or taken back, and no other is begun. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, kept } = this.#options;
    const { images, refusals } = await kept.read();
    this.#memory.restore(refusals, clock.monotonicMs());
    this.#images.restore(images);
    await Promise.all([this.#puller.run(signal), this.#loop(signal)]);
    await Promise.all([...this.#proving.values()].map(({ ended }) => ended));
  }

  async #loop(signal: AbortSignal): Promise<void> {
    const { clock, turned } = this.#options;
    while (!signal.aborted) {
      turned();
      if (this.#defect !== null) throw this.#defect.error;
      if (clock.monotonicMs() < this.#dueMs) {
        // Wakes from time to time only to show that it turns.
        await this.#wakeUp.pause(Math.min(this.#dueMs - clock.monotonicMs(), HEARTBEAT_INTERVAL_MS), signal);
        continue;
      }
      const startedMs = clock.monotonicMs();
      this.#dueMs = Number.POSITIVE_INFINITY;
      const changed = await this.#pass(signal);
      await this.#keep();
      // What was poked while the pass ran stays due.
      if (this.#dueMs > 0) this.#dueMs = changed ? 0 : this.#nextLookMs(startedMs);
    }
  }

  /** Leaves what the next agent must know. */
  async #keep(): Promise<void> {
    const { images } = this.#images;
    await this.#options.kept.write({ schema: KEPT_WORKLOADS_SCHEMA, refusals: this.#memory.refusals, images });
  }

  #nextLookMs(startedMs: number): number {
    const nowMs = this.#options.clock.monotonicMs();
    const settledMs = this.#lookAgainMs > nowMs ? this.#lookAgainMs : Number.POSITIVE_INFINITY;
    return Math.min(startedMs + this.#options.resyncMs, settledMs, this.#memory.nextDueMs(nowMs));
  }

  /** One look, and what follows from it. @returns whether something was changed, so that another look is due */
  async #pass(signal: AbortSignal): Promise<boolean> {
    const { clock, deviceId, gate, held } = this.#options;
    // One that ends from here on has changed what the look shows.
    const proving = new Map(this.#proving);
    const containers = await this.#gather(signal);
    if (containers === null) return false;
    const desired = held();
    const isRefused = (owner: Ownership) => this.#memory.isRefused(owner, clock.monotonicMs());
    const plan = planContainers(deviceId, desired, containers, isRefused);
    this.#memory.look(plan.places, clock.monotonicMs());
    this.#puller.keep(new Set(plan.places.map(({ key }) => key)));
    this.#show(desired, plan);
    let changed = false;
    for (const place of plan.places) {
      const replacement = proving.get(place.key);
      if (replacement !== undefined && replacement.wish !== wishOf(place)) replacement.cancel();
      if (!gate.isOpen || signal.aborted) return false;
      // What is desired has changed: the rest of this plan is of yesterday.
      if (held() !== desired) return true;
      if (replacement !== undefined || place.steps.length === 0) continue;
      if (this.#memory.waits(place, clock.monotonicMs())) continue;
      const applied = await this.#apply(place, signal);
      if (applied?.kind === "unreachable") return false;
      changed ||= applied?.kind === "done";
    }
    if (changed || plan.places.some(awaitsHealth)) this.#lookAgainMs = clock.monotonicMs() + WORKLOAD_SETTLE_MS;
    if (changed) return true;
    this.#show(desired, plan);
    // Only where everything is known that is there and that shall be, can an image be known to be of no use.
    if (this.#isUntidy && desired.whole && plan.leftAlone.size === 0 && this.#proving.size === 0) {
      await this.#tidy(plan, containers);
    }
    return false;
  }

  /** @returns what came of the steps; null while a new container has to prove itself */
  async #apply(place: PlacePlan, signal: AbortSignal): Promise<Applied | null> {
    const { clock, engine, exposedBinds, gate, provenMs, turned } = this.#options;
    const cancelling = new AbortController();
    const started = Promise.withResolvers<null>();
    const applying = applyPlace(place, {
      engine,
      exposedBinds,
      gate,
      clock,
      provenMs,
      turned,
      puller: this.#puller,
      onStarted: () => started.resolve(null),
      signal: AbortSignal.any([signal, cancelling.signal]),
    }).then((applied) => {
      this.#remember(place, applied);
      return applied;
    });
    const applied = await Promise.race([applying, started.promise]);
    if (applied === null) {
      const ended = this.#afterProof(place, applying);
      this.#proving.set(place.key, { wish: wishOf(place), ended, cancel: () => cancelling.abort() });
    }
    return applied;
  }

  async #afterProof(place: PlacePlan, applying: Promise<unknown>): Promise<void> {
    try {
      await applying;
    } catch (error) {
      this.#defect = { error };
    }
    this.#proving.delete(place.key);
    this.poke();
  }

  async #tidy({ places }: ContainerPlan, containers: readonly EngineContainer[]): Promise<void> {
    this.#isUntidy = false;
    try {
      await this.#images.tidy(containers, new Set(places.flatMap(({ wanted }) => wanted?.image ?? [])));
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#isUntidy = true;
      this.#away(error);
    }
  }

  async #gather(signal: AbortSignal): Promise<EngineContainer[] | null> {
    const { blockers, deviceId, engine, log } = this.#options;
    try {
      const containers = await engine.list({ [LABELS.device]: deviceId, [LABELS.deploymentId]: null }, signal);
      this.#awayLooks = 0;
      blockers.set("podman", null);
      log.state("podman", "Podman is reached", {}, "debug");
      return containers;
    } catch (error) {
      if (signal.aborted) return null;
      if (!isFleetError(error)) throw error;
      this.#away(error);
      return null;
    }
  }

  /** What cannot be looked at is left as it is, and looked at again soon; its statuses stay what they were. */
  #away(error: unknown): void {
    const { blockers, clock, log } = this.#options;
    this.#lookAgainMs = clock.monotonicMs() + WORKLOAD_RETRY_MIN_MS * 2 ** this.#awayLooks++;
    blockers.set("podman", bounded(errorText(error)));
    log.state("podman", "Podman is not reached", { error: errorText(error) }, "warn");
  }

  #remember(place: PlacePlan, applied: Applied): void {
    const { clock, log } = this.#options;
    const { container, deployment } = place.owner;
    if (applied.kind === "done") {
      this.#memory.succeeded(place, clock.monotonicMs());
      const steps = place.steps.map(({ kind }) => kind).join(" ");
      log.state(`place ${place.key}`, "container changed", { deployment, container, steps });
    }
    this.#isUntidy ||= applied.kind !== "waiting";
    if (applied.kind === "unreachable") this.#away(applied.error);
    if (applied.kind !== "failed" && applied.kind !== "refused") return;
    if (applied.kind === "failed") this.#memory.failed(place, applied.failure, clock.monotonicMs());
    else this.#memory.refused(place, applied.failure, clock.monotonicMs());
    log.state(
      `place ${place.key}`,
      applied.kind === "failed"
        ? "container cannot be changed"
        : "container was changed back: the new one does not run",
      { deployment, container, ...applied.failure },
      "warn",
    );
  }

  #show(desired: HeldState, plan: ContainerPlan): void {
    const views = deploymentViews(desired, plan, {
      failureOf: (place) => this.#memory.failureOf(place),
      restartsOf: (place) => this.#memory.restartsOf(place),
      tried: (place) => this.#memory.tried(place) || this.#proving.has(place.key),
      pulling: (place) =>
        place.wanted !== undefined && this.#puller.state(place.key, place.wanted.image)?.kind === "pulling",
    });
    this.#options.board.show(views, desired.whole);
  }
}
