/**
 * How a device knows that its server has gone back in time, as after a return to a snapshot of the server's disk.
 *
 * The agent counts the changes, upgrades and tasks that it accepts. It publishes the count in its device info, which
 * nobody else writes, and saves the count that the server has acknowledged. A server with a lower count has gone back.
 * The generation of the desired state cannot tell this, because every write of the operator renews it.
 *
 * A snapshot from before a device's first connection has no count. Such a device compares its desired state instead.
 *
 * @module
 */
import type { DeviceInfo } from "./device.ts";

/** A device info as the server has stored it. */
export interface StoredInfo extends Pick<DeviceInfo, "accepted" | "updatedAt"> {
  readonly revision: number;
}

/** A write under a device's desired-state keys. */
export interface DesiredWrite {
  readonly revision: number;
  /** By the server's clock, in ms since the epoch. */
  readonly receivedAtMs: number;
}

/** A device's desired state as the server has stored it. */
export interface StoredDesired {
  /** The revision of the newest write or deletion. */
  readonly lastRevision: number;
  /** The time of the oldest write that still stands. The newest may be the operator's, from after the server's return. */
  readonly oldestAtMs: number;
}

/** The newest count that the server has certainly written to its disk, and the device info that had it. */
export interface AcknowledgedInfo extends StoredInfo {
  readonly accepted: number;
  /** The newest write of the desired state that was counted last. */
  readonly desired?: DesiredWrite | undefined;
}

/**
 * Whether the server's data is older than what the server has acknowledged. Unless a resume has happened since (see
 * `isNewResume`), the device must then accept nothing from that server.
 *
 * @param stored Null if the server has none. That alone proves nothing, because the server may have lost its data
 * @param acknowledged Undefined on a new device
 * @param desired The device's desired state, on a server that has never had its info
 */
export function hasServerGoneBack(
  stored: StoredInfo | null,
  acknowledged: AcknowledgedInfo | undefined,
  desired: StoredDesired | null = null,
): boolean {
  if (acknowledged === undefined) return false;
  if (stored === null) {
    const counted = acknowledged.desired;
    if (desired === null || counted === undefined) return false;
    // Revisions start over in a new bucket, and the server's clock can be set back, so both must say that it is older.
    return desired.lastRevision < counted.revision && desired.oldestAtMs < counted.receivedAtMs;
  }
  if (stored.accepted !== undefined) return stored.accepted < acknowledged.accepted;
  // An agent of 0.5 has written this document, either before the device's upgrade or after a rollback. Revisions start
  // over in a new bucket, and the device's clock can be wrong, so both must say that the document is the older one.
  return stored.revision < acknowledged.revision && Date.parse(stored.updatedAt) < Date.parse(acknowledged.updatedAt);
}

/**
 * The count that a device publishes to a server that it follows. It is never below the server's, which may come from
 * before a reinstall. If the server has lost the acknowledged count, the device counts on, so that the new
 * acknowledgement replaces the old one.
 *
 * @param own The agent's count so far
 */
export function nextAcceptedCount(
  own: number,
  stored: StoredInfo | null,
  acknowledged: AcknowledgedInfo | undefined,
): number {
  const [onServer, saved] = [stored?.accepted ?? 0, acknowledged?.accepted ?? 0];
  return Math.max(own, onServer, onServer < saved ? saved + 1 : 1);
}
