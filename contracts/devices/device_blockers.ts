/**
 * What can block an agent or make it put off an upgrade. The lists bind writers only: a newer agent may report a cause
 * that this release does not know.
 *
 * @module
 */

/**
 * What can block an agent that is ready. Its `blocked` text lists `CAUSE: MESSAGE` for each cause that applies,
 * separated by semicolons.
 */
export const BLOCKED_CAUSES = [
  "disk",
  "podman",
  "desired-state",
  "deployment-status",
  "journal",
  "updater",
  "ledger",
  "link",
  "updater's journal",
  "move",
  "network",
] as const;
export type BlockedCause = (typeof BLOCKED_CAUSES)[number];

/**
 * Splits a `blocked` text into its causes. A message may have semicolons too, so it ends only where the next cause
 * begins.
 */
const CAUSE_SEPARATOR_REGEXP = new RegExp(`; (?=(?:${BLOCKED_CAUSES.join("|")}): )`);

/** The message of one cause in an agent's `blocked` text. Undefined if that cause does not block the agent. */
export function blockedMessage(blocked: string, cause: BlockedCause): string | undefined {
  const prefix = `${cause}: `;
  return blocked.split(CAUSE_SEPARATOR_REGEXP).find((entry) => entry.startsWith(prefix))?.slice(prefix.length);
}

/** Whether a ready agent's `blocked` list has an item for this cause. */
export function isBlockedBy(blocked: string, cause: BlockedCause): boolean {
  return blocked.split("; ").some((item) => item.startsWith(`${cause}: `));
}

/** The reasons of a heartbeat's `deferred`. */
export const DEFER_REASONS = [
  "AgentNotReady",
  "UpdaterUnavailable",
  "UpdaterQuarantined",
  "UpdaterBusy",
  "UpdaterRefused",
  "OnHold",
  "ClockInsane",
  "DiskLow",
] as const;
export type DeferReason = (typeof DEFER_REASONS)[number];
