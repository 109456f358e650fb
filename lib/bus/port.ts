/**
 * The port to NATS. The real adapter and the fake pass the same conformance suite.
 *
 * Failures are {@link FleetError}s: `E_BUS_UNREACHABLE` and `E_BUS_TIMEOUT` (transient, `environment`),
 * `E_BUS_UNKNOWN_OUTCOME` for a write that may or may not have been applied (reread before acting on it), `E_BUS_AUTH`,
 * `E_BUS_FULL`, `E_BUS_TOO_LARGE`, `E_BUS_KEY`, `E_BUS_NO_BUCKET`, `E_BUS_SNAPSHOT_INCOMPLETE`, `E_BUS_REJECTED` (any
 * other refusal by the server) and `E_BUS_CLOSED`. While disconnected, a write fails at once with `E_BUS_UNREACHABLE`
 * and is not applied. Nor is one that fails with `E_BUS_NO_LEADER`, while a cluster holds an election or has no quorum.
 *
 * @module
 */
import type { BucketName, BucketSpec } from "../../contracts/buckets.ts";
import type { Route } from "../../contracts/subjects.ts";
import type { Endpoints } from "./nats_settings.ts";

/** One value of a bucket, or the marker of a deleted one. */
export interface BusEntry {
  readonly key: string;
  /** Empty for a deletion. */
  readonly value: Uint8Array;
  /** The number of this write. It increases across the whole bucket, not per key. */
  readonly revision: number;
  /** When the broker received it, by the broker's clock, in ms since the epoch. */
  readonly receivedAtMs: number;
  readonly deleted: boolean;
}

/** The result of a compare-and-set write. A conflict is an expected outcome, not an error. */
export type WriteResult = { readonly ok: true; readonly revision: number } | { readonly ok: false };

export type WatchEvent =
  /**
   * The watch restarts after a loss: every newest value follows, then `current`. A key that has not arrived by then is
   * gone. Revisions may be lower than before, because the bucket may have been recreated.
   */
  | { readonly kind: "restarted" }
  /**
   * A value or a deletion. A quickly replaced value may be skipped, but the newest always arrives. After a loss an
   * entry may repeat, but an older one never follows a newer one.
   */
  | { readonly kind: "entry"; readonly entry: BusEntry }
  /** Everything that existed when the watch started or restarted has been yielded. */
  | { readonly kind: "current" };

/** A NATS key-value bucket. The bucket must already exist, because opening it never creates it. */
export interface KvBucket {
  readonly name: BucketName;
  /**
   * The newest value, or null when there is none or it is deleted. In a cluster the bucket's leader answers. A device,
   * or a login that may not ask the leader, gets the answer of any replica, which may lag.
   */
  get(key: string): Promise<BusEntry | null>;
  /**
   * The last write or deletion, from the same server as {@link get}; null if there is none. A device may ask only
   * about its own keys.
   *
   * @param filter Makes the server search its keys, which takes milliseconds. Default the whole bucket
   */
  last?(filter?: string): Promise<BusEntry | null>;
  /** Writes unconditionally, for documents with a single writer. @returns the revision */
  put(key: string, value: Uint8Array): Promise<number>;
  /** Writes if there is no value or it is deleted. */
  create(key: string, value: Uint8Array): Promise<WriteResult>;
  /** Writes if the newest revision of the key is `revision`. */
  update(key: string, value: Uint8Array, revision: number): Promise<WriteResult>;
  /** Marks a key deleted if its newest revision is `revision` (any, when left out). Never a purge. */
  delete(key: string, revision?: number): Promise<WriteResult>;
  /**
   * Reads every newest value under a key filter (`device-1.>`, `*`, `>`), without deletions. The result is complete or
   * an error. `snapshotMap` collects it in a map.
   *
   * @param onEntry Called for each entry, so a large snapshot is never in memory twice; must not throw. A key that is
   *   written or deleted after it was delivered is delivered again.
   * @param from Reads only the changes from this revision on, deletions included. If the bucket ends before it, the
   *   snapshot is incomplete.
   * @returns the number of values delivered and the highest revision seen (0 for none)
   * @throws {FleetError} `E_BUS_SNAPSHOT_INCOMPLETE` (transient) if it was interrupted; `E_BUS_CONSUMER_LIMIT`
   *   (transient) while the bucket has as many readers as the server allows; otherwise like `get` if it never started
   */
  snapshot(
    filter: string,
    onEntry: (entry: BusEntry) => void,
    from?: number,
  ): Promise<{ entries: number; lastRevision: number }>;
  /**
   * Yields the newest values, `current`, then changes, until the signal aborts. Survives reconnects and server
   * restarts. A device's watch keeps the order of changes per key only, and also restarts when it may have missed one.
   * A change may be left out if a later one of its key has replaced it.
   *
   * @param onLoss Called when the connection or the bucket is gone, so what was yielded may be stale. `restarted`
   *   follows once both are back.
   */
  watch(filter: string, signal: AbortSignal, onLoss?: () => void): AsyncIterable<WatchEvent>;
  /**
   * Returns a view of the bucket for a caller that downloads only the values that it lacks. The view's snapshots and
   * watches report each write, but may leave its value empty. A wrapper of a bucket need not offer this method.
   *
   * @param readAnnounced A device's watch verifies each announced write by reading the key. It reads through this
   * function, so that the caller can keep the value.
   */
  withoutValues?(readAnnounced?: ReadAnnounced): KvBucket;
  /**
   * Returns a view whose snapshots skip what the broker received before a time, in ms since the epoch. It only saves a
   * download, so a bucket need not offer this method.
   */
  since?(atMs: number): Pick<KvBucket, "snapshot">;
}

/**
 * Reads a key after a write to it was announced. Returns that write, or else the key's newest value or deletion; null
 * if there is none.
 */
export type ReadAnnounced = (
  key: string,
  announced: Pick<BusEntry, "revision" | "receivedAtMs">,
) => Promise<BusEntry | null>;

/** The state of the connection, as shown in logs, the service's status line and the device's vitals. */
export type BusStatus =
  | { readonly kind: "connected"; readonly server: string }
  | { readonly kind: "disconnected" }
  | { readonly kind: "reconnecting" }
  | { readonly kind: "auth-error"; readonly message: string }
  | { readonly kind: "error"; readonly message: string }
  /** The bus has stopped reconnecting, which only a defect causes and never an outage. The program must start over. */
  | { readonly kind: "closed" };

export interface IncomingRequest {
  readonly data: Uint8Array;
  /** The reply subject; empty if there is none. */
  readonly reply: string;
  /** The value of a header. Empty if there is no such header. */
  header(name: string): string;
  /** Sends the answer. It does nothing while disconnected. */
  respond(data: Uint8Array): void;
}

export interface Service {
  readonly subject: string;
  /** Each request goes to one member of this queue group. */
  readonly queue?: string;
  /** Called for each request. It must not throw. */
  readonly onRequest: (request: IncomingRequest) => void;
  readonly onSubscribed?: () => void;
}

export interface ChannelRoutes {
  /** A message that differs from this route in either subject is dropped. */
  readonly incoming: Route;
  readonly outgoing: Route;
}

export interface ChannelListener {
  onMessage(data: Uint8Array): void;
  onReconnected(): void;
}

/** Carries messages to one peer, in order. It loses them while either end is disconnected. */
export interface Channel extends Disposable {
  send(data: Uint8Array): void;
}

/** A connection that reconnects forever. */
export interface Bus {
  /** Binds a bucket. @throws `E_BUS_NO_BUCKET` when it does not exist or may not be read */
  bucket(name: BucketName): Promise<KvBucket>;
  /** Subscribes to status changes. @returns a function that unsubscribes */
  onStatus(listener: (status: BusStatus) => void): () => void;
  readonly connected: boolean;
  /** Whether an answer is overdue, but may still be queued behind others. Absent if no real server is behind the bus. */
  readonly isBacklogged?: boolean;
  /** Whether the server is one of a cluster. Absent if no real server is behind the bus. */
  readonly isClustered?: boolean;
  /** Whether the current connection sent a password or token over the network unencrypted. */
  readonly loginInClear: boolean;
  /**
   * Replaces the servers and CAs for later reconnects, and forgets the announced servers. The open connection stays,
   * and TLS stays required if it was.
   */
  setEndpoints?(endpoints: Endpoints): void;
  /**
   * Sets whether the link is metered. On a metered link a device pings later, and its watches reread less often.
   * Changes arrive as fast as ever.
   */
  setMetered?(isMetered: boolean): void;
  /**
   * Writes a heartbeat, and does not tell whether it was stored. To a single server it goes with a ping instead of a request
   * for an acknowledgement, because that costs less. Absent if no real server is behind the bus.
   */
  sendHeartbeat?(key: string, value: Uint8Array): void;
  /** Waits until everything written has reached the server. */
  flush(timeoutMs: number): Promise<void>;
  /** The local clock minus the server's, measured by a round trip; null if the server cannot be asked. */
  clockSkewMs(): Promise<number | null>;
  /** Passes on requests until the signal aborts, as `serveRequests` does. Absent if no real server is behind the bus. */
  serve?(service: Service, signal: AbortSignal): Promise<void>;
  /** Opens a channel that lasts across reconnects. Absent if no real server is behind the bus. */
  openChannel?(routes: ChannelRoutes, listener: ChannelListener): Channel;
  /** Ends subscriptions and closes; idempotent, bounded by the request timeout. */
  close(): Promise<void>;
}

/** The part of a bus that a reader of buckets needs. */
export type Buckets = Pick<Bus, "bucket">;

export interface BucketUsage {
  readonly usedBytes: number;
  readonly maxBytes: number;
}

/**
 * The number of entries in a bucket, and the range of revisions that its values and delete markers span. In an empty
 * bucket, `firstRevision` is at least `lastRevision`.
 */
export interface BucketExtent {
  readonly entries: number;
  readonly firstRevision: number;
  readonly lastRevision: number;
}

/**
 * Identifies a value or a delete marker. The time distinguishes it from an entry with the same revision in a recreated
 * bucket.
 */
export type EntryVersion = Pick<BusEntry, "key" | "revision"> & { readonly receivedAtMs?: number };

/** Measures, frees and adds space in buckets. */
export interface BucketSpace {
  usage(bucket: BucketName): Promise<BucketUsage>;
  extent(bucket: BucketName): Promise<BucketExtent>;
  /** The keys of all values and markers. Unlike a snapshot, it takes no longer if the bucket spans many revisions. */
  keys(bucket: BucketName): Promise<string[]>;
  /** Removes every value and marker, which no watch reports. Revisions go on counting. */
  clear(bucket: BucketName): Promise<void>;
  /**
   * Removes one value or marker, even from a full bucket. It leaves no marker, so no watch reports it.
   *
   * @returns false, having removed nothing, if the entry was replaced or is gone, or if its key has a wildcard
   */
  purge(bucket: BucketName, entry: EntryVersion): Promise<boolean>;
  /**
   * Raises a bucket's size, unless it is as large already. `ensureBuckets` restores the usual size once the content
   * fits again.
   *
   * @throws `E_BUS_FULL` if the server has no room for it
   */
  enlarge(bucket: BucketName, maxBytes: number): Promise<void>;
}

/**
 * The state of the restore hold, which pauses operators: `restoring` until the restore has finished, then `restored`
 * until someone resumes the operators. It is `resuming` while `fleetctl nats resume` clears up after a snapshot.
 */
export type RestoreHold = "none" | "restoring" | "restored" | "resuming";

/** A server's copy of a bucket, as the bucket's leader sees it. */
export interface Replica {
  /** The server's name. */
  readonly name: string;
  readonly isOffline: boolean;
  readonly isCurrent: boolean;
  /** How many entries of the leader's log the replica lacks. */
  readonly lag: number;
}

/**
 * Whether the servers still store writes in a bucket. After one failed write, nats-server 2.14 and newer freeze their
 * copy of the bucket until their restart.
 */
export type WriteState =
  /** The bucket stores writes, unless it is full. A frozen follower shows only in `ServerFacts.replicas`. */
  | { readonly kind: "working" }
  /** The bucket's only copy is frozen. `cause` is the error of the write that failed. */
  | { readonly kind: "frozen"; readonly cause: string }
  /** A replica knows no leader. That passes with an election, but lasts if that replica or a majority is frozen. */
  | { readonly kind: "leaderless" }
  /** The server is too old to freeze a bucket, the login may not ask, or no replica has answered. */
  | { readonly kind: "unknown" };

/** The health of the servers behind a bus. */
export interface ServerFacts {
  /** Whether the server is configured for an auth callout that admits keys. */
  readonly expectsCallout: boolean;
  /** A bucket's replicas other than the leader. Empty outside a cluster, and while the bucket has no leader. */
  replicas(bucket: BucketName): Promise<readonly Replica[]>;
  /** Whether the bucket has several copies, and the servers keep them only in memory. */
  isReplicatedInMemory(bucket: BucketName): Promise<boolean>;
  /** Whether a server has frozen its copy of the bucket. The question changes nothing in the bucket. */
  writeState(bucket: BucketName): Promise<WriteState>;
  /** When each server's certificate chain expires, in ms since the epoch, by URL. Omits servers that show none. */
  certificates(signal: AbortSignal): Promise<ReadonlyMap<string, number>>;
  /** Why a new connection rejects each server's certificate, by URL. Omits accepted and unreachable servers. */
  rejectedCertificates(signal: AbortSignal): Promise<ReadonlyMap<string, string>>;
}

/** The administrative operations of a bus, such as creating buckets. Only the operator may use them. */
export interface BusAdmin {
  readonly space: BucketSpace;
  /** The health of the servers. Absent if no real server is behind the bus. */
  readonly servers?: ServerFacts;
  /** The optional buckets that `ensureBuckets` last found forbidden, or had no room for. */
  readonly unavailable?: ReadonlySet<BucketName> | undefined;
  /**
   * Reads the restore hold. Returns `none` also if the login may not ask, which is true of the logins of earlier
   * releases.
   */
  restoreHold(): Promise<RestoreHold>;
  /**
   * Creates missing buckets and updates the configuration of existing ones. A bucket shrinks only if that leaves it room.
   *
   * @param fleetSize The number of devices that `max_bytes` is sized for
   * @param replicas 1, 3 or 5
   * @throws `E_BUS_BUCKET_CONFLICT` if an immutable setting such as storage differs; `E_BUS_FULL` if the server has no
   *   room for `max_bytes`
   */
  ensureBuckets(specs: readonly BucketSpec[], fleetSize: number, replicas: number): Promise<void>;
}
