/**
 * Reconciles the device's containers: list, plan, apply. Level-triggered: a pass runs when the desired state changes,
 * after the loop's own changes, when a backoff ends, and periodically. A failing workload never delays another or stops
 * the agent.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { RestartAnswer, RestartTarget } from "../../contracts/history/restart.ts";
import { WakeUp } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { LOOP_IDLE_MS, WORKLOAD_RETRY_MIN_MS } from "../config.ts";
import type { ExposedBinds } from "../podman/exposed_binds.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import type { Blockers } from "../reporting/heartbeat.ts";
import { AnonymousVolumes } from "./anonymous_volumes.ts";
import { pullKeyOf } from "./apply_change.ts";
import {
  type Applied,
  type ApplyOptions,
  applySteps,
  fetchImages,
  outcomeOf,
  WORKLOAD_SETTLE_MS,
} from "./apply_steps.ts";
import { LABELS } from "./container_labels.ts";
import { ContainerSurvey } from "./container_survey.ts";
import { DeliveredSecrets, type ReadDelivered } from "./delivered_secrets.ts";
import { changesOf, DeploymentChanges, type Trial } from "./deployment_changes.ts";
import { keptImages } from "./deployment_record.ts";
import { awaitsHealth, missingImages } from "./deployment_view.ts";
import type { HeldState } from "./desired_state.ts";
import { type FormerIds, listOwn } from "./former_ids.ts";
import { FullLayers } from "./full_layers.ts";
import { FetchedImages, ImagePuller } from "./images.ts";
import { InterruptedRuns } from "./interrupted_runs.ts";
import { KEPT_WORKLOADS_SCHEMA, type KeptRestarts, type KeptWorkloadsStore } from "./kept_workloads.ts";
import { LateDns } from "./late_dns.ts";
import type { MutationGate } from "./mutation_gate.ts";
import { OutdatedContainers } from "./outdated_containers.ts";
import { awaitsContainer, type ChangePlan } from "./plan_change.ts";
import { type ContainerPlan, isRemoved, planContainers } from "./plan_containers.ts";
import type { SlotPlan } from "./plan_slots.ts";
import { Prefetch } from "./prefetch.ts";
import { PullReports } from "./pull_reports.ts";
import { RequestedRestarts } from "./requested_restarts.ts";
import { Restarts } from "./restarts.ts";
import { SlotHistory, type SlotHistoryOptions } from "./slot_history.ts";
import { hasMissedWindow, missedView } from "./start_deadline.ts";
import { presentIn } from "./start_order.ts";
import type { StatusPublisher } from "./status_publisher.ts";

interface WorkloadLoopOptions {
  readonly deviceId: string;
  readonly bootId: string;
  readonly formerIds?: FormerIds | undefined;
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
  readonly gate: MutationGate;
  readonly held: () => HeldState;
  readonly readDelivered?: ReadDelivered;
  /** Change windows end by the server's clock. Default: the device's. */
  readonly serverNowMs?: () => number;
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
  /** How long new containers must run for a change to succeed. */
  readonly provenMs: number;
  readonly onProgress: () => void;
}

export class WorkloadLoop {
  readonly #options: WorkloadLoopOptions;
  readonly #history: SlotHistory;
  readonly #restarts: Restarts;
  readonly #interrupted: InterruptedRuns;
  readonly #lateDns: LateDns;
  readonly #images: FetchedImages;
  readonly #puller: ImagePuller;
  readonly #pullReports: PullReports;
  readonly #prefetch: Prefetch;
  readonly #secrets: DeliveredSecrets;
  readonly #volumes: AnonymousVolumes;
  readonly #survey: ContainerSurvey;
  readonly #wakeUp: WakeUp;
  readonly #changes: DeploymentChanges;
  readonly #requested: RequestedRestarts;
  readonly #fullLayers: FullLayers;
  readonly #outdated: OutdatedContainers;
  #saved = Promise.resolve(true);
  /** Brought up to date only when the loop ends: a crash loop must not wear the disk. */
  #keptRestarts: KeptRestarts[] = [];
  #defect: { readonly error: unknown } | null = null;
  #dueMs = 0;
  #recheckMs = Number.POSITIVE_INFINITY;
  /** Whether an image or a network may have lost its last container. */
  #mustPrune = true;
  /** Consecutive passes that could not reach Podman. */
  #failedLists = 0;

  constructor(options: WorkloadLoopOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#history = new SlotHistory(options.backoff);
    this.#restarts = new Restarts(options);
    this.#interrupted = new InterruptedRuns(options.bootId);
    this.#lateDns = new LateDns(options, this.#restarts);
    const secrets = this.#secrets = new DeliveredSecrets(options);
    const { clock, engine, unusedImages } = options;
    this.#pullReports = new PullReports(clock, () => this.wake());
    const loginFor = (image: string) => secrets.loginFor(image);
    this.#images = new FetchedImages(engine, unusedImages, clock, loginFor, this.#pullReports, () => this.#save());
    this.#puller = new ImagePuller(this.#images, () => this.wake());
    this.#prefetch = new Prefetch(engine, this.#puller, clock);
    this.#volumes = new AnonymousVolumes(engine, clock);
    this.#survey = new ContainerSurvey(engine, options.deviceId, this.#volumes);
    this.#changes = new DeploymentChanges({
      ...options,
      restarts: this.#restarts,
      save: () => this.#save(),
      onEnd: (ended) => void this.#afterTrial(ended),
    });
    this.#requested = new RequestedRestarts(options, this.#restarts, this.#changes);
    this.#fullLayers = new FullLayers(engine, this.#changes.attempts);
    this.#outdated = new OutdatedContainers(clock, this.#history);
  }

  /** Restarts containers in the next pass. Refuses if that does not begin within the time, or the signal aborts first. */
  restart(target: RestartTarget, withinMs: number, signal: AbortSignal): Promise<RestartAnswer> {
    const answer = this.#requested.ask(target, withinMs, signal);
    this.wake();
    // A container that does not stay up must show in the status too.
    return answer.finally(() => this.wake());
  }

  /** Runs the next pass immediately. */
  wake(): void {
    this.#dueMs = 0;
    this.#wakeUp.wake();
  }

  /** When the signal aborts, mutations in progress finish or roll back, and no new ones start. */
  async run(signal: AbortSignal): Promise<void> {
    const kept = await this.#options.kept.read();
    const { endedJobs = [], images, restarts = [], volumes = [] } = kept;
    this.#keptRestarts = restarts;
    this.#restarts.restore(restarts);
    this.#changes.restore(kept);
    this.#images.restore(images, kept.unfitImages ?? []);
    this.#volumes.restore(volumes);
    this.#survey.restore(endedJobs);
    this.#interrupted.restore(kept);
    // A crash loop shows only in a second listing, and an agent without NATS runs for just three minutes at a time.
    this.#recheckMs = this.#options.clock.monotonicMs() + WORKLOAD_SETTLE_MS;
    // Saved at once, because a shutdown may not wait for a mutation to end.
    const noteStop = () => {
      // The last listing may be older than a deployment's first containers, so the records tell whether there are any.
      if (this.#changes.records.size === 0) return;
      if (this.#interrupted.stopping(this.#options.clock.nowMs())) this.#save().catch(() => {});
    };
    signal.addEventListener("abort", noteStop, { once: true });
    await Promise.all([this.#puller.run(signal), this.#loop(signal)]);
    await Promise.all([...this.#changes.trials.values()].map(({ ended }) => ended));
    this.#keptRestarts = this.#restarts.kept;
    if (restarts.length + this.#keptRestarts.length > 0) await this.#save();
    await this.#saved;
  }

  async #loop(signal: AbortSignal): Promise<void> {
    const { clock, onProgress } = this.#options;
    while (!signal.aborted) {
      onProgress();
      if (this.#defect !== null) throw this.#defect.error;
      if (clock.monotonicMs() < this.#dueMs) {
        // The cap only serves to report progress to the watchdog.
        await this.#wakeUp.pause(Math.min(this.#dueMs - clock.monotonicMs(), LOOP_IDLE_MS), signal);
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

  /** Writes one at a time, since trials save too. @returns whether it is on the disk */
  #save(): Promise<boolean> {
    return this.#saved = this.#saved.then(() => {
      const { endedJobs } = this.#survey;
      const volumes = this.#volumes.kept;
      const { unfitImages } = this.#images;
      return this.#options.kept.write({
        schema: KEPT_WORKLOADS_SCHEMA,
        images: this.#images.images,
        ...this.#changes.kept,
        ...this.#interrupted.kept,
        ...unfitImages.length > 0 && { unfitImages },
        ...volumes.length > 0 && { volumes },
        ...endedJobs.length > 0 && { endedJobs },
        ...this.#keptRestarts.length > 0 && { restarts: this.#keptRestarts },
      });
    });
  }

  #nextPassMs(startedMs: number): number {
    const nowMs = this.#options.clock.monotonicMs();
    const settledMs = this.#recheckMs > nowMs ? this.#recheckMs : Number.POSITIVE_INFINITY;
    return Math.min(
      startedMs + this.#options.resyncMs,
      settledMs,
      this.#history.nextDueMs(nowMs),
      this.#restarts.nextDueMs(),
      this.#changes.nextDueMs(nowMs),
    );
  }

  /** @returns whether something changed, so that another pass is due */
  async #pass(signal: AbortSignal): Promise<boolean> {
    const { clock, held } = this.#options;
    // Copied first: the listing is stale for any trial that ends after this point.
    const trials = new Map(this.#changes.trials);
    const containers = await this.#gather(signal);
    if (containers === null) return false;
    // A repair removes a container before its replacement exists. Meanwhile only the saved file names its volumes, so a
    // repair needs a successful save.
    const mayRepair = await this.#save();
    const desired = held();
    const news = this.#secrets.news(desired);
    for (const history of [this.#history, this.#changes.attempts]) history.renew(news);
    const plan = this.#plan(desired, containers, mayRepair);
    const onTrial = new Set([...trials.values()].flatMap(({ change }) => change.slots.map(({ key }) => key)));
    const slots = plan.slots.filter(({ key, owner, wanted }) =>
      !onTrial.has(key) && (wanted || !trials.has(owner.deploymentId))
    );
    this.#history.observe(slots, clock.monotonicMs());
    this.#restarts.observe(slots, containers);
    if (this.#changes.observe(desired, plan, trials, this.#restarts)) return true;
    const changes = changesOf(plan, trials);
    const incoming = changes.flatMap((change) => change.incoming);
    this.#prefetch.follow(desired);
    this.#puller.keep(new Set([...slots.map(({ key }) => key), ...incoming.map(pullKeyOf), ...this.#prefetch.keys]));
    const arriving = this.#pullReports.takeNews();
    this.#history.pullsProgressed(slots, arriving);
    this.#changes.attempts.pullsProgressed(incoming, arriving);
    const isAllKnown = desired.whole && plan.leftAlone.size === 0;
    this.#images.reserve({
      isAllKnown,
      wanted: new Map([
        ...this.#prefetch.wanted,
        ...[...slots, ...incoming].flatMap(({ owner, wanted }) =>
          wanted ? [[wanted.image, owner.generation] as const] : []
        ),
      ]),
      kept: keptImages([...this.#changes.records.values()]),
    });
    await this.#prefetch.advance();
    if (isAllKnown) this.#volumes.follow(desired.entries);
    if (isAllKnown && trials.size === 0) this.#survey.keep([...slots, ...changes.flatMap((change) => change.slots)]);
    const due = changes.filter(({ deploymentId }) => !trials.has(deploymentId));
    // This comes before the status, so that a lack of space which the agent can fix holds no rollout.
    if (await this.#makeRoom(desired, due, slots)) return true;
    this.#show(desired, plan, trials);
    if (await this.#requested.tend(slots, this.#applyOptions(slots))) return true;
    if (await this.#restarts.tend(slots) || await this.#lateDns.tend(containers, this.#changes.records)) return true;
    if (await this.#fixOutdated(slots.filter(({ owner }) => !trials.has(owner.deploymentId)))) return true;
    const changed = await this.#apply(desired, { ...plan, slots }, due, signal);
    if (changed === null) return held() !== desired;
    if (changed || slots.some((slot) => slot.awaitsOthers || awaitsHealth(slot)) || due.some(awaitsContainer)) {
      this.#recheckMs = clock.monotonicMs() + WORKLOAD_SETTLE_MS;
    }
    if (changed) return true;
    this.#show(desired, plan, new Map([...trials, ...this.#changes.trials]));
    await this.#limitLogs(slots);
    await this.#secrets.prune(desired, this.#changes.records.values(), containers);
    // An image is only known to be unused when both the desired and the actual state are fully known.
    if (isAllKnown && trials.size + this.#changes.trials.size === 0) await this.#prune(containers);
    return false;
  }

  #applyOptions(slots: readonly SlotPlan[]) {
    return { ...this.#options, slots, puller: this.#puller, secrets: this.#secrets, survey: this.#survey };
  }

  /** Recreates the old containers whose own files leave no room for a change. @returns whether it has tried to */
  async #makeRoom(desired: HeldState, changes: readonly ChangePlan[], slots: readonly SlotPlan[]): Promise<boolean> {
    const how = { recreate: true, why: "whose own files leave no room for a change" };
    // Recreating interrupts the service, so it must keep to the change window too.
    for (const change of changes.filter((change) => !this.#isTooLate(desired, change))) {
      const full = await this.#fullLayers.inTheWayOf(change, slots);
      if (full.length === 0) continue;
      const results: boolean[] = [];
      for (const slot of full) {
        results.push(await this.#requested.restartSlot(slot, how, slots, this.#applyOptions(slots)));
      }
      if (results.includes(true)) this.#retryAtOnce(change);
      return true;
    }
    return false;
  }

  #retryAtOnce(change: ChangePlan): void {
    this.#fullLayers.served(change);
    this.#changes.attempts.renew({ hasNewLogin: false, renewed: [change.deploymentId] });
    for (const slot of change.incoming) {
      this.#images.endWait(slot.wanted.image);
      this.#puller.forget(pullKeyOf(slot));
    }
  }

  /** @returns whether there is a container to restart or recreate */
  async #fixOutdated(slots: readonly SlotPlan[]): Promise<boolean> {
    const options = this.#applyOptions(slots);
    const outdated = await this.#outdated.find(slots, options);
    for (const [slot, remedy] of outdated) await this.#requested.restartSlot(slot, remedy, slots, options);
    return outdated.size > 0;
  }

  /**
   * Applies what is due: the upkeep of the workloads in service, and then changes.
   *
   * @returns whether something changed; null if the rest of the plan is stale or cannot be applied
   */
  async #apply(
    desired: HeldState,
    { deployments, slots }: ContainerPlan,
    changes: readonly ChangePlan[],
    signal: AbortSignal,
  ): Promise<boolean | null> {
    const { clock, gate, held } = this.#options;
    const options = this.#applyOptions(slots);
    const isStale = () => !gate.isOpen || signal.aborted || held() !== desired || this.#failedLists > 0;
    /** By the ID of a new deployment. */
    const hasImages = new Map<string, boolean>();
    const touched = new Set<string>();
    let changed = false;
    const waits = (slot: SlotPlan) => this.#restarts.isBackingOff(slot) || this.#changes.awaitsPort(slot);
    for (const slot of slots.filter((slot) => slot.steps.length > 0 && !waits(slot))) {
      if (isStale()) return null;
      const { deploymentId } = slot.owner;
      if (deployments.get(deploymentId)?.isNew && !hasImages.has(deploymentId)) {
        hasImages.set(
          deploymentId,
          await this.#fetchAll(slots.filter(({ owner }) => owner.deploymentId === deploymentId), options),
        );
      }
      if (hasImages.get(deploymentId) === false || this.#history.waits(slot, clock.monotonicMs())) continue;
      const steps = slot.steps.filter(({ kind }) => kind !== "pull" || !hasImages.has(deploymentId));
      const applied = await applySteps({ ...slot, steps }, options);
      this.#note(applied);
      this.#remember(slot, applied);
      if (applied.kind !== "waiting") touched.add(deploymentId);
      changed ||= applied.kind === "done";
    }
    const replan = (containers: readonly EngineContainer[]) =>
      this.#plan(held(), this.#interrupted.marked(containers), false).slots;
    for (const change of changes) {
      // Asked each time, since the change before may have begun a trial.
      if (!this.#changes.isDue(change)) continue;
      if (isStale()) return null;
      // A change needs a fresh listing.
      if (touched.has(change.deploymentId)) {
        changed = true;
        continue;
      }
      const isTooLate = () => this.#isTooLate(desired, change);
      const applied = await this.#changes.apply(change, { ...options, signal, replan, isTooLate });
      if (applied !== null) this.#note(applied);
      changed ||= applied?.kind === "done" || applied?.kind === "rolled-back" || applied?.kind === "failed";
    }
    return isStale() ? null : changed;
  }

  #isTooLate({ entries }: HeldState, change: ChangePlan): boolean {
    const { clock, serverNowMs } = this.#options;
    const [entry, record] = [entries.get(change.deploymentId), this.#changes.records.get(change.deploymentId)];
    return hasMissedWindow(change, entry, record, serverNowMs?.() ?? clock.nowMs());
  }

  #plan(desired: HeldState, containers: readonly EngineContainer[], mayRepair: boolean): ContainerPlan {
    return planContainers(this.#options.deviceId, desired, containers, this.#changes.records, {
      inspectionOf: (id) => {
        const inspection = this.#survey.inspectionOf(id);
        return mayRepair || inspection === undefined ? inspection : { ...inspection, damage: null };
      },
      endedJobOf: (key) => this.#survey.endedJobOf(key),
      lacksImage: (owner) => this.#changes.attempts.lacksImage(owner),
      resistsRemoval: (id) => this.#survey.resistsRemoval(id),
    });
  }

  /** @returns whether a deployment that has no container yet has all its images */
  async #fetchAll(slots: readonly SlotPlan[], options: ApplyOptions): Promise<boolean> {
    if (slots.some((slot) => this.#history.waits(slot, this.#options.clock.monotonicMs()))) return false;
    const applied = await outcomeOf(async () => ({ kind: await fetchImages(slots, options) ? "done" : "waiting" }));
    this.#note(applied);
    const failed = slots.find(({ key }) => applied.kind === "failed" && key === applied.key);
    if (failed !== undefined) this.#remember(failed, applied);
    return applied.kind === "done";
  }

  async #afterTrial(ended: Promise<Applied>): Promise<void> {
    try {
      this.#note(await ended);
    } catch (error) {
      this.#defect = { error };
    }
    this.wake();
  }

  async #limitLogs(slots: readonly SlotPlan[]): Promise<void> {
    const { engine, log } = this.#options;
    // A job that a repair has removed is listed without an ID.
    const ids = presentIn(slots).map(({ container }) => container.id).filter((id) => id !== "");
    await engine.limitLogs(ids).catch((error) => {
      if (!isFleetError(error)) throw error;
      log.state("log-limit", "cannot hold a container's log to its limit", { error: errorText(error) }, "warn");
    });
  }

  async #prune(containers: readonly EngineContainer[]): Promise<void> {
    const { deviceId, engine, formerIds } = this.#options;
    try {
      if (this.#mustPrune) {
        this.#mustPrune = false;
        await this.#images.prune(containers);
        // Unused networks can be removed, because a workload that comes back gets a new network.
        for (const id of [deviceId, ...formerIds?.ids ?? []]) await engine.networking.prune({ [LABELS.device]: id });
      }
      // These come last, so that their failure does not prevent the pruning of images.
      if (this.#puller.isIdle) await this.#images.discardDownloads();
      await this.#volumes.prune();
      await engine.reserveSpace();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#mustPrune = true;
      // Not an outage: treating it as one would retry, log and send a heartbeat every few seconds.
      this.#options.log.state(
        "images",
        "cannot remove an unused image, network or volume",
        { error: errorText(error) },
        "warn",
      );
    }
  }

  async #gather(signal: AbortSignal): Promise<EngineContainer[] | null> {
    const { blockers, log, onProgress } = this.#options;
    try {
      const containers = this.#interrupted.marked(await listOwn(this.#options, signal));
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

  #note(applied: Applied): void {
    this.#mustPrune ||= applied.kind !== "waiting";
    if (applied.kind === "unreachable") this.#unreachable(applied.error);
  }

  #remember(slot: SlotPlan, applied: Applied): void {
    const { clock, held, log } = this.#options;
    const { container, deployment, deploymentId } = slot.owner;
    if (applied.kind === "done") {
      this.#history.succeeded(slot, clock.monotonicMs());
      if (isRemoved(held(), deploymentId)) this.#changes.attempts.retryStarts(clock.monotonicMs());
      const steps = slot.steps.map(({ kind }) => kind).join(" ");
      log.state(`slot ${slot.key}`, "container changed", { deployment, container, steps });
    }
    if (applied.kind === "failed") {
      this.#history.failed(slot, applied.failure, clock.monotonicMs());
      log.state(
        `slot ${slot.key}`,
        "cannot change the container",
        { deployment, container, ...applied.failure },
        "warn",
      );
    }
  }

  #show(desired: HeldState, plan: ContainerPlan, trials: ReadonlyMap<string, Trial>): void {
    const views = this.#changes.views(desired, plan, trials, {
      failureOf: (slot) => this.#history.failureOf(slot),
      restartsOf: (slot) => this.#restarts.recentOf(slot),
      allRestartsOf: (slot) => this.#restarts.totalOf(slot),
      tried: (slot) => this.#history.tried(slot),
      pulling: (slot) =>
        slot.wanted !== undefined && this.#puller.state(slot.key, slot.wanted.image)?.kind === "pulling",
      pullOf: ({ wanted }) => wanted && this.#pullReports.of(wanted.image),
      digestOf: ({ id }) => this.#survey.digestOf(id),
    });
    const withWindows = this.#requested.steadied(views).map((view) => {
      const [entry, change] = [desired.entries.get(view.deploymentId), plan.deployments.get(view.deploymentId)?.change];
      const isMissed = change !== undefined && !trials.has(view.deploymentId) && this.#isTooLate(desired, change);
      const shown = defined({
        ...isMissed ? missedView(view, entry?.startBy) : view,
        download: this.#prefetch.reportOn(entry),
      });
      return defined({ ...shown, limitedBy: this.#images.limitOn(missingImages(shown, entry)) });
    });
    this.#options.statuses.show(withWindows, desired.whole);
  }
}
