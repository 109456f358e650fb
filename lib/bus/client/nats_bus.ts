/**
 * The bus over a real NATS connection.
 *
 * @module
 */
import { type BucketName, BUCKETS, deviceKey, generationKey, SERVER_MOVE_KEY } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { keySubject, USER_INFO_SUBJECT } from "../../../contracts/subjects.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { busError } from "../bus_error.ts";
import { NatsBucket } from "../buckets/kv_bucket.ts";
import type { Endpoints } from "../nats_settings.ts";
import type { Bus, BusStatus, Channel, ChannelListener, ChannelRoutes, KvBucket, Service } from "../port.ts";
import { ReadOnlyError } from "../read_only.ts";
import { openChannel } from "../messaging/channel.ts";
import { serveRequests } from "../messaging/serve_requests.ts";

/**
 * The buckets in which a device has several keys, named `<id>.…`. The device may read those, but not the plain key
 * `<id>`.
 */
const MANY_KEYS: ReadonlySet<BucketName> = new Set([
  BUCKETS.desiredState,
  BUCKETS.deploymentStatus,
  BUCKETS.systemUpgradeIntent,
  BUCKETS.systemUpgradeStatus,
  BUCKETS.deviceSecrets,
]);

/** A key that is never written. Reading it shows whether a bucket exists. */
const ABSENT_KEY = "_bind";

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
      const cause = error instanceof ReadOnlyError ? new ReadOnlyError(`use bucket ${name}`, error.user) : error;
      throw busError("E_BUS_NO_BUCKET", `Cannot bind bucket ${name}: the server denied permission`, cause);
    }
    return bucket;
  }

  /** The key to read in order to check that a bucket exists. It must be a key that this login may read. */
  #bindKey(name: BucketName): string {
    const { deviceId } = this.core.options;
    if (deviceId === undefined) return ABSENT_KEY;
    if (name === BUCKETS.settings) return SERVER_MOVE_KEY;
    return MANY_KEYS.has(name) ? generationKey(deviceId) : deviceKey(deviceId);
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    return this.core.onStatus(listener);
  }

  get connected(): boolean {
    return this.core.connected;
  }

  get isBacklogged(): boolean {
    return this.core.isBacklogged;
  }

  get isClustered(): boolean {
    return this.core.clustered;
  }

  get loginInClear(): boolean {
    return this.core.loginInClear;
  }

  setEndpoints(endpoints: Endpoints): void {
    this.core.setEndpoints(endpoints);
  }

  setMetered(isMetered: boolean): void {
    this.core.options = { ...this.core.options, isMetered };
  }

  sendHeartbeat(key: string, value: Uint8Array): void {
    const { clustered, connected, connection, pace } = this.core;
    if (!connected) return;
    // In a cluster, ask for an acknowledgement. A server that is cut off from the others would drop the heartbeat but
    // still answer a ping. The error is ignored here, because the connection reacts to the failure by itself.
    if (clustered) return void new NatsBucket(this.core, BUCKETS.deviceHeartbeat).put(key, value).catch(() => {});
    connection.publish(keySubject(BUCKETS.deviceHeartbeat, key), value);
    pace.onUnacknowledged();
    // Nothing answers this heartbeat, so a ping goes in the same packet. That costs far less than a separate ping from
    // the keepalive. Leaving out every second ping saves nothing, because the server's TCP then acknowledges the packet
    // separately.
    this.core.ping();
  }

  async flush(timeoutMs: number): Promise<void> {
    await this.core.flush(timeoutMs);
  }

  async clockSkewMs(): Promise<number | null> {
    return await measureClockSkewMs(this.core);
  }

  serve(service: Service, signal: AbortSignal): Promise<void> {
    return serveRequests(this.core, service, signal);
  }

  openChannel(routes: ChannelRoutes, listener: ChannelListener): Channel {
    return openChannel(this.core, routes, listener);
  }

  async close(): Promise<void> {
    await this.core.close();
  }
}

/** The time by the server's clock, or by the local clock if the server does not tell its time. */
export async function readBrokerTimeMs(core: BusCore): Promise<number> {
  const skewMs = await measureClockSkewMs(core) ?? 0;
  return Date.now() - skewMs;
}

/**
 * Measures the local clock minus the server's, or returns null on failure. It assumes that the server read its clock
 * halfway through the round trip, so the error is at most half a round trip.
 */
async function measureClockSkewMs(core: BusCore): Promise<number | null> {
  try {
    const sentAtMs = Date.now();
    const startMs = performance.now();
    const answer = await core.apiCall(USER_INFO_SUBJECT, null, "ask for the server's time");
    // Measure the round trip with the monotonic clock, because the wall clock may jump meanwhile.
    const roundTripMs = performance.now() - startMs;
    const server = answer.server as { time?: unknown } | undefined;
    const serverMs = Date.parse(String(server?.time));
    return Number.isNaN(serverMs) ? null : Math.round(sentAtMs + roundTripMs / 2 - serverMs);
  } catch {
    return null;
  }
}
