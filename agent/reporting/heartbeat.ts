/**
 * Heartbeats report that the device is alive, its vitals, and what blocks or defers its work. The same loop keeps the
 * device info up to date.
 *
 * @module
 */
import { deviceKey } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/canonical_json.ts";
import { defined } from "../../contracts/defined.ts";
import { type DeferredIntent, DEVICE_SCHEMA, type Heartbeat } from "../../contracts/device.ts";
import type { BlockedCause } from "../../contracts/device_blockers.ts";
import { errorText } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { HEARTBEAT_JITTER_MS } from "../../contracts/limits.ts";
import type { FirstHeartbeat } from "../../contracts/system_upgrade.ts";
import { pause, WakeUp } from "../../lib/async.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { DeviceFacts } from "./device_info.ts";
import type { Vitals } from "./vitals.ts";

/** Minimum interval between heartbeats triggered by a change, in ms. */
export const HEARTBEAT_MIN_GAP_MS = 1_000;

interface HeartbeatOptions {
  readonly deviceId: string;
  readonly facts: DeviceFacts;
  readonly bus: Pick<Bus, "connected">;
  /** Bound lazily: a broker restart loses this in-memory bucket until an operator recreates it. */
  readonly bind: () => Promise<KvBucket>;
  readonly clock: Clock;
  readonly log: Logger;
  /** Time between heartbeats, before jitter. */
  readonly intervalMs: number;
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  readonly vitals: () => Promise<Vitals>;
  readonly deferred: () => DeferredIntent | undefined;
  readonly blocked: () => string | undefined;
  /** Publishes the device info if it changed. @throws `E_BUS_*` */
  readonly publishInfo: () => Promise<void>;
  readonly onProgress: () => void;
}

export class HeartbeatLoop {
  readonly #options: HeartbeatOptions;
  readonly #startedMs: number;
  #bucket: KvBucket | null = null;
  #sequence = 0;
  #acknowledged: { readonly beat: FirstHeartbeat; readonly sentMs: number } | null = null;
  readonly #wakeUp: WakeUp;

  constructor(options: HeartbeatOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    this.#startedMs = options.clock.monotonicMs();
  }

  /** The last heartbeat that the broker acknowledged, unless it was sent before the given time. */
  acknowledgedSince(monotonicMs: number): FirstHeartbeat | null {
    const last = this.#acknowledged;
    return last === null || last.sentMs < monotonicMs ? null : last.beat;
  }

  /** Sends the next heartbeat early. */
  wake(): void {
    this.#wakeUp.wake();
  }

  /** Nothing is queued during an outage: an old heartbeat is worthless. */
  async run(signal: AbortSignal): Promise<void> {
    const { bus, clock, intervalMs, log, publishInfo, random, onProgress } = this.#options;
    const gapMs = Math.min(HEARTBEAT_MIN_GAP_MS, intervalMs);
    while (!signal.aborted) {
      onProgress();
      if (bus.connected) {
        try {
          await publishInfo();
          await this.#send();
          log.state("heartbeat", "sending heartbeats", {}, "debug");
        } catch (error) {
          // An outage that cuts a heartbeat short is reported as an outage.
          if (bus.connected) log.state("heartbeat", "cannot send a heartbeat", { error: errorText(error) }, "warn");
        }
      }
      await pause(clock, gapMs, signal);
      const jitterMs = Math.min(HEARTBEAT_JITTER_MS, intervalMs / 10) * (2 * random() - 1);
      await this.#wakeUp.pause(intervalMs + jitterMs - gapMs, signal);
    }
  }

  async #send(): Promise<void> {
    const { bind, blocked, clock, deferred, deviceId, facts, vitals } = this.#options;
    this.#bucket ??= await bind();
    const beat: Heartbeat = {
      schema: DEVICE_SCHEMA,
      deviceId,
      agentVersion: facts.version,
      bootId: facts.bootId,
      sequence: ++this.#sequence,
      at: new Date(clock.nowMs()).toISOString(),
      uptimeMs: Math.round(clock.monotonicMs() - this.#startedMs),
      vitals: await vitals(),
      ...defined({ deferred: deferred(), blocked: blocked() }),
    };
    const sentMs = clock.monotonicMs();
    await this.#bucket.put(deviceKey(deviceId), new TextEncoder().encode(canonicalJson(beat)));
    const { sequence, bootId, at } = beat;
    this.#acknowledged = { beat: { sequence, bootId, at }, sentMs };
  }
}

/** What is blocking the agent, as shown in heartbeats and device info: one message per cause until it clears. */
export class Blockers {
  readonly #causes = new Map<BlockedCause, string>();
  readonly #onChange: () => void;

  /** @param onChange Called when the text changes */
  constructor(onChange: () => void = () => {}) {
    this.#onChange = onChange;
  }

  /** Sets the one-line message of a cause such as "updater" or "desired-state"; null clears it. */
  set(cause: BlockedCause, text: string | null): void {
    const before = this.text();
    if (text === null) this.#causes.delete(cause);
    else this.#causes.set(cause, text);
    if (this.text() !== before) this.#onChange();
  }

  /** All causes in one bounded line, or undefined when there is none. */
  text(): string | undefined {
    if (this.#causes.size === 0) return undefined;
    return bounded([...this.#causes].map(([cause, text]) => `${cause}: ${text}`).join("; "));
  }
}
