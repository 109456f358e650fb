/**
 * Sends heartbeats, which say that the device is alive, how healthy it is, and what delays its work. The same loop
 * publishes the device's description of itself. On a metered link, an idle device announces a longer interval and then
 * sends fewer heartbeats.
 *
 * A heartbeat repeats unchanged fields, because older operator versions check the disk and clock in every heartbeat.
 *
 * @module
 */
import { deviceKey } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { defined } from "../../contracts/core/defined.ts";
import { type DeferredIntent, DEVICE_SCHEMA, type Heartbeat } from "../../contracts/devices/device.ts";
import type { BlockedCause } from "../../contracts/devices/device_blockers.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { HEARTBEAT_JITTER_MS } from "../../contracts/core/limits.ts";
import type { FirstHeartbeat } from "../../contracts/updater/system_upgrade.ts";
import { onAbort, pause, WakeUp } from "../../lib/async.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { type Clock, doubledMs } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { DeviceFacts } from "./device_info.ts";
import type { Metering } from "./metering.ts";
import type { Vitals } from "./vitals.ts";

/** Minimum interval between heartbeats triggered by a change, in ms. */
export const HEARTBEAT_MIN_GAP_MS = 1_000;
/** The heartbeat interval of an idle device on a metered link (15 minutes), as a multiple of the usual interval. */
const METERED_INTERVALS = 30;
/** After startup or a change, a metered device keeps the usual heartbeat rate for this many intervals (15 minutes). */
const SETTLE_INTERVALS = 30;
/**
 * Only one in this many routine heartbeats asks NATS for an acknowledgement, which adds a quarter to its traffic. An
 * agent may therefore need 10 minutes to notice that its heartbeats are refused.
 */
const ACKNOWLEDGED_ONE_IN = 20;
/**
 * How many initial heartbeats ask for an acknowledgement. The NATS client estimates the fleet's size from the
 * acknowledgements, and spreads reconnects over a longer time in a larger fleet.
 */
const ACKNOWLEDGED_FIRST = 10;
/** Maximum delay before the first retry of a heartbeat, in ms. Each failure doubles it, up to the usual interval. */
const RETRY_FIRST_MS = 2_000;

interface HeartbeatOptions {
  readonly deviceId: string;
  readonly facts: DeviceFacts;
  readonly bus: Pick<Bus, "connected" | "sendHeartbeat">;
  /**
   * Opens the heartbeat bucket. It is called only when needed, because the bucket can be missing: NATS keeps it in
   * memory, so after a restart of NATS, fleet-operator must create it again.
   */
  readonly bind: () => Promise<KvBucket>;
  readonly clock: Clock;
  readonly log: Logger;
  /** The usual time between heartbeats, before jitter. */
  readonly intervalMs: number;
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  readonly metering: Pick<Metering, "isOn">;
  /** Whether an upgrade, a task or a deployment is under way. */
  readonly isChanging: () => boolean;
  readonly vitals: () => Promise<Vitals>;
  readonly deferred: () => DeferredIntent | undefined;
  readonly blocked: () => string | undefined;
  readonly blockedBy?: () => readonly BlockedCause[] | undefined;
  /** Publishes the device's description of itself, if that has changed. @throws `E_BUS_*` */
  readonly publishInfo: () => Promise<void>;
  readonly onProgress: () => void;
}

export class HeartbeatLoop {
  readonly #options: HeartbeatOptions;
  readonly #startedMs: number;
  #bucket: KvBucket | null = null;
  #sequence = 0;
  #lastVitals: Vitals | undefined;
  #acknowledged: { readonly beat: FirstHeartbeat; readonly sentMs: number } | null = null;
  #changedAtMs: number;
  /** The end of the long pause that the last heartbeat announced on a metered link. Null if there is no such pause. */
  #quietUntilMs: number | null = null;
  /** If true, the next heartbeat must be sent even on a metered link, and NATS must acknowledge it. */
  #isUrgent = true;
  readonly #wakeUp: WakeUp;

  constructor(options: HeartbeatOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#startedMs = this.#changedAtMs = options.clock.monotonicMs();
  }

  /** Returns the last heartbeat that NATS acknowledged, if it was sent at or after the given time. Otherwise null. */
  acknowledgedSince(monotonicMs: number): FirstHeartbeat | null {
    const last = this.#acknowledged;
    return last === null || last.sentMs < monotonicMs ? null : last.beat;
  }

  /** Sends the next heartbeat early. */
  wake(): void {
    this.#isUrgent = true;
    this.#wakeUp.wake();
  }

  /**
   * Called when the device receives a change. A metered device goes back to the usual heartbeat interval, because
   * whoever sent the change expects prompt reports.
   */
  onChange(): void {
    this.#changedAtMs = this.#options.clock.monotonicMs();
    if (this.#quietUntilMs !== null) this.wake();
  }

  /** Sends heartbeats until the signal aborts. Nothing is queued during an outage: an old heartbeat is worthless. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, intervalMs, random, onProgress } = this.#options;
    const gapMs = Math.min(HEARTBEAT_MIN_GAP_MS, intervalMs);
    let failures = 0;
    while (!signal.aborted) {
      onProgress();
      const isDone = await this.#beatWhile(this.#report(), signal);
      failures = isDone ? 0 : failures + 1;
      // Jitter only lengthens the interval: shorter intervals would add traffic, and all operator versions tolerate a
      // slightly late heartbeat.
      const usualMs = intervalMs + Math.min(HEARTBEAT_JITTER_MS, intervalMs / 10) * random();
      const retryMs = failures === 0
        ? Infinity
        : doubledMs(failures - 1, { minMs: RETRY_FIRST_MS }) * (1 - random() / 2);
      const quietMs = (this.#quietUntilMs ?? Infinity) - clock.monotonicMs();
      await this.#pause(Math.min(usualMs, retryMs, quietMs), gapMs, signal);
    }
  }

  /**
   * Sends extra heartbeats until the promise `report` settles.
   *
   * A regular report waits for replies from NATS. On a slow link, a large download can delay those replies, while
   * uploads still get through. The extra heartbeats need no reply, so they keep the device from being marked `Stale`.
   */
  async #beatWhile<T>(report: Promise<T>, signal: AbortSignal): Promise<T> {
    const { bus, clock, deviceId, intervalMs } = this.#options;
    const reported = new AbortController();
    const end = () => reported.abort("the report has ended");
    using _ = onAbort(signal, end);
    report.then(end, end);
    while (true) {
      await pause(clock, intervalMs, reported.signal);
      if (reported.signal.aborted) return await report;
      if (this.#lastVitals === undefined) continue;
      // The previous heartbeat might have announced a long pause for a metered link. The heartbeat below announces no
      // pause, so the operator expects the next one at the usual time.
      this.#quietUntilMs = null;
      bus.sendHeartbeat?.(deviceKey(deviceId), encode(this.#buildHeartbeat(this.#lastVitals)));
    }
  }

  /**
   * Waits `ms` until the next heartbeat. A wake-up ends the wait early, but not before `gapMs` has passed. The timer
   * for `gapMs` is set only if the wait ends too early, so the usual wait needs just one timer.
   */
  async #pause(ms: number, gapMs: number, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const gapEndMs = clock.monotonicMs() + gapMs;
    await this.#wakeUp.pause(ms, signal);
    if (clock.monotonicMs() >= gapEndMs) return;
    await pause(clock, gapEndMs - clock.monotonicMs(), signal);
    // Clear any wake-up that arrived during the pause above, because a heartbeat is about to be sent anyway.
    await this.#wakeUp.pause(0, signal);
  }

  /**
   * Publishes the device info and sends a heartbeat. An idle metered device skips the heartbeat until it is due.
   *
   * @returns false if the caller should retry soon. True while NATS is disconnected, because reconnecting wakes the
   *   loop anyway
   */
  async #report(): Promise<boolean> {
    const { bus, clock, isChanging, log, publishInfo } = this.#options;
    if (isChanging()) this.#changedAtMs = clock.monotonicMs();
    const isSkipped = !this.#isUrgent && this.#mayBeQuiet() && clock.monotonicMs() < (this.#quietUntilMs ?? 0);
    if (!isSkipped) this.#quietUntilMs = null;
    if (!bus.connected) return true;
    try {
      await publishInfo();
      if (!isSkipped) await this.#send();
      log.state("heartbeat", "sending heartbeats", {}, "debug");
      return true;
    } catch (error) {
      this.#isUrgent = true;
      // Do not warn if NATS is disconnected, because the lost connection is logged elsewhere.
      if (bus.connected) log.state("heartbeat", "cannot send a heartbeat", { error: errorText(error) }, "warn");
      return !bus.connected;
    }
  }

  #mayBeQuiet(): boolean {
    const { clock, intervalMs, metering } = this.#options;
    return metering.isOn && clock.monotonicMs() - this.#changedAtMs >= SETTLE_INTERVALS * intervalMs;
  }

  async #send(): Promise<void> {
    const { bind, bus, clock, deviceId, intervalMs, vitals } = this.#options;
    const wasUrgent = this.#isUrgent;
    this.#isUrgent = false;
    this.#bucket ??= await bind();
    this.#lastVitals = await vitals();
    const beat = this.#buildHeartbeat(
      this.#lastVitals,
      this.#mayBeQuiet() ? METERED_INTERVALS * intervalMs : undefined,
    );
    const { at, bootId, intervalMs: announcedMs, sequence } = beat;
    const [key, bytes] = [deviceKey(deviceId), encode(beat)];
    const isSampled = sequence <= ACKNOWLEDGED_FIRST || sequence % ACKNOWLEDGED_ONE_IN === 0;
    const isRoutine = !wasUrgent && !isSampled && announcedMs === undefined;
    if (isRoutine && bus.sendHeartbeat !== undefined) return bus.sendHeartbeat(key, bytes);
    const sentMs = clock.monotonicMs();
    // On a metered link, a heartbeat can announce a long pause until the next one. Record the pause before the `await`.
    // If a change arrives while NATS is still answering, `onChange` then sees the pause and ends it.
    if (announcedMs !== undefined) this.#quietUntilMs = sentMs + announcedMs;
    await this.#bucket.put(key, bytes);
    this.#acknowledged = { beat: { sequence, bootId, at }, sentMs };
  }

  /**
   * Builds the next heartbeat.
   *
   * @param announcedMs The time until the next heartbeat, if it is longer than usual
   */
  #buildHeartbeat(vitals: Vitals, announcedMs?: number): Heartbeat {
    const { blocked, blockedBy, clock, deferred, deviceId, facts } = this.#options;
    return {
      schema: DEVICE_SCHEMA,
      deviceId,
      agentVersion: facts.version,
      bootId: facts.bootId,
      sequence: ++this.#sequence,
      at: new Date(clock.nowMs()).toISOString(),
      uptimeMs: Math.round(clock.monotonicMs() - this.#startedMs),
      vitals,
      ...defined({ deferred: deferred(), blocked: blocked(), blockedBy: blockedBy?.(), intervalMs: announcedMs }),
    };
  }
}

function encode(beat: Heartbeat): Uint8Array {
  return new TextEncoder().encode(canonicalJson(beat));
}

/**
 * Collects the reasons why the agent is blocked, for its heartbeats and device info. Each cause has one message, which
 * stays until the cause is cleared.
 */
export class Blockers {
  readonly #causes = new Map<BlockedCause, string>();
  readonly #onChange: () => void;

  /**
   * Creates an empty set of blockers.
   *
   * @param onChange Called when the text or the list of causes changes
   */
  constructor(onChange: () => void = () => {}) {
    this.#onChange = onChange;
  }

  /** Sets the one-line message of a cause such as "updater" or "desired-state"; null clears it. */
  set(cause: BlockedCause, text: string | null): void {
    const [before, { size }] = [this.text(), this.#causes];
    if (text === null) this.#causes.delete(cause);
    else this.#causes.set(cause, text);
    if (this.text() !== before || this.#causes.size !== size) this.#onChange();
  }

  /** Lists every cause that blocks the agent, even those that do not fit in `text()`. Undefined if there are none. */
  causes(): BlockedCause[] | undefined {
    return this.#causes.size === 0 ? undefined : [...this.#causes.keys()];
  }

  /** Joins all reasons why the agent is blocked into one line of limited length. Undefined if there are none. */
  text(): string | undefined {
    if (this.#causes.size === 0) return undefined;
    return bounded([...this.#causes].map(([cause, text]) => `${cause}: ${text}`).join("; "));
  }
}
