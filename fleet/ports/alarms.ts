/**
 * Alarms report problems of the control plane. `fleet-operator` writes them, and `fleetctl status` shows them. An alarm
 * is rewritten while its cause lasts, and otherwise expires.
 *
 * Alarms are stored in the NATS bucket for heartbeats, because even read-only users can read it. A standalone NATS
 * server also keeps that bucket in memory, so alarms work when the disk is full.
 *
 * @module
 */
import {
  type Decoded,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOf,
  optional,
} from "../../contracts/core/codec.ts";
import { detail, instant, shortText } from "../../contracts/core/formats.ts";
import type { StoreId } from "./resource_store.ts";

/** How often `fleet-operator` rewrites an alarm while its cause lasts, in ms. */
export const ALARM_REPEAT_MS = 5_000;
/**
 * How long an alarm stays active after `fleet-operator` last wrote it, in ms. This allows for a few missed writes, for
 * example while a NATS cluster elects a leader.
 */
export const ALARM_VALID_MS = 4 * ALARM_REPEAT_MS;
/** The maximum number of names that an alarm lists. */
export const ALARM_NAMES_MAX = 3;
const BUCKETS_MAX = 32;

const missing = object({ count: integer(0), names: list(shortText, ALARM_NAMES_MAX) });
/** How many resources are affected, such as those missing from the store, and the first few of their names. */
export type Missing = Decoded<typeof missing>;

const refusingToken = object({
  id: shortText,
  devices: integer(1),
  /** When the token expired, if it has. */
  expiredAt: optional(instant),
  /** How many devices the token allowed to join. Present only if that limit has been reached. */
  uses: optional(integer(1)),
});
export type RefusingToken = Decoded<typeof refusingToken>;

/** The names of programs whose tokens expire, and the earliest expiry. */
const expiringTokens = object({ count: integer(1), names: list(shortText, ALARM_NAMES_MAX), firstAt: instant });

const SHAPES = {
  /**
   * `fleet-operator` has stopped writing, because a backup is being or has been restored. It stays stopped until a user
   * runs `fleetctl nats resume`. Clients read this alarm if they lack the permission to ask the NATS server about the
   * restore.
   */
  hold: object({ hold: oneOf(["restoring", "restored", "resuming"]) }),
  standby: object({ reason: detail, remedy: detail, since: instant }),
  lost: object({ devices: missing, deployments: missing }),
  disk: object({ problem: detail, since: instant }),
  /** Kubernetes rejects the operator's status updates, so the stored statuses are out of date. */
  statuses: object({ problem: detail, since: instant }),
  buckets: object({ unavailable: list(shortText, BUCKETS_MAX) }),
  joins: object({
    waiting: missing,
    returning: missing,
    unconfirmedTokens: integer(0),
    notEvicted: optional(missing),
    /** The join tokens that are turning away the most devices. */
    refusing: optional(list(refusingToken, ALARM_NAMES_MAX)),
  }),
  /** Access rules that are suspended, or whose API tokens expire soon or have expired. */
  access: object({ suspended: missing, expiring: optional(expiringTokens), expired: optional(expiringTokens) }),
  /**
   * No auth callout (the service that checks device logins) is sending heartbeats. `lastSeenAt` is absent if none ever
   * has.
   */
  callout: object({ lastSeenAt: optional(instant) }),
  certificate: object({ server: shortText, expiresAt: instant }),
  /** A new connection from the operator rejects this server's certificate. */
  handshake: object({ server: shortText, problem: shortText }),
  /**
   * A scheduled backup is overdue. `since` is the time of the last scheduled backup. If there was none, it is when the
   * backup timer was set up.
   */
  backup: object({ since: instant }),
  /**
   * Raised if a NATS cluster keeps its heartbeat bucket in memory instead of on disk. If one server then restarts while
   * another is down, every device looks offline.
   */
  heartbeats: object({}),
  replicas: object({
    servers: list(
      object({ name: shortText, isOffline: flag, buckets: integer(1), bucket: shortText, since: instant }),
      ALARM_NAMES_MAX,
    ),
  }),
};

export type AlarmTopic = keyof typeof SHAPES;
export type AlarmOf = { [T in AlarmTopic]: Decoded<(typeof SHAPES)[T]> };
export type Alarms = { [T in AlarmTopic]?: AlarmOf[T] | undefined };

export const ALARM_DECODERS: { [T in AlarmTopic]: Decoder<AlarmOf[T]> } = SHAPES;

/**
 * Returns the key of an alarm in the heartbeat bucket. This key contains a dot, which no device ID does. So no device
 * is allowed to write it, and readers of device heartbeats do not see it.
 */
export function alarmKey(topic: AlarmTopic): string {
  return `_operator.${topic}`;
}

/** The control plane's problems: the alarms from `fleet-operator`, plus the problems that the client detects. */
export interface ControlPlane extends Alarms {
  /** Set if the client looks for resources in the wrong place, such as in NATS when they are in Kubernetes. */
  readonly wrongStore?: { readonly own: StoreId; readonly active: StoreId } | undefined;
  /**
   * Devices that have reported to NATS but have no Device resource. Only checked if there is no Device resource at all.
   */
  readonly unregistered?: Missing | undefined;
}
