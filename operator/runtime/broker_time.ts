/**
 * Tracks the clock of the NATS server (the "broker"), and how long this process has been in unbroken contact with it.
 *
 * Three things break contact: an outage, a large jump of the server's clock, and a long time without an answer. Answers
 * stop, for example, while the server or this process is suspended. Suspending this whole machine stops its monotonic
 * clock, so the server's clock seems to jump forward.
 *
 * @module
 */
import { STALE_AFTER_MS } from "../../contracts/core/limits.ts";
import { CLOCK_STEP_MIN_MS } from "../../fleet/liveness/clock_step.ts";
import { pause } from "../../lib/async.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";

/**
 * The longest pause between measurements of the broker's clock, in ms. A jump is thus noticed even in an idle fleet.
 */
export const BROKER_CLOCK_POLL_MS = 5_000;
/**
 * Too long a gap between measurements of the broker's clock counts as an outage. So the clock is polled at least this
 * many times within the longest allowed gap. That is faster than the normal polling only if the timeout for declaring a
 * device offline (`staleAfterMs`) is short.
 */
const POLLS_PER_GAP = 4;
/**
 * Sets the limit for a small clock jump (a "step"). A device counts as offline after a certain time of silence, and a
 * small jump is at most an eighth of that time. Such a jump does not make a healthy device look offline.
 */
const SMALL_STEPS_PER_SILENCE = 8;

/** A jump of the broker's clock. */
export interface ClockStep {
  /** How far the clock jumped. Negative if it was set back. */
  readonly byMs: number;
  /**
   * Whether the jump is small enough to tolerate. A large jump restarts the timeout for declaring devices offline. If
   * small jumps did too, a clock that jumps every minute would keep dead devices online forever.
   */
  readonly isSmall: boolean;
  /**
   * Whether the clock jumped after NATS received a message at `receivedAtMs`. Use it only for messages that were read
   * before the jump was detected.
   */
  cameAfter(receivedAtMs: number): boolean;
}

/** The clock that the operator uses to decide whether a deadline has passed or a device is offline. */
export interface WatchedTime {
  /** The broker's clock, in ms since the epoch. */
  nowMs(): number;
  /** Since when this process has been in unbroken contact with NATS, by the server's clock. Null during an outage. */
  readonly watchedSinceMs: number | null;
  /**
   * Measures the broker's clock again, in case it has jumped unnoticed. Call it before storing a decision that depends
   * on elapsed time, such as that a device is offline.
   *
   * @returns false if the clock has jumped, or contact with the broker was interrupted since `watchedSinceMs`
   */
  confirm(watchedSinceMs: number | null): Promise<boolean>;
  /** Calls the listener whenever the NATS server's clock jumps. By then, `nowMs` returns the new time. */
  onStep(listener: (step: ClockStep) => void): void;
}

interface Measurement {
  /** Broker time minus monotonic time. */
  readonly offsetMs: number;
  /** How far off `offsetMs` may be: half the round trip. */
  readonly errorMs: number;
}

/** Estimates the NATS server's time: its last measured time, plus the time since then on the monotonic clock. */
export class BrokerTime implements WatchedTime {
  readonly #bus: Pick<Bus, "clockSkewMs">;
  readonly #clock: Clock;
  /** The maximum time between measurements of the broker's clock. A longer gap counts as a break in contact. */
  readonly #gapMaxMs: number;
  readonly #smallStepMaxMs: number;
  readonly #listeners: ((step: ClockStep) => void)[] = [];
  #measurement: Measurement | null = null;
  #measuring: Promise<boolean> | undefined;
  /** When the last measurement was made, by the monotonic clock. */
  #measuredMs = 0;
  /** Whether the broker reports its time on this connection. If not, missing measurements do not count as an outage. */
  #reportsTime = false;
  #watchedSinceMs: number | null = null;

  /**
   * Creates a clock that shows local time until it has measured the NATS server's time.
   *
   * @param clock The local clock. It must be the one that `bus` uses
   * @param staleAfterMs How long a device can be silent before it counts as offline. A gap between clock measurements
   * is tolerated up to `staleAfterMs / 2`, which is too short to make a healthy device look offline
   */
  constructor(bus: Pick<Bus, "clockSkewMs">, clock: Clock = systemClock, staleAfterMs: number = STALE_AFTER_MS) {
    this.#bus = bus;
    this.#clock = clock;
    this.#gapMaxMs = staleAfterMs / 2;
    this.#smallStepMaxMs = staleAfterMs / SMALL_STEPS_PER_SILENCE;
  }

  get watchedSinceMs(): number | null {
    // If the last measurement is too old, say that contact has only just begun. This cannot wait for the next
    // measurement. When a suspended process resumes, its timers fire before it measures the clock or reads the waiting
    // heartbeats, so every device would look silent.
    return this.#watchedSinceMs !== null && this.#isInGap() ? this.nowMs() : this.#watchedSinceMs;
  }

  nowMs(): number {
    // Use the local clock until the NATS server's clock has been measured. No timeout is evaluated before then.
    if (this.#measurement === null) return this.#clock.nowMs();
    return Math.round(this.#measurement.offsetMs + this.#clock.monotonicMs());
  }

  async confirm(watchedSinceMs: number | null): Promise<boolean> {
    if (this.#reportsTime) await this.measure();
    return this.watchedSinceMs === watchedSinceMs;
  }

  onStep(listener: (step: ClockStep) => void): void {
    this.#listeners.push(listener);
  }

  /** Measures the NATS server's clock periodically until the signal aborts. Skips measuring during an outage. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#watchedSinceMs !== null) await this.measure();
      await pause(this.#clock, Math.min(BROKER_CLOCK_POLL_MS, this.#gapMaxMs / POLLS_PER_GAP), signal);
    }
  }

  /**
   * Measures the broker's clock, or joins a measurement in progress.
   *
   * @returns whether the broker answered
   */
  measure(): Promise<boolean> {
    return this.#measuring ??= this.#measure().finally(() => this.#measuring = undefined);
  }

  begin(): void {
    this.#watchedSinceMs = this.nowMs();
  }

  interrupt(): void {
    this.#watchedSinceMs = null;
    this.#reportsTime = false;
  }

  /**
   * Stops treating missing clock measurements as an outage. Call it when NATS answers requests but does not report its
   * time. Otherwise the outage would never end, which would hide dead devices and stop every rollout.
   */
  endGap(): void {
    if (!this.#isInGap()) return;
    this.#reportsTime = false;
    if (this.#watchedSinceMs !== null) this.begin();
  }

  #isInGap(): boolean {
    return this.#reportsTime && this.#clock.monotonicMs() - this.#measuredMs > this.#gapMaxMs;
  }

  async #measure(): Promise<boolean> {
    // Read the local clock before the request, because that clock could jump while we wait. `clockSkewMs` also measures
    // against the local time at the start of its request, so the two readings match.
    const [askedAtMs, askedMs] = [this.#clock.nowMs(), this.#clock.monotonicMs()];
    const skewMs = await this.#bus.clockSkewMs();
    if (skewMs === null) return false;
    const answeredMs = this.#clock.monotonicMs();
    const measured = { offsetMs: askedAtMs - skewMs - askedMs, errorMs: (answeredMs - askedMs) / 2 };
    const step = this.#stepTo(measured, answeredMs);
    const isBroken = step?.isSmall === false || this.#isInGap();
    this.#measurement = step === undefined ? refineMeasurement(this.#measurement, measured) : measured;
    this.#measuredMs = answeredMs;
    this.#reportsTime = true;
    if (this.#watchedSinceMs !== null) {
      this.#watchedSinceMs = isBroken ? this.nowMs() : this.#watchedSinceMs + (step?.byMs ?? 0);
    }
    if (step !== undefined) { for (const listener of this.#listeners) listener(step); }
    return true;
  }

  #stepTo({ errorMs, offsetMs }: Measurement, answeredMs: number): ClockStep | undefined {
    const known = this.#measurement;
    if (known === null) return undefined;
    const byMs = Math.round(offsetMs - known.offsetMs);
    if (Math.abs(byMs) <= CLOCK_STEP_MIN_MS + errorMs + known.errorMs) return undefined;
    // The clock jumped between the last measurement and this one. So a message that NATS has received since the jump
    // has a timestamp between `newFromMs` and `newUntilMs`. Any other timestamp is from before the jump.
    const newFromMs = Math.min(offsetMs + this.#measuredMs, known.offsetMs + answeredMs);
    const newUntilMs = offsetMs + answeredMs + errorMs + 1;
    const isSmall = Math.abs(byMs) <= this.#smallStepMaxMs;
    return { byMs, isSmall, cameAfter: (receivedAtMs) => receivedAtMs <= newFromMs || receivedAtMs > newUntilMs };
  }
}

/**
 * Updates the estimated clock offset with a new measurement. A measurement that is at least as precise replaces the
 * estimate. A less precise one moves it only as far as needed: 100 ± 30 ms moves an estimate of 50 ms to 70 ms.
 */
function refineMeasurement(known: Measurement | null, measured: Measurement): Measurement {
  if (known === null || measured.errorMs <= known.errorMs) return measured;
  const { errorMs, offsetMs } = measured;
  return { ...known, offsetMs: Math.min(Math.max(known.offsetMs, offsetMs - errorMs), offsetMs + errorMs) };
}
