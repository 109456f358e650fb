/**
 * Keeps a device's `ranWell` list: the combinations of workload, secrets and labels that it has run successfully. A
 * device may return to one of them without waiting for a wave.
 *
 * @module
 */
import { isUnstable } from "./blame.ts";
import { entryState } from "./reports.ts";
import { deploymentChange, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/** The digests of a workload (`version`), and of the secrets and labels that it uses (`values`). */
export interface WorkloadDigests {
  readonly version: string;
  readonly values?: string | undefined;
}

/**
 * Joins the digest of a workload and the digest of its secrets and labels into one ID, as stored in `ranWell` lists.
 */
export function contentName(version: string, values: string | undefined): string {
  return values === undefined ? version : `${version}.${values}`;
}

/** Reads an ID that {@link contentName} has built. */
export function parseContentName(name: string): WorkloadDigests {
  const [version = "", values] = name.split(".");
  return { version, values };
}

/**
 * Lists the combinations of workload, secrets and labels that the device has run successfully, newest first. The list
 * can include the current combination.
 */
export function ranWell(deployment: StagedDeployment, view: WorkloadView): readonly string[] {
  const { entry, report } = view;
  if (entry === undefined) return [];
  const name = contentName(entry.version, entry.values);
  const state = entryState(entry, report);
  const others = entry.ranWell.filter((earlier) => earlier !== name);
  if (state === "failed") return others;
  // Add the current combination only once its workload, secrets and labels are stable. A `ready` report is not enough,
  // because a container is also ready in the seconds before it crashes.
  const isProven = !isUnstable(deployment, view, "version") && !isUnstable(deployment, view, "values");
  return state === "ready" && isProven ? [name, ...others] : entry.ranWell;
}

/**
 * Whether installing `version` would take this device back to an earlier stable version.
 *
 * A stable version can also be a step forward. For example, devices in another time zone get their change window first,
 * and the new version becomes stable there before this device has installed it.
 */
export function goesBack(deployment: StagedDeployment, view: WorkloadView, version: string): boolean {
  const { resource, stable, workloadGeneration } = deployment;
  const { entry } = view;
  const at = stable.findIndex(({ digest }) => digest === version);
  const known = stable[at];
  if (known === undefined || entry === undefined || version !== deploymentChange(resource).content) return false;
  if (stable.slice(at).some(({ digest }) => digest === entry.version)) return false;
  const hasRunIt = ranWell(deployment, view).some((name) => name.startsWith(version));
  return hasRunIt || known.generation < Math.min(entry.generation, workloadGeneration);
}
