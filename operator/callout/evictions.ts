/**
 * Disconnects revoked devices from NATS, and stores the outcome in the record of each revocation.
 *
 * Every instance of the auth callout does this for every revoked device. Any instance could have let the device in just
 * before it learned of the revocation.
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
 * After a revoked device is disconnected, the interval between checks for new connections grows by this factor. Checks
 * are costly, because each one makes the NATS servers scan all their connections.
 */
const GAP_FACTOR = 4;
const GAP_MAX_MS = 6 * 3_600_000;
const PACING = { concurrency: 8, retry: { minMs: 100, maxMs: 2_000 }, sliceMs: Infinity };

export interface Servers {
  find(deviceId: string): Promise<Connections>;
  kick(connection: ClientConnection): Promise<void>;
}

/**
 * Disconnects each device that `registry` reports as revoked. Call this before starting `registry`, so that no report
 * is missed. Runs until the signal aborts or the NATS connection closes permanently.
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
   * Disconnects a device once, after its id has been reassigned to a new login key.
   *
   * The old key could still be connected. A reassignment revokes the id only until one auth callout instance has acted
   * on the revocation. A lagging instance can miss the revocation and let the old key in.
   *
   * If this call also closes the new key's connection, the device simply logs in again.
   */
  closeOnce(deviceId: string): void {
    this.#handedOver.add(deviceId);
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#fresh, this.#known, this.#handedOver].map((queue) => queue.run(signal)));
  }

  /**
   * Closes a revoked device's connections, except those that logged in with a password. NATS checks passwords itself,
   * so such a device would reconnect at once. Left connected, it at least learns that it is retired.
   */
  async #kick(deviceId: string, found: readonly ClientConnection[]): Promise<void> {
    const admitted = found.filter(({ isFromCallout }) => isFromCallout);
    if (admitted.length === 0) return;
    this.#log.info("disconnecting a revoked device", { deviceId, connections: admitted.length });
    await Promise.all(admitted.map((connection) => this.#servers.kick(connection)));
  }

  /**
   * Looks for a revoked device's connections, and either closes them or records the result.
   *
   * The checks repeat for as long as the device is revoked, because a connection can still appear. A login may have
   * been under way, or another instance of the auth callout may not know of the revocation yet.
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
      // Never overwrite `done` (no server had a connection) with `partial` (some servers did not answer). `done` is
      // still true: the device would have to log in again, and every server asks the auth callout about a new login.
      const isNews = seen !== stored.eviction && !(seen === "partial" && stored.eviction === "done");
      return isNews ? { ...stored, eviction: seen } : stored;
    });
    const lastGapMs = record?.eviction === "done" ? this.#gaps.get(deviceId) ?? 0 : 0;
    const gapMs = Math.min(GAP_MAX_MS, Math.max(LOOK_GAP_MS, GAP_FACTOR * lastGapMs));
    this.#gaps.set(deviceId, gapMs);
    return gapMs;
  }
}
