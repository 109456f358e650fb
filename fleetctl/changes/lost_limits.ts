/**
 * Warns when a manifest widens a deployment's targets or removes its change window. This can happen by accident,
 * because a manifest replaces the whole spec. For example, a regenerated manifest lacks a window that somebody had
 * added by hand.
 *
 * @module
 */
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { joined, someNames } from "../../fleet/display/format.ts";

/**
 * Returns warnings if the new `spec` removes the deployment's change window, or can add targets. It compares only the
 * two specs, so it also works for a login that has no permission to read devices.
 */
export function lostLimits(stored: FleetDeploymentSpec, spec: FleetDeploymentSpec): string[] {
  const warnings: string[] = [];
  if (stored.window !== undefined && spec.window === undefined) {
    const { end, start } = stored.window;
    warnings.push(`this removes its window (${start} to ${end}), so devices change at any time`);
  }
  const groups = spec.allowedGroups.filter((group) => !stored.allowedGroups.includes(group));
  const labels = Object.entries(stored.targetSelector.matchLabels ?? {})
    .filter(([label, value]) => spec.targetSelector.matchLabels?.[label] !== value)
    .map(([label, value]) => `${label}=${value}`);
  const causes = joined([
    groups.length > 0 ? `its groups now include ${someNames(groups)}` : undefined,
    labels.length > 0 ? `its selector no longer requires ${someNames(labels)}` : undefined,
  ], ", and ");
  if (causes !== undefined) warnings.push(`this can add targets: ${causes}`);
  return warnings;
}
