/**
 * NATS subjects, and the minimal permissions that confine a device to its own data.
 *
 * Permissions alone are not enough. They restrict the subjects that a device publishes to, but not its reply subject,
 * and the server replies with its own rights. Within one account, a device could direct a reply at another device's key
 * or at the API that purges a bucket (verified on 2.10.27 and 2.15.1 by `device_isolation_test.ts`). Devices therefore
 * live in a separate account without JetStream. It imports a few services, and nothing in it acts on replies.
 *
 * @module
 */
import {
  type BucketName,
  BUCKETS,
  deploymentStatusFilter,
  desiredStateFilter,
  deviceKey,
  packageListKey,
  SERVER_MOVE_KEY,
  systemUpgradeFilter,
} from "./buckets.ts";
import { flowControlSubjects } from "./flow_control.ts";
import { deviceId as deviceIdFormat } from "./core/formats.ts";

/**
 * Subject of a key.
 *
 * @param bucket The bucket
 * @param key The key, or a filter
 */
export function keySubject(bucket: BucketName, key: string): string {
  return `$KV.${bucket}.${key}`;
}

/**
 * Stream that holds a bucket.
 *
 * @param bucket The bucket
 */
export function streamName(bucket: BucketName): string {
  return `KV_${bucket}`;
}

/**
 * Inbox prefix of a device: no device can listen to another's replies.
 *
 * @param deviceId A validated device id
 */
export function inboxPrefix(deviceId: string): string {
  return `_INBOX_${deviceId}`;
}

/** Prefix of the JetStream API in the account that holds the buckets. */
export const API_PREFIX = "$JS.API";

/** Prefix of the JetStream API subset available in the devices' account ({@link deviceAccount}). */
export const DEVICE_API_PREFIX = "$JS.fleet.API";

/** Prefix of all delivery subjects of device consumers, which the devices' account imports. */
const DELIVERY_PREFIX = "fleet.deliver";

/** The user that may read every bucket and write none, as `fleetctl nats init` creates it. */
export const READ_ONLY_USER = "dashboard@fleet";

/** Prefix of the delivery subjects of {@link READ_ONLY_USER}'s consumers, which its account imports. */
export const READ_ONLY_DELIVERY_PREFIX = "fleet.view";

/** The user with which a team's dashboard asks devices for logs and restarts. */
export const HELP_DESK_USER = "helpdesk@fleet";

/** Inbox prefix of {@link HELP_DESK_USER}. The other programs share a prefix, and their replies contain secrets. */
export const HELP_DESK_INBOX_PREFIX = "_INBOX_help_desk";

/** A stream that a restore creates. While it exists, operators only observe. */
export const RESTORE_HOLD_STREAM = "FLEET_RESTORE_HOLD";

/** Subject that returns a connection's user, its permissions and the server's time. */
export const USER_INFO_SUBJECT = "$SYS.REQ.USER.INFO";

/** Subject of the system account on which every server answers with its own connections. */
export const CONNZ_SUBJECT = "$SYS.REQ.SERVER.PING.CONNZ";

/**
 * Prefix of the delivery subjects of a device's consumers. These are not inboxes: the account import must cover all
 * devices, and a wildcard cannot match part of the token `_INBOX_<device>`.
 *
 * @param deviceId A validated device id
 */
export function deliveryPrefix(deviceId: string): string {
  return `${DELIVERY_PREFIX}.${deviceId}`;
}

/**
 * Subject on which a device is notified of a write to one of its keys in a bucket. It lies below the device's
 * {@link deliveryPrefix}, so it needs no permission or import of its own.
 *
 * @param bucket The bucket
 * @param key A key or a filter, whose first token is the device
 */
export function noticeSubject(bucket: BucketName, key: string): string {
  const [device = "", ...rest] = key.split(".");
  return [deliveryPrefix(device), bucket, ...rest].join(".");
}

/**
 * Subject on which a device takes requests for its logs. It lies below the device's {@link deliveryPrefix}, so it needs
 * no permission or import of its own.
 *
 * @param deviceId A validated device id
 */
export function logsSubject(deviceId: string): string {
  return `${deliveryPrefix(deviceId)}.logs`;
}

/**
 * Subject on which a device takes requests to restart containers. It lies below the device's {@link deliveryPrefix}, so
 * it needs no permission or import of its own.
 *
 * @param deviceId A validated device id
 */
export function restartSubject(deviceId: string): string {
  return `${deliveryPrefix(deviceId)}.restart`;
}

/**
 * Subject on which a device takes requests for its use of CPU and memory. It lies below the device's
 * {@link deliveryPrefix}, so it needs no permission or import of its own.
 *
 * @param deviceId A validated device id
 */
export function usageSubject(deviceId: string): string {
  return `${deliveryPrefix(deviceId)}.usage`;
}

/**
 * Subject on which a device takes requests for a support stream, which carries a command or a forwarded connection.
 *
 * @param deviceId A validated device id
 */
export function supportSubject(deviceId: string): string {
  return `${deliveryPrefix(deviceId)}.support`;
}

/** The subject of a message, and its reply subject, which is empty if it has none. */
export interface Route {
  readonly subject: string;
  readonly reply: string;
}

/**
 * The routes of a support stream's frames: down to the device, and up from it. Only an administrator can set the reply
 * subject of the first.
 *
 * @param deviceId A validated device id
 * @param token The stream's random UUID
 */
export function streamRoutes(deviceId: string, token: string): { readonly down: Route; readonly up: Route } {
  const answers = `${answerPrefix(deviceId)}.${token}`;
  return {
    down: { subject: `${deliveryPrefix(deviceId)}.stream.${token}`, reply: answers },
    up: { subject: answers, reply: "" },
  };
}

/**
 * Prefix of the reply subjects of requests to a device. One random token follows it.
 *
 * @param deviceId A validated device id
 */
export function answerPrefix(deviceId: string): string {
  return `fleet.answer.${deviceId}`;
}

/**
 * Subject with which a client tests whether devices can answer requests. It gets a reply only if the NATS accounts let
 * devices publish below {@link answerPrefix}, which the accounts of earlier releases do not.
 */
export const ANSWERS_PROBE_SUBJECT = "fleet.probe.answers";

/**
 * Prefix of a device's consumer names. The suffix must be random: permissions cannot match part of a name, so only an
 * unguessable name keeps other devices out.
 *
 * @param deviceId A validated device id
 */
export function consumerNamePrefix(deviceId: string): string {
  return `${deviceId}_`;
}

/** Subjects that a connection may use; everything else is denied. Members are named as in the server's config. */
export interface SubjectPermissions {
  /** Subjects that it may publish to. */
  readonly publish: { readonly allow: readonly string[] };
  /** Subjects that it may subscribe to. */
  readonly subscribe: { readonly allow: readonly string[] };
}

/** What a device may do with its own keys of one bucket. */
interface BucketGrant {
  readonly bucket: BucketName;
  /** One key, or a filter. */
  readonly keys: string;
  readonly watch: boolean;
  readonly write: boolean;
}

/**
 * Lists what a device may do in each bucket. Pass `*` as the device to cover all devices. Every grant includes reading
 * single keys.
 */
function bucketGrants(device: string): BucketGrant[] {
  const own = deviceKey(device);
  return [
    { bucket: BUCKETS.desiredState, keys: desiredStateFilter(device), watch: true, write: false },
    // The agent watches its statuses to clean up after deployments that were removed while it was offline.
    { bucket: BUCKETS.deploymentStatus, keys: deploymentStatusFilter(device), watch: true, write: true },
    { bucket: BUCKETS.deviceInfo, keys: own, watch: false, write: true },
    { bucket: BUCKETS.deviceHeartbeat, keys: own, watch: false, write: true },
    { bucket: BUCKETS.upgradeIntent, keys: own, watch: true, write: false },
    { bucket: BUCKETS.upgradeStatus, keys: own, watch: false, write: true },
    { bucket: BUCKETS.systemUpgradeIntent, keys: systemUpgradeFilter(device), watch: true, write: false },
    { bucket: BUCKETS.systemUpgradeStatus, keys: systemUpgradeFilter(device), watch: false, write: true },
    { bucket: BUCKETS.deviceSecrets, keys: `${own}.>`, watch: false, write: false },
    { bucket: BUCKETS.settings, keys: SERVER_MOVE_KEY, watch: false, write: false },
    { bucket: BUCKETS.devicePackages, keys: own, watch: false, write: true },
    { bucket: BUCKETS.devicePackages, keys: packageListKey(device), watch: false, write: true },
  ];
}

/** Lists the subjects in the buckets' account to which a device may publish. Pass `*` to cover all devices. */
function deviceServices(device: string): string[] {
  const subjects = [`${answerPrefix(device)}.*`];
  for (const { bucket, keys, watch, write } of bucketGrants(device)) {
    const stream = streamName(bucket);
    const subject = keySubject(bucket, keys);
    subjects.push(`${DEVICE_API_PREFIX}.DIRECT.GET.${stream}.${subject}`);
    if (watch) {
      subjects.push(`${DEVICE_API_PREFIX}.CONSUMER.CREATE.${stream}.*.${subject}`, ...flowControlSubjects(stream));
    }
    if (write) subjects.push(subject);
  }
  return subjects;
}

/**
 * The permissions of one device. The agent binds buckets without asking for stream info, reads single keys by direct
 * get, lists with push consumers that deliver to its own subjects, and learns of changes from notices.
 *
 * * A consumer is created by the one subject form that ends in its filter; the server refuses a request whose body has
 *   another filter. The forms without it, which could read every device's keys, are not in the list.
 * * There is no pull (`CONSUMER.MSG.NEXT`), no list of consumers, no deletion of one (permissions cannot bind its name;
 *   the server drops what nobody listens to), no stream API, and no publish to an inbox.
 * * A push consumer may name any delivery subject of the buckets' account. The server delivers to subscriptions of
 *   clients; it is why every inbox and every delivery subject has a random part. Notice subjects have none, so a
 *   notice is never trusted.
 *
 * @param deviceId The device; it is validated again here, because it becomes part of subjects
 * @throws {FleetError} `E_DECODE` when it is not a device id
 */
export function devicePermissions(deviceId: string): SubjectPermissions {
  const device = deviceIdFormat(deviceId, "deviceId");
  return {
    publish: { allow: [USER_INFO_SUBJECT, ...deviceServices(device)] },
    subscribe: { allow: [`${inboxPrefix(device)}.>`, `${deliveryPrefix(device)}.>`] },
  };
}

/**
 * The exports, imports and mappings between the buckets' account and the devices' account, named as in the server's
 * configuration.
 */
export interface DeviceAccount {
  /** Services that the buckets' account exports and the devices' account imports, under the same subject. */
  readonly services: readonly string[];
  /**
   * Streams that the buckets' account exports and the devices' account imports: the deliveries of device consumers, and
   * notices of writes.
   */
  readonly streams: readonly string[];
  /** Subject mappings in the buckets' account. */
  readonly mappings: Readonly<Record<string, string>>;
}

/**
 * The account shared by all devices. It has no JetStream.
 *
 * Every account has the standard API prefix, so devices use a separate one that the buckets' account maps back. A
 * renaming import would work too, but nats-server 2.10 panics when a device uses such an import as its reply subject.
 */
export function deviceAccount(): DeviceAccount {
  return {
    services: deviceServices("*"),
    streams: [`${DELIVERY_PREFIX}.>`],
    mappings: { [`${DEVICE_API_PREFIX}.>`]: `${API_PREFIX}.>`, [ANSWERS_PROBE_SUBJECT]: USER_INFO_SUBJECT },
  };
}
