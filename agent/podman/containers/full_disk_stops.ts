/**
 * Stops containers gracefully on a full disk.
 *
 * Podman's `stop` needs disk space, because it records the container as stopping before it sends the stop signal. The
 * agent can free some reserved space for that record, but not for the whole `stop`. It freezes the containers while
 * that space is free, so that they do not fill it, and a frozen container cannot act on the signal.
 *
 * Podman's `kill` would send the signal without space. But Podman 4.3 does not record such a signal, so it would take
 * the exit for a crash, and restart the container as soon as the disk has room.
 *
 * @module
 */
import { integer, object } from "../../../contracts/core/codec.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { anyString } from "../api/podman_answers.ts";
import { inspectContainer, type PodmanApi, stopRequest } from "../api/podman_api.ts";
import { FREEZE_MAX_MS, type WithRoom } from "../disk/reserve_loans.ts";
import { ignoreRefusal } from "../engine_error.ts";
import { isProcessGone } from "./dead_containers.ts";

const POLL_MS = 100;
/**
 * The maximum number of graceful stops at a time. On one core Podman works on four stops, and queues the rest. A queued
 * stop would keep the containers frozen whose exit it waits for. The fourth place stays free for kills.
 */
const CONCURRENT_STOPS_MAX = 3;

const inspectedStop = object({
  State: object({ Status: anyString, Pid: integer(0) }),
  Config: object({ StopTimeout: integer(0) }),
});

type Api = Pick<PodmanApi, "ask" | "expect">;

export class FullDiskStops {
  readonly #api: Api;
  readonly #clock: Clock;
  readonly #withRoom: WithRoom;
  readonly #underWay = new Set<Promise<unknown>>();

  constructor(api: Api, clock: Clock, withRoom: WithRoom) {
    this.#api = api;
    this.#clock = clock;
    this.#withRoom = withRoom;
  }

  /**
   * Has Podman stop a container, and waits until its process has ended or its stop timeout has passed. Podman may lack
   * the space to record the exit, so the caller must then stop the container again, with room.
   *
   * @throws {FleetError} if Podman refuses to begin the stop
   */
  async stop(id: string): Promise<void> {
    while (this.#underWay.size >= CONCURRENT_STOPS_MAX) await Promise.race(this.#underWay);
    const stop = this.#stopAndWait(id);
    const ended = Promise.allSettled([stop]).then(() => void this.#underWay.delete(ended));
    this.#underWay.add(ended);
    await stop;
  }

  async #stopAndWait(id: string): Promise<void> {
    const found = await inspectContainer(this.#api, id, inspectedStop);
    if (found === null || found.State.Pid === 0) return;
    const { Config: { StopTimeout }, State: { Pid } } = found;
    const { answer } = await this.#withRoom(() => this.#begin(id, StopTimeout));
    const endsMs = this.#clock.monotonicMs() + StopTimeout * 1_000;
    await answer.catch(ignoreRefusal);
    // Podman can refuse before the exit if an interrupted stop had already left the container stopping.
    while (!isProcessGone(Pid) && this.#clock.monotonicMs() < endsMs) await this.#clock.sleep(POLL_MS);
  }

  /** Sends the stop request, and returns its pending answer as soon as Podman has recorded the stop. */
  async #begin(id: string, stopTimeoutS: number): Promise<{ answer: Promise<unknown> }> {
    // Podman's timer runs while the container is frozen. Another step's retry can prolong the freeze, but a stop that
    // allowed for that too could outlast the agent's drain.
    const query = { timeout: String(stopTimeoutS + FREEZE_MAX_MS / 1_000) };
    const answer = this.#api.expect({ ...stopRequest(id), query }, [204, 304, 404]);
    let isAnswered = false;
    Promise.allSettled([answer]).then(() => isAnswered = true);
    while (!isAnswered && await this.#readStatus(id) !== "stopping") await this.#clock.sleep(POLL_MS);
    // A refusal must reach the caller, who would otherwise kill a container that never got its stop signal.
    if (isAnswered && await this.#readStatus(id) === "running") await answer;
    return { answer };
  }

  async #readStatus(id: string): Promise<string | undefined> {
    return (await inspectContainer(this.#api, id, inspectedStop))?.State.Status;
  }
}
