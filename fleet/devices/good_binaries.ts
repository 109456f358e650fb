/**
 * Remembers which agent binaries have worked on a device. The device can return to one of them immediately, without
 * waiting for its turn in a rollout.
 *
 * @module
 */
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { GOOD_BINARIES_MAX } from "../../contracts/rollouts/wave_limits.ts";

/**
 * Adds `goodBinaries`, the digests of the agent binaries that have worked on the device, to its next status. A binary
 * is judged when the device switches away from it, because only then is it known whether the binary ran well to the
 * end.
 *
 * @param status The next status, still without the list
 */
export function withGoodBinaries(status: DeviceStatus, previous: DeviceStatus | undefined): DeviceStatus {
  let good = previous?.goodBinaries ?? [];
  const left = previous && outgoingBinary(previous, status);
  if (previous !== undefined && left !== undefined) {
    const wasWell = previous.liveness === "Online" && previous.step === undefined && !previous.restartingSince;
    good = [...good.filter((known) => known !== left), ...wasWell ? [left] : []];
  }
  if (status.upgrade?.failureClass === "version") {
    good = good.filter((known) => known !== status.upgrade?.artifactSha256);
  }
  return good.length === 0 ? status : { ...status, goodBinaries: good.slice(-GOOD_BINARIES_MAX) };
}

/**
 * The digest of the agent binary that the device is switching away from, if any. Either a new upgrade attempt or a new
 * agent version signals the switch, because the two are reported separately and may arrive in either order.
 */
function outgoingBinary({ agentVersion, binarySha256, upgrade }: DeviceStatus, next: DeviceStatus): string | undefined {
  const hasMovedOn = upgrade?.attemptId !== next.upgrade?.attemptId || agentVersion !== next.agentVersion;
  // `next` can be based on an older upgrade report than the stored status, if this operator process lags behind
  // another. The two statuses then differ although the device has not switched binaries.
  const isBehind = (next.upgrade?.updatedAt ?? "") < (upgrade?.updatedAt ?? "");
  if (!hasMovedOn || isBehind) return undefined;
  // Older agent versions do not report `binarySha256`, so fall back on the digest of the upgrade that installed them.
  const wasInstalled = upgrade?.phase === "complete" && upgrade.targetVersion === agentVersion;
  const binary = binarySha256 ?? (wasInstalled ? upgrade.artifactSha256 : undefined);
  const unproven = [wasInstalled ? undefined : upgrade, next.upgrade];
  return unproven.some((attempt) => attempt?.artifactSha256 === binary) ? undefined : binary;
}
