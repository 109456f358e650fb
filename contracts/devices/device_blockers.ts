/**
 * The causes that can block an agent or make it put off an upgrade. Readers must accept other causes too, because a
 * newer agent may report one that this release does not know.
 *
 * @module
 */
import { list } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";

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
  "server-went-back",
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

/** Decodes `blockedBy`. The limit leaves room for the causes of newer agents. */
export const blockedCauses = list(shortText, 32);

/** Whether this cause blocks an agent. The status of a starting agent has no `blockedBy`, and only the text. */
export function isBlockedBy(
  { blocked = "", blockedBy }: { readonly blocked?: string; readonly blockedBy?: readonly string[] },
  cause: BlockedCause,
): boolean {
  return blockedBy?.includes(cause) ?? blockedMessage(blocked, cause) !== undefined;
}

/** Takes one cause out of an agent's `blocked` and `blockedBy`. A field that is left empty becomes undefined. */
export function withoutCause(
  { blocked = "", blockedBy = [] }: { readonly blocked?: string; readonly blockedBy?: readonly string[] },
  cause: BlockedCause,
): { readonly blocked: string | undefined; readonly blockedBy: readonly string[] | undefined } {
  const messages = blocked.split(CAUSE_SEPARATOR_REGEXP).filter((entry) => !entry.startsWith(`${cause}: `));
  const causes = blockedBy.filter((one) => one !== cause);
  return { blocked: messages.join("; ") || undefined, blockedBy: causes.length > 0 ? causes : undefined };
}

/** The reasons for which a device puts off an upgrade or task, as given in a heartbeat's `deferred`. */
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
