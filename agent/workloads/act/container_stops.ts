/**
 * Stops containers gracefully, each after those that depend on it. Every stop that gives a container time to finish its
 * work goes through here. The module remembers until when each container may take, and which ones were killed.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import {
  CONTAINER_KILL_SHOWN_MS,
  CONTAINER_STOP_SHORT_S,
  DEVICE_CONTAINERS_MAX,
} from "../../../contracts/core/limits.ts";
import { onAbort } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { type ContainerEngine, type EngineContainer, type StopWatch, wasKilledAtTimeout } from "../../podman/port.ts";
import { LABELS } from "../container_labels.ts";
import type { KeptKill, KeptStop, KeptWorkloads } from "../kept_workloads.ts";
import { runOf } from "../plan/deployment_record.ts";
import { slotKey } from "../plan/plan_slots.ts";
import { stopOrder } from "../plan/stop_order.ts";

/** How long an exiting agent still works on stops, in ms. That is enough for a short one. */
const EXIT_WAIT_MS = (CONTAINER_STOP_SHORT_S + 2) * 1_000;
/**
 * The time within which most containers stop, in ms. The loop waits no longer for a stop before it goes on with other
 * work. Nor does an exiting agent, if the container has a long timeout.
 */
const QUICK_STOP_MS = 5_000;

export interface StopTarget {
  readonly container: EngineContainer;
  /** Whether to kill the container at once, so that it cannot exit with 0 and look like a finished job. */
  readonly isKilled?: boolean;
}

export interface Stopped<T> {
  /** The containers that were killed because they had not exited within their stop timeout. */
  readonly killed: readonly T[];
  /** The engine's error for each container that it could not stop. The others were stopped all the same. */
  readonly failures: ReadonlyMap<T, unknown>;
  /** The containers that were left running, because the stop was cancelled or the agent is exiting. */
  readonly skipped: readonly T[];
  /** Whether the agent is exiting, and has left a container stopping. The next agent process takes over. */
  readonly isHandedOver: boolean;
}

/**
 * Stops containers in the reverse of their start order, and waits for them.
 *
 * @param isCancelled Asked before each container. A container that has had its signal is always waited for
 */
export type StopContainers = <T extends StopTarget>(
  targets: readonly T[],
  isCancelled?: () => boolean,
) => Promise<Stopped<T>>;

interface ContainerStopsOptions {
  readonly engine: Pick<ContainerEngine, "stop" | "unpause">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onProgress: () => void;
  /** Saves {@link ContainerStops.kept}. */
  readonly save: () => Promise<boolean>;
  /** Makes the loop run a pass, which saves and reports the stops. */
  readonly wake: () => void;
}

type Kept = Pick<KeptWorkloads, "kills" | "stops">;

export class ContainerStops {
  readonly #options: ContainerStopsOptions;
  #listed: readonly EngineContainer[] = [];
  /** The stops that have begun and were not seen to end, keyed by the container's run. */
  readonly #begun = new Map<string, KeptStop>();
  /** The runs whose stop this process is waiting for. */
  readonly #awaited = new Set<string>();
  /** The kill with which each slot's last stop has ended, if any. */
  readonly #kills = new Map<string, KeptKill>();
  readonly #exiting = new AbortController();

  constructor(options: ContainerStopsOptions) {
    this.#options = options;
  }

  restore({ kills = [], stops = [] }: Kept): void {
    for (const stop of stops) this.#begun.set(stop.run, stop);
    for (const kill of kills) this.#kills.set(kill.slot, kill);
  }

  /** What to save for the next agent process. */
  get kept(): Kept {
    const stops = [...this.#begun.values()].slice(-DEVICE_CONTAINERS_MAX);
    const kills = [...this.#kills.values()].slice(-DEVICE_CONTAINERS_MAX);
    return { ...stops.length > 0 && { stops }, ...kills.length > 0 && { kills } };
  }

  /** Takes in a listing. It tells how the stops have ended that nobody was waiting for. */
  observe(listed: readonly EngineContainer[]): void {
    this.#listed = listed;
    for (const stop of this.#begun.values().filter(({ run }) => !this.#awaited.has(run))) {
      const container = listed.find((one) => runOf(one) === stop.run);
      if (container?.state === "stopping") continue;
      this.#begun.delete(stop.run);
      if (container?.phase !== "exited") continue;
      // Podman dates an exit in whole seconds.
      const earlyMs = stop.endsAtMs - (container.exitedAtS + 1) * 1_000;
      if (wasKilledAtTimeout(container.exitCode, earlyMs)) this.#noteKill(container, stop);
    }
    const nowMs = this.#options.clock.nowMs();
    for (const { atMs, slot } of this.#kills.values()) {
      if (nowMs - atMs > CONTAINER_KILL_SHOWN_MS) this.#kills.delete(slot);
    }
  }

  /** The stops of a deployment's containers that have begun and not ended. */
  stopsOf(deploymentId: string): KeptStop[] {
    return [...this.#begun.values()].filter(({ slot }) => slot.startsWith(slotKey(deploymentId, "")));
  }

  /** The containers of a deployment whose last stop has ended with a kill. */
  killsOf(deploymentId: string): KeptKill[] {
    return [...this.#kills.values()].filter(({ slot }) => slot.startsWith(slotKey(deploymentId, "")));
  }

  /** Tells the stops that the agent is exiting. */
  noteExit(): void {
    this.#exiting.abort();
  }

  /**
   * See {@link StopContainers}.
   *
   * @param onSlow Called if the stops take so long that the loop should go on without them
   */
  async stopInOrder<T extends StopTarget>(
    targets: readonly T[],
    isCancelled = () => false,
    onSlow: () => void,
  ): Promise<Stopped<T>> {
    let isSlow = false;
    using _timer = this.#after(QUICK_STOP_MS, () => {
      isSlow = true;
      onSlow();
    });
    const onNews = () => void (isSlow && this.#options.wake());
    const stopped = { killed: [] as T[], failures: new Map<T, unknown>(), skipped: [] as T[], isHandedOver: false };
    const outOfTime = new AbortController();
    using _ = this.#abortAfterExit(EXIT_WAIT_MS, outOfTime);
    const stopOne = async (one: T) => {
      if (isCancelled() || stopped.isHandedOver || outOfTime.signal.aborted) return void stopped.skipped.push(one);
      try {
        const outcome = await this.#stop(one, outOfTime.signal, onNews);
        if (outcome === "killed") stopped.killed.push(one);
        if (outcome === "handed-over") stopped.isHandedOver = true;
      } catch (error) {
        if (!isFleetError(error)) throw error;
        stopped.failures.set(one, error);
        // The container may still be at work, and need its dependencies.
        if (error.code === "E_ENGINE_UNREACHABLE") isCancelled = () => true;
      }
      this.#options.onProgress();
      onNews();
    };
    const order = stopOrder(targets, this.#listed);
    const stops = new Map<T, Promise<void>>();
    const stopOf = (one: T): Promise<void> => {
      const stop = stops.get(one) ?? Promise.all((order.get(one) ?? []).map(stopOf)).then(() => stopOne(one));
      stops.set(one, stop);
      return stop;
    };
    await Promise.all(targets.map(stopOf));
    return stopped;
  }

  async #stop({ container, isKilled }: StopTarget, outOfTime: AbortSignal, onNews: () => void) {
    const { clock, engine, save } = this.#options;
    const run = runOf(container);
    if (container.state === "paused") await engine.unpause(container.id);
    // The process of a stuck container is gone, so there is nothing to wait for.
    if (isKilled || container.isStuck) return await engine.stop(container.id, true);

    using listeners = new DisposableStack();
    const handOver = new AbortController();
    listeners.use(onAbort(outOfTime, () => handOver.abort()));
    const earlier = this.#begun.get(run);
    const watch: StopWatch = {
      signal: handOver.signal,
      ...earlier && { leftMs: Math.max(0, earlier.endsAtMs - clock.nowMs()) },
      onSignalled: ({ leftMs, timeoutS }) => {
        const endsAtMs = earlier?.endsAtMs ?? Math.max(0, Math.round(clock.nowMs() + leftMs));
        this.#begun.set(run, { run, slot: slotOf(container), endsAtMs, timeoutS });
        onNews();
        if (timeoutS <= CONTAINER_STOP_SHORT_S) return;
        listeners.use(this.#abortAfterExit(QUICK_STOP_MS, handOver));
        // An unexpected error reaches the loop through its own next write.
        save().catch(() => {});
      },
    };
    this.#awaited.add(run);
    listeners.defer(() => this.#awaited.delete(run));
    try {
      const outcome = await engine.stop(container.id, false, watch);
      const stop = this.#begun.get(run);
      this.#begun.delete(run);
      if (stop !== undefined && outcome === "killed") this.#noteKill(container, stop);
      else if (stop !== undefined) this.#kills.delete(stop.slot);
      return outcome;
    } catch (error) {
      if (!handOver.signal.aborted) throw error;
      return "handed-over";
    }
  }

  /** Aborts a controller once the agent has been exiting for `delayMs`, unless the result is disposed before. */
  #abortAfterExit(delayMs: number, controller: AbortController): Disposable {
    const timer = new DisposableStack();
    timer.use(onAbort(this.#exiting.signal, () => timer.use(this.#after(delayMs, () => controller.abort()))));
    return timer;
  }

  /** Calls `action` after a delay, unless the result is disposed before. */
  #after(delayMs: number, action: () => void): Disposable {
    const disposed = new AbortController();
    this.#options.clock.sleep(delayMs, disposed.signal).then(action, () => {});
    return { [Symbol.dispose]: () => disposed.abort() };
  }

  #noteKill({ labels }: EngineContainer, { endsAtMs, slot, timeoutS }: KeptStop): void {
    const deployment = labels[LABELS.deployment];
    this.#kills.set(slot, defined({ slot, atMs: endsAtMs, timeoutS, deployment }));
    this.#options.log.warn("killed a container that did not stop in time", {
      deployment,
      container: labels[LABELS.container],
      stopTimeoutSeconds: timeoutS,
    });
  }
}

export function deploymentIdOf({ labels }: EngineContainer): string {
  return labels[LABELS.deploymentId] ?? "";
}

function slotOf(container: EngineContainer): string {
  return slotKey(deploymentIdOf(container), container.labels[LABELS.container] ?? "");
}

/** Whether every container that could be stopped has stopped. */
export function isComplete({ isHandedOver, skipped }: Stopped<unknown>): boolean {
  return !isHandedOver && skipped.length === 0;
}
