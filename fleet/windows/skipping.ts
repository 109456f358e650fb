/**
 * Decides which edits of secrets and labels can reach devices outside a deployment's change window (the hours in which
 * updates are allowed). The `skip-window` command exempts only the edits that were made before it ran.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { StagedDeployment, WorkloadView } from "../deployments/staged_deployment.ts";
import { valuesFor } from "../deployments/values.ts";
import { changesBetween, memberOf, type ValueSource } from "../secrets/device_values.ts";

/**
 * Whether a device's new secrets and labels are exempt from waiting for the deployment's change window. They are exempt
 * if every edit was made before the user ran `skip-window`.
 *
 * @param values The digest of the new secrets and labels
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
  // If `changes` is empty, the device was already sent the latest secrets and labels, and has yet to apply them. They
  // were edited no later than the start of their rollout (`entry.round`). So check that the rollout had started when
  // the user ran `skip-window`.
  if (changes.length === 0) return (entry.round ?? Infinity) <= Date.parse(before);
  // Some edits, such as those of labels, have no timestamp. Use the start time of their rollout (`round.id`) instead.
  const roundMs = deployment.records.values?.round?.id ?? Infinity;
  return changes.every(({ name, version }) => (setAtMs(entry, source, name, version) ?? roundMs) <= Date.parse(before));
}

/**
 * Returns when a user last set the secret `name`. Returns undefined if the device's value changes for another reason: a
 * label was edited, the secret was removed, or the device moved to another group.
 */
function setAtMs({ document }: DeviceEntry, { catalog }: ValueSource, name: string, version = ""): number | undefined {
  const record = catalog.ofVersion(version);
  const currentRecord = catalog.ofVersion(memberOf(document.values?.secrets, name) ?? "");
  const isOfOtherGroup = record?.group !== undefined && currentRecord !== undefined && currentRecord !== record;
  const setAt = record?.versions[0]?.setAt;
  return setAt === undefined || isOfOtherGroup ? undefined : Date.parse(setAt);
}
