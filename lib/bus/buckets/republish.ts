/**
 * How a bucket announces its writes to devices (docs/design/decisions.md#a-device-at-rest-holds-no-consumer).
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
import { keySubject, noticeSubject } from "../../../contracts/subjects.ts";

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
 * The consumer idle limit, in ns, that marks a stream as announcing its writes. Agents up to 0.5.0 look for this exact
 * value, and each of them keeps a consumer if it is missing.
 */
const MARK_NANOS = 86_401e9;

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
    consumer_limits: { inactive_threshold: MARK_NANOS },
  };
}

/** Whether `filter` matches exactly the keys whose writes the bucket can announce to this device. */
export function hasNotices(bucket: BucketName, filter: string, deviceId: string | undefined): boolean {
  return deviceId !== undefined && FOLLOWED[bucket]?.(deviceId) === filter;
}
