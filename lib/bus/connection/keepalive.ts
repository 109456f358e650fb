/**
 * Finds a dead connection. Any byte from the server counts as a sign of life, so a link stays up while a large message is
 * arriving, and a device sends no ping while its heartbeats are answered. The answer is their acknowledgement, or else
 * the reply to the ping that `NatsBus.sendHeartbeat` puts in the same packet.
 *
 * @module
 */
import { pause, WakeUp } from "../../async.ts";
import type { Clock } from "../../deadline.ts";
import type { BusBounds } from "../nats_settings.ts";

/** Silence before a ping, in ping intervals: 35 s, just above the time between two heartbeats. */
const QUIET_INTERVALS = 1.75;
/**
 * Silence before a ping on a metered link, in ping intervals: 150 s, just above the time between the server's own
 * pings.
 */
const METERED_QUIET_INTERVALS = 7.5;
/**
 * How long a request on a metered link may go unanswered before the client pings, in ping intervals. That makes 5 s, as
 * on any other link.
 */
const ASKED_INTERVALS = 0.25;
/**
 * When to conclude that a proxy closes idle connections: `closings` connections in a row have ended after equally long
 * silences, give or take `toleranceMs`.
 */
const IDLE_TIMEOUT_PROOF = { closings: 3, toleranceMs: 1_000 };
/** The fraction of a proxy's idle timeout after which a device pings. */
const IDLE_TIMEOUT_SHARE = 0.8;

interface KeptLink {
  isConnected(): boolean;
  isMetered(): boolean;
  /** When the server last sent anything, by the monotonic clock. */
  heardAtMs(): number;
  ping(): void;
  /** Ends the connection, which then reconnects. */
  drop(): void;
}

type PingBounds = Pick<BusBounds, "maxPingsOut" | "pingIntervalMs">;

export class Keepalive {
  readonly #link: KeptLink;
  readonly #bounds: PingBounds;
  readonly #clock: Clock;
  readonly #wakeUp: WakeUp;
  /** How long each of the last connections had been silent when it ended. */
  #silencesMs: number[] = [];
  #idleTimeoutMs = Infinity;
  /** On a metered link, when the client sent its first request since it last heard from the server. */
  #askedAtMs = -Infinity;

  constructor(link: KeptLink, bounds: PingBounds, clock: Clock) {
    this.#link = link;
    this.#bounds = bounds;
    this.#clock = clock;
    this.#wakeUp = new WakeUp(clock);
  }

  /** The longest time that any link, metered or not, may be silent before it is dropped. */
  get longestSilenceMs(): number {
    return METERED_QUIET_INTERVALS * this.#bounds.pingIntervalMs + this.#answerMs();
  }

  /**
   * Pings a quiet link, and drops it after 60 s of silence, or 175 s if it is idle and metered. Runs until the signal
   * aborts.
   */
  async run(signal: AbortSignal): Promise<void> {
    const [link, clock] = [this.#link, this.#clock];
    while (!signal.aborted) {
      const heardAtMs = link.heardAtMs();
      const leftMs = link.isConnected() ? this.#pingAtMs(heardAtMs) - clock.monotonicMs() : this.#quietMs();
      if (leftMs > 0) {
        await this.#wakeUp.pause(leftMs, signal);
        continue;
      }
      link.ping();
      await pause(clock, Math.min(this.#answerMs(), this.#quietMs()), signal);
      if (!signal.aborted && link.isConnected() && link.heardAtMs() === heardAtMs) link.drop();
    }
  }

  /**
   * Records that a request was sent, so that a metered link is pinged soon if no answer comes. A metered link may
   * normally be silent for so long that the device would count as `Stale` before it noticed a dead link.
   */
  expectAnswer(): void {
    if (!this.#link.isMetered() || this.#askedAtMs > this.#link.heardAtMs()) return;
    this.#askedAtMs = this.#clock.monotonicMs();
    this.#wakeUp.wake();
  }

  /**
   * Detects a proxy that closes idle connections, so that the device can ping in time. A reconnect costs as much as 80
   * pings.
   */
  onDisconnected(): void {
    const { closings, toleranceMs } = IDLE_TIMEOUT_PROOF;
    this.#silencesMs = [...this.#silencesMs, this.#clock.monotonicMs() - this.#link.heardAtMs()].slice(-closings);
    const [shortestMs, longestMs] = [Math.min(...this.#silencesMs), Math.max(...this.#silencesMs)];
    const isRegular = this.#silencesMs.length === closings && longestMs - shortestMs <= toleranceMs;
    if (isRegular && shortestMs > this.#bounds.pingIntervalMs && longestMs < this.#quietMs()) {
      this.#idleTimeoutMs = shortestMs;
      this.#wakeUp.wake();
    }
  }

  #pingAtMs(heardAtMs: number): number {
    const askedAtMs = this.#askedAtMs > heardAtMs ? this.#askedAtMs : Infinity;
    return Math.min(heardAtMs + this.#quietMs(), askedAtMs + ASKED_INTERVALS * this.#bounds.pingIntervalMs);
  }

  #answerMs(): number {
    return (this.#bounds.maxPingsOut + 1 - QUIET_INTERVALS) * this.#bounds.pingIntervalMs;
  }

  #quietMs(): number {
    const intervals = this.#link.isMetered() ? METERED_QUIET_INTERVALS : QUIET_INTERVALS;
    return Math.min(intervals * this.#bounds.pingIntervalMs, this.#idleTimeoutMs * IDLE_TIMEOUT_SHARE);
  }
}
