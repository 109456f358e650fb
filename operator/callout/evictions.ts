/**
 * Disconnects revoked devices, and records in each revocation how that went. Every callout does this for every
 * revocation, because it may itself have admitted the device before it learned of the revocation.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { DEVICES_ACCOUNT } from "../../fleet/logins/callout_settings.ts";
import { type Eviction, type RevocationRecord, REVOCATIONS } from "../../fleet/logins/records.ts";
import type { NatsSettings } from "../../lib/bus/nats_settings.ts";
import {
  type ClientConnection,
  type Connections,
  findConnections,
  kick,
} from "../../lib/bus/admin/server_connections.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { WorkQueue } from "../runtime/work_queue.ts";
import { connectCallout } from "./connection.ts";
import type { Registry } from "./registry.ts";

/** Pause between checks until the device is disconnected, in ms. */
const LOOK_GAP_MS = 1_000;
/**
 * Once the device is disconnected, the pauses grow by this factor, because each check makes the servers go through all
 * their connections.
 */
const GAP_FACTOR = 4;
const GAP_MAX_MS = 6 * 3_600_000;
const PACING = { concurrency: 8, retry: { minMs: 100, maxMs: 2_000 }, sliceMs: Infinity };

export interface Servers {
  find(deviceId: string): Promise<Connections>;
  kick(connection: ClientConnection): Promise<void>;
}

/**
 * Disconnects devices as the registry learns of their revocations, so it must be called before the registry runs. Ends
 * when the signal aborts, or the connection is closed for good.
 */
export async function evict(registry: Registry, system: NatsSettings, log: Logger, signal: AbortSignal): Promise<void> {
  const connecting = connectCallout(system, log, signal, "peers");
  const evictions = new Evictions(
    registry,
    {
      find: async (deviceId) => findConnections((await connecting).core, DEVICES_ACCOUNT, deviceId),
      kick: async (connection) => kick((await connecting).core, connection),
    },
    systemClock,
    log,
  );
  registry.onRevocation = (deviceId, record) => evictions.add(deviceId, record);
  registry.onHandover = (deviceId) => evictions.closeOnce(deviceId);
  const bus = await connecting.catch((error) => signal.aborted ? null : Promise.reject(error));
  if (bus === null) return;
  const closed = new AbortController();
  bus.onStatus(({ kind }) => kind === "closed" && closed.abort());
  await evictions.run(AbortSignal.any([signal, closed.signal]));
  await bus.close();
}

export class Evictions {
  readonly #registry: Pick<Registry, "bucket" | "isRevoked">;
  readonly #servers: Servers;
  readonly #log: Logger;
  /**
   * The queue of newly revoked devices, which an administrator may be waiting to see disconnected. It is separate so
   * that they do not wait behind the thousands of old revocations that are checked at startup.
   */
  readonly #fresh: WorkQueue;
  readonly #known: WorkQueue;
  readonly #handedOver: WorkQueue;
  /** The current interval between checks for each revoked device's connections, in ms. */
  readonly #gaps = new Map<string, number>();

  constructor(registry: Pick<Registry, "bucket" | "isRevoked">, servers: Servers, clock: Clock, log: Logger) {
    this.#registry = registry;
    this.#servers = servers;
    this.#log = log;
    const onError = (_id: string, error: unknown) =>
      log.state("evictions", "cannot disconnect a revoked device", { error: errorText(error) }, "warn");
    const options = { ...PACING, clock, onError };
    this.#known = new WorkQueue({ ...options, handle: (id) => this.#checkConnections(id) });
    this.#handedOver = new WorkQueue({
      ...options,
      handle: async (id) => {
        await this.#kick(id, (await servers.find(id)).found);
        return null;
      },
    });
    this.#fresh = new WorkQueue({
      ...options,
      handle: async (id) => {
        this.#known.addAfter(id, await this.#checkConnections(id) ?? 0);
        return null;
      },
    });
  }

  add(deviceId: string, record: RevocationRecord | undefined): void {
    this.#gaps.delete(deviceId);
    (record?.eviction === undefined ? this.#fresh : this.#known).add(deviceId);
  }

  /**
   * Closes the connections of a device id once, after the id was handed over to another key.
   *
   * A handover revokes the id only until one callout has acted. A lagging callout never sees that revocation, and may
   * have admitted the old key meanwhile. The new key may lose its connection too, and then logs in again.
   */
  closeOnce(deviceId: string): void {
    this.#handedOver.add(deviceId);
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#fresh, this.#known, this.#handedOver].map((queue) => queue.run(signal)));
  }

  /**
   * Closes those of a device's connections that a callout admitted. A device with a password is not kicked, because it
   * would reconnect at once. If it stays connected, it at least learns that it is retired.
   */
  async #kick(deviceId: string, found: readonly ClientConnection[]): Promise<void> {
    const admitted = found.filter(({ isFromCallout }) => isFromCallout);
    if (admitted.length === 0) return;
    this.#log.info("disconnecting a revoked device", { deviceId, connections: admitted.length });
    await Promise.all(admitted.map((connection) => this.#servers.kick(connection)));
  }

  /**
   * Checks a revoked device for connections, and either closes them or records the result. The checks go on for as long
   * as the device is revoked, because a login may have been under way, or another callout may not know of the
   * revocation yet.
   *
   * @returns the pause before the next check in ms, or null if the device is no longer revoked
   */
  async #checkConnections(deviceId: string): Promise<number | null> {
    if (!this.#registry.isRevoked(deviceId)) {
      this.#gaps.delete(deviceId);
      return null;
    }
    const { found, isComplete } = await this.#servers.find(deviceId);
    if (found.some(({ isFromCallout }) => isFromCallout)) {
      this.#gaps.delete(deviceId);
      await this.#kick(deviceId, found);
      return PACING.retry.minMs;
    }
    const seen: Eviction = found.length > 0 ? "password" : isComplete ? "done" : "partial";
    const record = await REVOCATIONS.change(this.#registry.bucket, deviceId, (stored) => {
      // `partial` (some servers did not answer) never replaces `done`. Those servers had no connection from the device
      // when `done` was stored, and cannot accept a new one without asking a callout.
      const isNews = seen !== stored.eviction && !(seen === "partial" && stored.eviction === "done");
      return isNews ? { ...stored, eviction: seen } : stored;
    });
    const lastGapMs = record?.eviction === "done" ? this.#gaps.get(deviceId) ?? 0 : 0;
    const gapMs = Math.min(GAP_MAX_MS, Math.max(LOOK_GAP_MS, GAP_FACTOR * lastGapMs));
    this.#gaps.set(deviceId, gapMs);
    return gapMs;
  }
}
