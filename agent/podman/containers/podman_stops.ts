/**
 * Stops one container: sends its stop signal once, waits for its exit, and kills it when its time is up.
 *
 * Podman's `stop` does all that, but cannot be relied on alone. A second request sends a second signal, which ends many
 * servers at once. And Podman forgets its timer if its service restarts, so that the container stays `stopping` for ever.
 *
 * On a full disk, `stop` needs reserved space, because Podman records the state `stopping` before it sends the signal.
 * The agent freezes the containers while that space is free, and a frozen container cannot act on the signal. So the
 * space is lent only until the state is recorded. Podman's `kill` could send the signal without space, but Podman 4.3
 * would then take the exit for a crash, and restart the container as soon as the disk has room.
 *
 * @module
 */
import { integer, object, optional } from "../../../contracts/core/codec.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { CONTAINER_STOP_DEFAULT_S, CONTAINER_STOP_MAX_S } from "../../../contracts/core/limits.ts";
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { anyString, inspectedRuns, keepsRunning } from "../api/podman_answers.ts";
import { containerPath, inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import { PODMAN_REQUEST_TIMEOUT_MS, type PodmanRequest } from "../api/podman_http.ts";
import { FREEZE_MAX_MS, type WithRoom } from "../disk/reserve_loans.ts";
import { engineError, isOtherRefusal } from "../engine_error.ts";
import { type StopOutcome, type StopWatch, wasKilledAtTimeout } from "../port.ts";
import { isProcessGone } from "./dead_containers.ts";
import { StopPlaces } from "./stop_places.ts";

/** The interval between looks at a stop that has yet to begin, or at a process that is to end, in ms. */
const POLL_MS = 100;
/** The interval between inspections of a stopping container whose exit no open request will report, in ms. */
const INSPECT_MS = 1_000;
/** How long after the deadline the agent leaves the kill to Podman, in ms. */
const KILL_GRACE_MS = 1_000;
/**
 * How many times to try killing a container that Podman keeps restarting. A try fails only if the container starts and
 * exits between two requests.
 */
const KILL_TRIES_MAX = 10;
/** The time limit of a stop request, in ms. The request may first wait in Podman's queue. */
const STOP_REQUEST_MS = CONTAINER_STOP_MAX_S * 1_000 + PODMAN_REQUEST_TIMEOUT_MS;
const KILL_REQUEST_MS = 2 * PODMAN_REQUEST_TIMEOUT_MS;

const inspectedStop = object({
  State: object({ Status: anyString, Pid: optional(integer(0)) }),
  Config: optional(object({ StopTimeout: optional(integer(0)) })),
});

interface PodmanStopsOptions {
  readonly api: Pick<PodmanApi, "ask" | "expect">;
  readonly clock: Clock;
  readonly processors: number;
  readonly withRoom: WithRoom;
  /** Whether `withRoom` would now freeze the containers. */
  readonly wouldLend: () => Promise<boolean>;
}

/** A container as a stop finds it. */
interface Found {
  readonly id: string;
  readonly state: string;
  /** The ID of its main process, if that is alive and the agent can see it. */
  readonly pid: number | undefined;
  readonly timeoutS: number;
}

/** How Podman has answered a stop request. */
type Answer = { readonly status: number } | { readonly error: unknown };

/** A stop whose signal has been sent. */
interface Begun {
  /** When the container's time is up, on the monotonic clock. */
  readonly endsMs: number;
  /** Absent if somebody else has made the request. */
  readonly answer?: Promise<Answer>;
  /** Whether an inspection has shown the state `stopping`. Podman never restarts a container that exits from it. */
  readonly wasStopping: boolean;
}

export class PodmanStops {
  readonly #options: PodmanStopsOptions;
  readonly #places: StopPlaces;

  constructor(options: PodmanStopsOptions) {
    this.#options = options;
    this.#places = new StopPlaces(options.processors);
  }

  /** See `ContainerEngine.stop`. */
  async stop(id: string, watch: StopWatch): Promise<StopOutcome> {
    const { api, clock, wouldLend } = this.#options;
    const found = await this.#find(id);
    const isAdopted = found.state === "stopping";
    using _ = await this.#places.take(id, found.timeoutS, isAdopted, watch.signal);
    using request = new DisposableStack();
    const ended = request.adopt(new AbortController(), (controller) => controller.abort());
    const signal = watch.signal === undefined ? ended.signal : AbortSignal.any([watch.signal, ended.signal]);
    const isDiskFull = await wouldLend();
    const askedMs = clock.monotonicMs();
    const { answer, endsMs, wasStopping }: Begun = isAdopted
      ? { endsMs: askedMs + Math.min(watch.leftMs ?? Infinity, found.timeoutS * 1_000), wasStopping: true }
      : await this.#begin(found, isDiskFull, signal);
    const wasAlive = isAdopted || found.state === "running";
    if (wasAlive) watch.onSignalled?.({ leftMs: endsMs - clock.monotonicMs(), timeoutS: found.timeoutS });

    const overdue = pause(clock, endsMs + KILL_GRACE_MS - clock.monotonicMs(), signal).then(() => undefined);
    const answered = answer && await Promise.race([answer, overdue]);
    const status = answered !== undefined && "status" in answered ? answered.status : undefined;
    const hasEnded = status !== undefined || await this.#awaitExit(found, endsMs + KILL_GRACE_MS, signal);
    // A busy device can show the state `stopping` seconds after Podman's timer has begun, so `endsMs` may be too late.
    const earlyMs = Math.min(endsMs, askedMs + found.timeoutS * 1_000) - clock.monotonicMs();
    // Unlike `stop`, `kill` does not wait in Podman's queue. Podman refuses it if the container has just exited.
    if (!hasEnded) {
      await api.ask({ what: `kill ${id.slice(0, 12)}`, method: "POST", path: `${containerPath(id)}/kill` });
    }
    let runs = await inspectContainer(api, id, inspectedRuns);
    // On a full disk, Podman may have lacked the space to record the exit, or to clean up after it.
    if (isDiskFull || runs?.State.Status === "stopping" || !isDown(runs, status, wasStopping)) {
      await this.kill(id, wasStopping && !isDiskFull);
      runs = await inspectContainer(api, id, inspectedRuns);
    }
    return wasAlive && (!hasEnded || wasKilledAtTimeout(runs?.State.ExitCode, earlyMs)) ? "killed" : "stopped";
  }

  async #find(id: string): Promise<Found> {
    const inspected = await inspectContainer(this.#options.api, id, inspectedStop);
    const { Pid = 0, Status = "" } = inspected?.State ?? {};
    const pid = Pid > 0 && !isProcessGone(Pid) ? Pid : undefined;
    return { id, state: Status, pid, timeoutS: inspected?.Config?.StopTimeout ?? CONTAINER_STOP_DEFAULT_S };
  }

  /**
   * Sends the stop request, and returns as soon as Podman has sent the signal or has answered.
   *
   * @throws {FleetError} if Podman refuses, so that nobody kills a container that never got its stop signal
   */
  #begin({ id, timeoutS }: Found, isDiskFull: boolean, signal: AbortSignal): Promise<Begun> {
    const { api, clock, withRoom } = this.#options;
    // Podman's timer runs while the container is frozen.
    const allowedS = timeoutS + (isDiskFull ? FREEZE_MAX_MS / 1_000 : 0);
    const request = { ...stopRequest(id, STOP_REQUEST_MS), ...isDiskFull && { query: { timeout: String(allowedS) } } };
    const send = async (): Promise<Begun> => {
      signal.throwIfAborted();
      const answer = api.expect(request, [204, 304, 404], signal).catch((error: unknown) => ({ error }));
      while (true) {
        const unsignalledMs = clock.monotonicMs();
        const answered = await Promise.race([answer, pause(clock, POLL_MS, signal).then(() => undefined)]);
        signal.throwIfAborted();
        const isOver = answered !== undefined && "status" in answered;
        const state = isOver ? undefined : (await this.#find(id)).state;
        if (state === "stopping") return { answer, endsMs: clock.monotonicMs() + allowedS * 1_000, wasStopping: true };
        if (answered === undefined) continue;
        // Podman also answers with an error if it has stopped the container and then fails to clean up. Ubuntu's
        // AppArmor profiles cause that, because they keep Podman from ending its network helper.
        // On a full disk, Podman cannot even inspect a container whose exit it has no space to record.
        const hasExited = isExited(state) || isDiskFull && state === "";
        if ("error" in answered && !hasExited) throw answered.error;
        return { answer, endsMs: unsignalledMs + allowedS * 1_000, wasStopping: false };
      }
    };
    return isDiskFull ? withRoom(send) : send();
  }

  /**
   * Waits for an exit that no open request will report. The wait goes on while Podman is unreachable.
   *
   * @returns false if the container is still alive at `untilMs`
   */
  async #awaitExit({ id, pid }: Found, untilMs: number, signal: AbortSignal): Promise<boolean> {
    const { clock } = this.#options;
    let inspectMs = 0;
    while (pid === undefined || !isProcessGone(pid)) {
      signal.throwIfAborted();
      if (clock.monotonicMs() >= inspectMs) {
        const found = await this.#find(id).catch((error) => {
          if (!isFleetError(error)) throw error;
        });
        // An inspection that fails proves nothing about a process that is known to be alive.
        if (found !== undefined && found.state !== "stopping" && (found.state !== "" || pid === undefined)) break;
        inspectMs = clock.monotonicMs() + INSPECT_MS;
      }
      if (clock.monotonicMs() >= untilMs) return false;
      await pause(clock, POLL_MS, signal);
    }
    return true;
  }

  /**
   * Kills a container, and makes sure that its restart policy does not bring it back. That can replace the code of an
   * earlier exit with 137.
   *
   * @param wasStopping See {@link Begun.wasStopping}
   */
  kill(id: string, wasStopping = false): Promise<void> {
    return this.#options.withRoom(async () => {
      const { api } = this.#options;
      const request = { ...stopRequest(id, KILL_REQUEST_MS), query: { timeout: "0" } };
      const { what } = request;
      for (let tries = 0; tries < KILL_TRIES_MAX; tries++) {
        const { status } = await api.expect(request, [204, 304, 404]).catch(async (error) => {
          if (!isOtherRefusal(error) || !isExited((await this.#find(id)).state)) throw error;
          return { status: 304 };
        });
        if (status === 404 || isDown(await inspectContainer(api, id, inspectedRuns), status, wasStopping)) return;
        // `init` prepares the container's next run without starting it, and Podman obeys a stop request for a prepared
        // container.
        await api.ask({ what, method: "POST", path: `${containerPath(id)}/init` });
      }
      throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: Podman keeps restarting it`);
    });
  }

  /** @throws {FleetError} if the container is still stopping. Podman 4.3 would remove it, and leave its process alive */
  async requireStopped(id: string): Promise<void> {
    const { pid, state } = await this.#find(id);
    if (state !== "stopping" || pid === undefined && !this.#places.has(id)) return;
    throw engineError("E_ENGINE_REFUSED", `Cannot remove ${id.slice(0, 12)}: it is still stopping`);
  }
}

/** The request to stop a container. Podman answers once the container has exited. */
function stopRequest(id: string, timeoutMs: number): PodmanRequest {
  return { what: `stop ${id.slice(0, 12)}`, method: "POST", path: `${containerPath(id)}/stop`, timeoutMs };
}

function isExited(state: string | undefined): boolean {
  return state === "exited" || state === "stopped";
}

/**
 * Whether a container stays down after a stop request that had this status. Podman 4.3 can lose the request in two ways.
 * It ignores the request while the container awaits its automatic restart, as a crashing container mostly does. And it
 * forgets an accepted request if the container exits by itself at that moment and is restarted.
 */
function isDown(
  runs: ReturnType<typeof inspectedRuns> | null,
  status: number | undefined,
  wasStopping: boolean,
): boolean {
  if (runs === null || wasStopping && isExited(runs.State.Status)) return true;
  return !keepsRunning(runs) || status === 204 && !runs.RestartCount;
}
