/**
 * The errors of the bus, and how JetStream's errors map to them.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { FleetError, type RetryClass } from "../../contracts/core/errors.ts";

/** The error codes of the bus, which `port.ts` explains. */
type BusErrorCode =
  | "E_BUS_UNREACHABLE"
  | "E_BUS_TIMEOUT"
  | "E_BUS_UNKNOWN_OUTCOME"
  | "E_BUS_AUTH"
  | "E_BUS_FULL"
  | "E_BUS_TOO_LARGE"
  | "E_BUS_KEY"
  | "E_BUS_NO_BUCKET"
  | "E_BUS_NO_LEADER"
  | "E_BUS_BUCKET_CONFLICT"
  | "E_BUS_SNAPSHOT_INCOMPLETE"
  | "E_BUS_CONSUMER_LIMIT"
  | "E_BUS_REJECTED"
  | "E_BUS_CLOSED";

/** The errors that a retry cannot fix. */
const PERMANENT: ReadonlySet<BusErrorCode> = new Set([
  "E_BUS_TOO_LARGE",
  "E_BUS_KEY",
  "E_BUS_BUCKET_CONFLICT",
  "E_BUS_CLOSED",
]);

export function busError(code: BusErrorCode, message: string, cause?: unknown): FleetError {
  const retry: RetryClass = PERMANENT.has(code) ? "permanent" : "transient";
  return new FleetError(message, { code, retry, failureClass: "environment", cause });
}

/** The `error` of a JetStream answer. */
export interface ApiError {
  readonly code: number;
  readonly err_code?: number;
  readonly description?: string;
}

/** The JetStream error codes that we handle. */
export const API_ERROR = {
  streamNotFound: 10_059,
  messageNotFound: 10_037,
  storeFailed: 10_077,
  /** Any other failure of a stream, such as an error of its files. */
  streamFailed: 10_051,
  messageTooLarge: 10_054,
  consumerLimit: 10_026,
} as const;

/**
 * The codes of a failed compare-and-set: the key has another revision, or a cluster is still replicating another write
 * to it.
 */
export const CONFLICT_CODES: ReadonlySet<number | undefined> = new Set([10_071, 10_164]);

/**
 * The codes that mean that there is no leader: `system temporarily unavailable`, `cluster can not handle request`,
 * `stream is offline`.
 */
export const NO_LEADER_CODES: ReadonlySet<number> = new Set([10_008, 10_009, 10_118]);

/** Stream or account limits: `insufficient resources`, `maximum bytes exceeded`, memory and storage resources. */
const FULL_CODES: ReadonlySet<number> = new Set([10_023, 10_028, 10_047, API_ERROR.storeFailed]);

/** Matches the operating system's message for a full disk, which the server passes on under several codes. */
const DISK_FULL_REGEXP = /no space left on device|disk quota exceeded/i;

/** The server itself has no room or cannot write, so a larger bucket would not help. */
export class ServerStorageError extends FleetError {
  /** The server's description of the problem. */
  readonly problem: string;
  readonly isDiskFull: boolean;

  constructor(what: string, problem: string) {
    const isDiskFull = DISK_FULL_REGEXP.test(problem);
    const why = isDiskFull ? "the NATS server's disk is full" : problem;
    super(`Cannot ${what}: ${why}`, { code: "E_BUS_FULL", retry: "transient", failureClass: "environment" });
    this.problem = problem;
    this.isDiskFull = isDiskFull;
  }
}

/**
 * Converts the error in a JetStream answer to a bus error.
 *
 * @param what The failed action, for the message: "read device-info/device-1"
 */
export function apiError(error: ApiError, what: string): FleetError {
  const problem = error.description ?? `error ${error.code}`;
  const text = `Cannot ${what}: ${problem}`;
  const code = error.err_code ?? 0;
  if (code === API_ERROR.streamNotFound) return busError("E_BUS_NO_BUCKET", text);
  if (code === API_ERROR.messageTooLarge) return busError("E_BUS_TOO_LARGE", text);
  if (NO_LEADER_CODES.has(code)) return busError("E_BUS_NO_LEADER", text);
  if (code === API_ERROR.consumerLimit) return busError("E_BUS_CONSUMER_LIMIT", text);
  if (FULL_CODES.has(code) || DISK_FULL_REGEXP.test(text)) return new ServerStorageError(what, problem);
  return busError("E_BUS_REJECTED", text);
}

/** A bucket has reached its size. The message omits the key, so that it is logged once. */
export class BucketFullError extends FleetError {
  readonly bucket: BucketName;

  constructor(bucket: BucketName) {
    const message = `Cannot write ${bucket}: the bucket is full; raise the operator's fleetSize`;
    super(message, { code: "E_BUS_FULL", retry: "transient", failureClass: "environment" });
    this.bucket = bucket;
  }
}

/** The error for a write that a bucket could not store. */
export function storeError(bucket: BucketName, description = "the server cannot store it"): FleetError {
  if (!description.includes("maximum bytes")) return new ServerStorageError(`write ${bucket}`, description);
  return new BucketFullError(bucket);
}

/**
 * The steps of connecting, in order. Only `wss://` has `websocket`, and may have `proxy` in place of `dns` and
 * `network`.
 */
export const CONNECT_STEPS = ["dns", "network", "proxy", "tls", "websocket", "nats"] as const;
export type ConnectStep = (typeof CONNECT_STEPS)[number];

type ConnectErrorCode = "E_BUS_UNREACHABLE" | "E_BUS_AUTH" | "E_BUS_SERVER_TOO_OLD";

/**
 * A failure to connect. It is always transient: DNS, networks, certificates and credentials can all be fixed while the
 * program waits.
 */
export class BusConnectError extends FleetError {
  /** The step that failed. */
  readonly step: ConnectStep;

  constructor(step: ConnectStep, message: string, options: { code?: ConnectErrorCode; cause?: unknown } = {}) {
    const { code = "E_BUS_UNREACHABLE", cause } = options;
    super(message, { code, retry: "transient", failureClass: "environment", cause });
    this.step = step;
  }
}

/** What a server says to a client beyond its `max_connections`, before it hangs up. */
export const SERVER_FULL_REGEXP = /maximum connections exceeded/i;

export class ServerFullError extends BusConnectError {
  /** @param host The server's host, with its port if the URL has one */
  constructor(host?: string) {
    const at = host === undefined ? "" : ` at ${host}`;
    super("nats", `Cannot connect to NATS${at}: the server is full, it has reached its max_connections`);
  }
}
