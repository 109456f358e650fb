/**
 * Asks real servers about their replicas, frozen buckets and certificates.
 *
 * @module
 */
import type { BucketName } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import { BusConnectError } from "../bus_error.ts";
import { dialServer } from "../connection/attempt.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import type { Replica, ServerFacts, WriteState } from "../port.ts";
import { closeQuietly } from "../transport/dial.ts";
import { certificateExpiryMs } from "./server_certificate.ts";
import { readStreamFacts } from "./stream_archive.ts";
import { readWriteState } from "./write_state.ts";

/**
 * How long a replica must be silent to count as offline, in ns. A leader hears from its replicas every second, and
 * considers its quorum lost after this much silence too.
 */
const SILENT_AFTER_NS = 10e9;
/**
 * The time within which a cluster marks a crashed server offline, in ns: four minutes plus a margin. If a replica is
 * silent for longer and is not marked, its server is running and still answers devices.
 */
const MARKED_WITHIN_NS = 300e9;

/** How the runtime reports a certificate that it rejects, as opposed to a handshake that breaks off. */
const REJECTED_REGEXP = /invalid peer certificate: (.+)/;

/** The server's answer to `STREAM.INFO`. The server omits fields that are false or 0. */
export interface StreamInfo {
  /** The time of the answer. */
  readonly ts?: string;
  readonly cluster?: {
    readonly leader?: string;
    /** When the leader was elected. Older servers omit this field. */
    readonly leader_since?: string;
    readonly replicas?: readonly {
      name: string;
      current?: boolean;
      offline?: boolean;
      active?: number;
      lag?: number;
    }[];
  };
}

export function replicasIn({ cluster = {}, ts }: StreamInfo): Replica[] {
  const { leader, leader_since: since, replicas = [] } = cluster;
  // Only a leader knows how far the other replicas lag.
  if (!leader) return [];
  const ledForNs = ts && since ? (Date.parse(ts) - Date.parse(since)) * 1e6 : 0;
  return replicas.map(({ active = 0, current = false, lag = 0, name, offline = false }) => {
    // A new leader has never heard from a previous leader that was cut off, and reports no `active` time for it. That
    // replica has been silent since the election.
    const silentNs = active === 0 && !current ? ledForNs : active;
    return {
      name,
      lag,
      isCurrent: current,
      isOffline: offline || (silentNs > SILENT_AFTER_NS && silentNs < MARKED_WITHIN_NS),
    };
  });
}

export class NatsServerFacts implements ServerFacts {
  readonly #core: BusCore;
  readonly #unavailable: ReadonlySet<BucketName>;
  /**
   * The buckets whose write state this login may not ask for. The server logs each request that it denies, so the
   * question waits for the next connection, which may have other permissions.
   */
  readonly #denied = new Set<BucketName>();

  /** @param unavailable Buckets that must not be queried, because the server would refuse each request and log it */
  constructor(core: BusCore, unavailable: ReadonlySet<BucketName>) {
    this.#core = core;
    this.#unavailable = unavailable;
    core.onStatus(({ kind }) => kind === "disconnected" && this.#denied.clear());
  }

  get expectsCallout(): boolean {
    return this.#core.gotNonce;
  }

  async replicas(bucket: BucketName): Promise<Replica[]> {
    if (!this.#core.clustered || this.#unavailable.has(bucket)) return [];
    const subject = `${API_PREFIX}.STREAM.INFO.${streamName(bucket)}`;
    return replicasIn(
      await this.#core.apiCall(subject, null, `look up the replicas of bucket ${bucket}`) as StreamInfo,
    );
  }

  async isReplicatedInMemory(bucket: BucketName): Promise<boolean> {
    if (!this.#core.clustered) return false;
    const found = await readStreamFacts(this.#core, streamName(bucket));
    return found?.config.storage === "memory" && Number(found.config.num_replicas) > 1;
  }

  async writeState(bucket: BucketName): Promise<WriteState> {
    if (this.#unavailable.has(bucket) || this.#denied.has(bucket)) return { kind: "unknown" };
    try {
      return await readWriteState(this.#core, bucket);
    } catch (error) {
      if (!isFleetError(error, "E_BUS_AUTH")) throw error;
      this.#denied.add(bucket);
      return { kind: "unknown" };
    }
  }

  async certificates(signal: AbortSignal): Promise<Map<string, number>> {
    const { isWebSocket, options: { bounds, servers }, serverInfo: info } = this.#core;
    const found = new Map<string, number>();
    if (!this.#usesTls) return found;
    // Also check the servers that a cluster announces, because devices fail over to those too.
    const announced = (isWebSocket ? [] : info?.connect_urls ?? []).map((address) => `tls://${address}`);
    await Promise.all([...new Set([...servers, ...announced])].map(async (server) => {
      const until = AbortSignal.any([signal, AbortSignal.timeout(bounds.requestTimeoutMs)]);
      const atMs = await certificateExpiryMs(server, until).catch(() => undefined);
      if (atMs !== undefined) found.set(server, atMs);
    }));
    return found;
  }

  async rejectedCertificates(signal: AbortSignal): Promise<Map<string, string>> {
    const { authorities, bounds, caFile, servers, tlsRequired } = this.#core.options;
    const rejected = new Map<string, string>();
    if (!this.#usesTls) return rejected;
    await Promise.all(servers.map(async (url) => {
      const until = AbortSignal.any([signal, AbortSignal.timeout(bounds.connectTimeoutMs)]);
      const context = { authorities, caFile, tlsRequired, signal: until, onStep: () => {} };
      try {
        const { conn } = await dialServer({ url }, context);
        closeQuietly(conn);
      } catch (error) {
        if (!(error instanceof BusConnectError)) return;
        const problem = REJECTED_REGEXP.exec(error.message)?.[1];
        if (problem !== undefined) rejected.set(url, problem);
      }
    }));
    return rejected;
  }

  get #usesTls(): boolean {
    const { isWebSocket, serverInfo } = this.#core;
    return Boolean(isWebSocket || serverInfo?.tls_required || serverInfo?.tls_available);
  }
}
