/**
 * Sums up the local edits that a deployment's releases have recently displaced from its checkouts. A device keeps such
 * copies for years, so only their age can end the finding about them.
 *
 * @module
 */
import type { DeploymentStatus, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { latestEventMs, type RecentEvents, summarizeEvents } from "./recent_events.ts";

/** How long a saved edit counts as new, in days. An edit that was saved on a Friday still shows on Monday. */
export const NEW_EDIT_DAYS = 4;
const NEW_EDIT_MS = NEW_EDIT_DAYS * 86_400_000;

/** When a device has last saved an edit, by the broker's clock. Undefined if its report names no new edit. */
export function editSavedAtMs(
  { savedEdits = [], updatedAt }: Pick<DeploymentStatus, "savedEdits" | "updatedAt">,
  receivedAtMs: number,
): number | undefined {
  return latestEventMs(savedEdits.map(({ savedAt }) => savedAt), { receivedAtMs, updatedAt }, NEW_EDIT_MS);
}

/** Finds the target that has last saved an edit, and counts the targets whose edits were new at that time. */
export function summarizeSavedEdits(
  targets: ReadonlyMap<string, { readonly editSavedAtMs?: number }>,
): RecentEvents | undefined {
  return summarizeEvents(targets, ({ editSavedAtMs }) => editSavedAtMs, NEW_EDIT_MS);
}

/** Returns a deployment's summary of saved edits, if the last of them is still new. */
export function newSavedEdits(status: FleetDeploymentStatus | undefined, nowMs: number): RecentEvents | undefined {
  const edits = status?.savedEdits;
  return edits !== undefined && isNewEdit(Date.parse(edits.lastAt), nowMs) ? edits : undefined;
}

export function isNewEdit(savedAtMs: number, nowMs: number): boolean {
  return nowMs - savedAtMs < NEW_EDIT_MS;
}
