/**
 * Distinguishes a late answer from a lost one. A connection delivers in order, so on a slow link a small answer waits
 * behind a large one. Repeating the request then only makes the queue longer. So before the client gives up, it sends a
 * ping, which waits in the same queue. An answer counts as lost only if the reply to the ping arrives before it.
 *
 * @module
 */
import { pause } from "../../async.ts";
import type { Clock } from "../../deadline.ts";

/**
 * The extra time that a link gets once it seems silent, as a share of the allowed silence. When a suspended process
 * resumes, its timers fire before it has read what arrived meanwhile.
 */
const GRACE_SHARE = 1 / 20;

export interface PingedLink {
  /** When the server last showed a sign of life, by the monotonic clock. */
  heardAtMs(): number;
  /** Sends a ping. Resolves at the server's reply, or when the connection ends. */
  ping(): Promise<void>;
}

/** How long a caller waits on a link that delivers nothing at all. */
export interface SilenceLimit {
  /** When the caller began to wait, by the monotonic clock. Silence before that does not count. */
  readonly sinceMs: number;
  readonly silenceMs: number;
}

export class Backlog {
  readonly #link: PingedLink;
  readonly #clock: Clock;

  constructor(link: PingedLink, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
  }

  /**
   * Waits until everything that the server has sent so far has arrived, however long that takes while bytes keep arriving.
   *
   * @param signal Ends the wait
   * @returns false if the link has been silent for too long
   */
  async untilArrived({ silenceMs, sinceMs }: SilenceLimit, signal?: AbortSignal): Promise<boolean> {
    const replied = new AbortController();
    void this.#link.ping().then(() => replied.abort("the server has replied"));
    const ended = signal === undefined ? replied.signal : AbortSignal.any([signal, replied.signal]);
    const leftMs = () => Math.max(sinceMs, this.#link.heardAtMs()) + silenceMs - this.#clock.monotonicMs();
    do {
      await pause(this.#clock, leftMs(), ended);
      await pause(this.#clock, silenceMs * GRACE_SHARE, ended);
    } while (!ended.aborted && leftMs() > 0);
    return replied.signal.aborted;
  }

  /**
   * Waits until the answer to a request can no longer be on its way. It sends two pings. The reply to the first shows
   * that the server has read the request, which may itself have been queued. The reply to the second arrives after any
   * answer that the server gives in time.
   *
   * @param answerMs The time between the two pings, in which the server must answer
   * @param signal Abort it when the answer arrives
   */
  async untilLost(answerMs: number, limit: SilenceLimit, signal: AbortSignal): Promise<void> {
    if (!await this.untilArrived(limit, signal)) return;
    await pause(this.#clock, answerMs, signal);
    if (!signal.aborted) await this.untilArrived(limit, signal);
  }
}
