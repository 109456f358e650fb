/**
 * What `skip-window` exempts from the window: one workload, and the secrets and labels edited before the command ran.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { StagedDeployment, WorkloadView } from "../deployments/staged_deployment.ts";
import { valuesFor } from "../deployments/values.ts";
import { changesBetween, memberOf, type ValueSource } from "../secrets/device_values.ts";

/**
 * Whether a device may get these values outside its window, because they were edited before `skip-window` ran.
 *
 * @param values The digest of the values that the device would switch to
 */
export function skipsWindowForValues(
  deployment: StagedDeployment,
  { entry, source }: WorkloadView,
  values: string | undefined,
): boolean {
  const { skipWindowForValuesBefore: before } = deployment.resource.spec;
  if (before === undefined || entry === undefined || source === undefined) return false;
  const { latest } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  if (valuesDigest(latest) !== values) return false;
  const changes = changesBetween(entry.document.values, latest, source);
  // The device has already been sent these values. `entry.round` is the time at which their rollout began, so they were
  // edited no later than that.
  if (changes.length === 0) return (entry.round ?? Infinity) <= Date.parse(before);
  // Only secrets record when they were set. For other edits, use the start of their rollout, which is `round.id`.
  const roundMs = deployment.records.values?.round?.id ?? Infinity;
  return changes.every(({ name, version }) => (setAtMs(entry, source, name, version) ?? roundMs) <= Date.parse(before));
}

/**
 * When a secret was last set. Undefined for a label or a removal, and if the device gets this version because it has
 * joined another group.
 */
function setAtMs({ document }: DeviceEntry, { catalog }: ValueSource, name: string, version = ""): number | undefined {
  const record = catalog.ofVersion(version);
  const currentRecord = catalog.ofVersion(memberOf(document.values?.secrets, name) ?? "");
  const isOfOtherGroup = record?.group !== undefined && currentRecord !== undefined && currentRecord !== record;
  const setAt = record?.versions[0]?.setAt;
  return setAt === undefined || isOfOtherGroup ? undefined : Date.parse(setAt);
}
