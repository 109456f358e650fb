/**
 * Collects the facts about one device that the rollout of an agent release needs.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { DeviceView } from "../../fleet/releases/staged_release.ts";
import type { DeviceRecord } from "../cache/fleet_cache.ts";

export function deviceViewOf(documents: DeviceRecord["documents"], device: Device, status: DeviceStatus): DeviceView {
  const { [BUCKETS.deviceInfo]: info, [BUCKETS.deviceHeartbeat]: beat, [BUCKETS.upgradeStatus]: report } = documents;
  const [id, intent] = [info?.value?.process, documents[BUCKETS.upgradeIntent]];
  return {
    status,
    metadata: device.metadata,
    process: id === undefined
      ? undefined
      : { id, boot: info?.value?.boot, sinceMs: Math.max(info?.value?.receivedAtMs ?? 0, report?.receivedAtMs ?? 0) },
    heartbeatAtMs: beat?.receivedAtMs,
    reportRevision: report?.revision,
    intent: intent?.value ? { identity: intent.value.releaseIdentity, receivedAtMs: intent.receivedAtMs } : undefined,
  };
}
