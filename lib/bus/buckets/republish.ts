/**
 * How a bucket announces its writes to devices, and how a device learns that it does
 * (docs/design/connections.md#a-device-at-rest-holds-no-consumer).
 *
 * Buckets that an older operator has created send no notices, so a device keeps its consumer until it knows that its
 * bucket sends them. But a device may not read a stream's configuration.
 *
 * So a device finds out by a mark in the stream's consumer limits, which older operators preserve. Each such question
 * counts as an error in the server's JetStream API statistics, three for each start of an agent. The alternatives do
 * not work:
 *
 * - A request for the stream's info can list every device's keys.
 * - A marker key needs new permissions on every server, and expires in `system-upgrade-intent`.
 * - Consumers would inherit a `max_ack_pending` of -1, but nats-server 2.10 refuses that update while agents have
 *   consumers.
 * - Batched direct gets would need no consumer at all, but their filter is in the request's body, which permissions
 *   cannot restrict.
 *
 * @module
 */
import {
  type BucketName,
  BUCKETS,
  desiredStateFilter,
  deviceKey,
  systemUpgradeFilter,
} from "../../../contracts/buckets.ts";
import { keySubject, noticeSubject, streamName } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { apiError } from "../bus_error.ts";
import { newConsumerName } from "./consumer_name.ts";

/** The buckets that agents follow, each with the filter for one device's keys. */
const FOLLOWED: Partial<Record<BucketName, (deviceId: string) => string>> = {
  [BUCKETS.desiredState]: desiredStateFilter,
  [BUCKETS.upgradeIntent]: deviceKey,
  [BUCKETS.systemUpgradeIntent]: systemUpgradeFilter,
};

/** Whether agents watch this bucket and act on its values. */
export function isFollowed(bucket: BucketName): boolean {
  return bucket in FOLLOWED;
}

/**
 * The consumer idle limit that marks a stream as announcing its writes. Nobody else would choose this value. `text` is
 * how the server's errors spell it. Installed agents look for this value, so it must never change.
 */
const MARK = { nanos: 86_401e9, text: "24h0m1s" };

interface RepublishSettings {
  readonly republish?: { src: string; dest: string; headers_only: boolean };
  readonly consumer_limits?: { inactive_threshold: number };
}

/**
 * The stream settings that make a bucket announce its writes to devices. Empty for a bucket that agents do not watch.
 */
export function republishSettings(bucket: BucketName): RepublishSettings {
  const keys = FOLLOWED[bucket]?.("*");
  if (keys === undefined) return {};
  let wildcards = 0;
  const dest = noticeSubject(bucket, keys).replaceAll("*", () => `{{wildcard(${++wildcards})}}`);
  return {
    republish: { src: keySubject(bucket, keys), dest, headers_only: true },
    consumer_limits: { inactive_threshold: MARK.nanos },
  };
}

/**
 * Asks whether a bucket announces its writes to devices. A device may not read a stream's configuration. So it requests
 * a consumer whose idle time exceeds the limit `MARK`, and checks whether the refusal names that limit. The request
 * also lacks its start sequence, so it never succeeds.
 *
 * @throws {FleetError} `E_BUS_*` if the server did not get as far as validating the request
 */
export async function republishes(core: BusCore, bucket: BucketName, filter: string): Promise<boolean> {
  const what = `ask whether ${bucket} republishes`;
  const stream = streamName(bucket);
  const config = {
    name: newConsumerName(core.options.consumerNamePrefix),
    filter_subject: keySubject(bucket, filter),
    deliver_policy: "by_start_sequence",
    ack_policy: "none",
    inactive_threshold: 2 * MARK.nanos,
  };
  const subject = `${await core.apiPrefix()}.CONSUMER.CREATE.${stream}.${config.name}.${config.filter_subject}`;
  const data = JSON.stringify({ stream_name: stream, config, action: "create" });
  const { error } = parseJsonAnswer(await core.request({ subject, what, data }), what);
  if (error !== undefined && error.code !== 400) throw apiError(error, what);
  return error?.description?.includes(MARK.text) ?? false;
}

/** Whether `filter` matches exactly the keys whose writes the bucket can announce to this device. */
export function hasNotices(bucket: BucketName, filter: string, deviceId: string | undefined): boolean {
  return deviceId !== undefined && FOLLOWED[bucket]?.(deviceId) === filter;
}
