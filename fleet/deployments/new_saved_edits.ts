/**
 * Sums up the local edits that a deployment's releases have recently displaced from its checkouts. A device keeps such
 * copies for years, so only their age can end the finding about them.
 *
 * @module
 */
import type { DeploymentStatus, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";

/** How long a saved edit counts as new, in days. An edit that was saved on a Friday still shows on Monday. */
export const NEW_EDIT_DAYS = 4;
const NEW_EDIT_MS = NEW_EDIT_DAYS * 86_400_000;
/** How far a device's clock may step back between saving an edit and reporting it, in ms. */
const CLOCK_STEP_MAX_MS = 3_600_000;

export type SavedEditsSummary = NonNullable<FleetDeploymentStatus["savedEdits"]>;

/** When a device has last saved an edit, by the broker's clock. Undefined if its report names no new edit. */
export function editSavedAtMs(
  { savedEdits = [], updatedAt }: Pick<DeploymentStatus, "savedEdits" | "updatedAt">,
  receivedAtMs: number,
): number | undefined {
  const agesMs = savedEdits.map(({ savedAt }) => Date.parse(updatedAt) - Date.parse(savedAt));
  // An edit that was saved while the clock was far ahead would look new in every later report.
  const ageMs = Math.min(...agesMs.filter((ageMs) => ageMs >= -CLOCK_STEP_MAX_MS));
  return ageMs < NEW_EDIT_MS ? receivedAtMs - Math.max(0, ageMs) : undefined;
}

/** Finds the target that has last saved an edit, and counts the targets whose edits were new at that time. */
export function summarizeSavedEdits(
  targets: ReadonlyMap<string, { readonly editSavedAtMs?: number }>,
): SavedEditsSummary | undefined {
  const saves: { device: string; atMs: number }[] = [];
  for (const [device, { editSavedAtMs: atMs }] of targets) if (atMs !== undefined) saves.push({ device, atMs });
  if (saves.length === 0) return undefined;
  const last = saves.reduce((latest, save) => save.atMs > latest.atMs ? save : latest);
  const devices = saves.filter(({ atMs }) => last.atMs - atMs < NEW_EDIT_MS).length;
  return { devices, lastDevice: last.device, lastAt: new Date(last.atMs).toISOString() };
}

/** Returns a deployment's summary of saved edits, if the last of them is still new. */
export function newSavedEdits(status: FleetDeploymentStatus | undefined, nowMs: number): SavedEditsSummary | undefined {
  const edits = status?.savedEdits;
  return edits !== undefined && isNewEdit(Date.parse(edits.lastAt), nowMs) ? edits : undefined;
}

export function isNewEdit(savedAtMs: number, nowMs: number): boolean {
  return nowMs - savedAtMs < NEW_EDIT_MS;
}
