/**
 * The bus over a real NATS connection.
 *
 * @module
 */
import { type BucketName, BUCKETS, deviceKey, generationKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { USER_INFO_SUBJECT } from "../../contracts/subjects.ts";
import type { BusCore } from "./bus_core.ts";
import { busError } from "./bus_error.ts";
import { NatsBucket } from "./kv_bucket.ts";
import type { Bus, BusStatus, KvBucket } from "./port.ts";

/** Buckets of which a device may read the keys below its id, and not the id itself. */
const MANY_KEYS: ReadonlySet<BucketName> = new Set([
  BUCKETS.desiredState,
  BUCKETS.deploymentStatus,
  BUCKETS.systemUpgradeIntent,
  BUCKETS.systemUpgradeStatus,
]);

/** Any key tells whether a bucket is there; this one is never written. */
const ABSENT_KEY = "_bind";

/** A connection that reconnects for ever. What only the operator may do is refused by the server for others. */
export class NatsBus implements Bus {
  readonly core: BusCore;

  constructor(core: BusCore) {
    this.core = core;
  }

  async bucket(name: BucketName): Promise<KvBucket> {
    const bucket = new NatsBucket(this.core, name);
    try {
      await bucket.get(this.#bindKey(name));
    } catch (error) {
      if (!isFleetError(error, "E_BUS_AUTH")) throw error;
      throw busError("E_BUS_NO_BUCKET", `Cannot bind bucket ${name}: the server forbids it`, error);
    }
    return bucket;
  }

  /** A key that the program may read. */
  #bindKey(name: BucketName): string {
    const { deviceId } = this.core.options;
    if (deviceId === undefined) return ABSENT_KEY;
    return MANY_KEYS.has(name) ? generationKey(deviceId) : deviceKey(deviceId);
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    return this.core.onStatus(listener);
  }

  get connected(): boolean {
    return this.core.connected;
  }

  get loginInClear(): boolean {
    return this.core.loginInClear;
  }

  async flush(timeoutMs: number): Promise<void> {
    await this.core.flush(timeoutMs);
  }

  async clockSkewMs(): Promise<number | null> {
    return await measureClockSkewMs(this.core);
  }

  async close(): Promise<void> {
    await this.core.close();
  }
}

/**
 * Local clock minus server clock. The server's clock is read at about the middle of the round trip, so that the error is
 * at most half of it.
 *
 * @param core The connection
 * @returns ms, rounded; null when the server does not answer or may not be asked
 */
export async function measureClockSkewMs(core: BusCore): Promise<number | null> {
  try {
    const sentAtMs = Date.now();
    const startMs = performance.now();
    const answer = await core.apiRequest(USER_INFO_SUBJECT, null, "ask for the server's time");
    // The wall clock may be set meanwhile; the duration must not be.
    const roundTripMs = performance.now() - startMs;
    const server = answer.server as { time?: unknown } | undefined;
    const serverMs = Date.parse(String(server?.time));
    return Number.isNaN(serverMs) ? null : Math.round(sentAtMs + roundTripMs / 2 - serverMs);
  } catch {
    return null;
  }
}
