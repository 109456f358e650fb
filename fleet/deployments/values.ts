/**
 * The rollout of a deployment's secrets and labels. An edit begins a *round*: a new record, which the usual rollout
 * rules advance. A later edit of one device's value joins that round, unless the round has already reached the device.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type DeviceEntry, stableSecrets, type ValueRound } from "../../contracts/deployments/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { DeviceValues } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { isStable } from "../../contracts/rollouts/rollout_record.ts";
import { memoize } from "../../lib/memoize.ts";
import type { Change } from "../rollout/change.ts";
import { listedIn } from "../rollout/gate.ts";
import { type SecretCatalog, valueChangeText } from "../secrets/catalog.ts";
import { changesBetween, latestValues, namedBy, valuesBeforeWave, type ValueSource } from "../secrets/device_values.ts";
import {
  deploymentChange,
  isStableVersion,
  type StagedDeployment,
  subjectOf,
  type WorkloadView,
} from "./staged_deployment.ts";

/** Caches a list of versions as a set: every device searches it, and a secret may be set for thousands of groups. */
const setOf = memoize((versions: readonly string[]) => new Set(versions));

/** A device's values for a workload: the `latest`, which it gets in its wave, and the `stable` ones until then. */
export function valuesFor(
  { records }: StagedDeployment,
  source: ValueSource | undefined,
  workload: PodmanV0,
  current: DesiredDeployment | undefined,
): Readonly<Record<"latest" | "stable", DeviceValues | undefined>> {
  const { labels, secrets } = namedBy(workload);
  if (labels.length + secrets.length === 0) return { latest: undefined, stable: undefined };
  if (source === undefined) return { latest: current?.values, stable: current?.values };
  const stable = valuesBeforeWave(workload, source, setOf(stableSecrets(records.values)), current);
  return { latest: latestValues(workload, source, current), stable };
}

/**
 * The secrets and labels to send to a device with a workload: those that it already has, or else the stable ones. If a
 * restore has lost track of what it has, the stable values could be a step back. The device then gets the latest
 * values, unless their rollout has been stopped.
 */
export function valuesWith(
  deployment: StagedDeployment,
  { entry, source, unknown }: WorkloadView,
  workload: PodmanV0,
): DeviceValues | undefined {
  const { isSecretInUse, records } = deployment;
  if (unknown && entry?.document.values === undefined) {
    const { latest, stable } = valuesFor(deployment, source, workload, undefined);
    return namesHeldSecret(deployment, latest) ? stable : latest;
  }
  const { labels, secrets } = namedBy(workload);
  if (labels.length + secrets.length === 0) return undefined;
  if (source === undefined) return entry?.document.values;
  return valuesBeforeWave(workload, source, setOf(stableSecrets(records.values)), entry?.document, isSecretInUse);
}

/** Whether `values` include a version of a secret that has not proved stable, and whose rollout has been stopped. */
export function namesHeldSecret(
  { records: { values: record } }: StagedDeployment,
  values: DeviceValues | undefined,
): boolean {
  if (record?.hold === undefined || record.round === undefined) return false;
  const [rolledOut, stable] = [setOf(record.round.versions), setOf(stableSecrets(record))];
  return Object.values(values?.secrets ?? {}).some((version) => rolledOut.has(version) && !stable.has(version));
}

/**
 * Whether a device got its secrets and labels in their current rollout (round), or in an earlier round that was not yet
 * stable when the current one took over.
 */
export function isInRound({ records }: StagedDeployment, { round = 0 }: Pick<DeviceEntry, "round">): boolean {
  return round >= (records.values?.round?.since ?? Infinity);
}

/**
 * Finds an edit of a device's secrets or labels that no rollout (round) covers yet, and that needs a new one.
 *
 * @param isDue Whether the device must wait for a wave to get its latest values
 */
export function unstagedEdit(
  { records: { values: record } }: StagedDeployment,
  source: ValueSource,
  entry: DeviceEntry,
  latest: DeviceValues | undefined,
  isDue: boolean,
): ValueChange | undefined {
  const changes = changesBetween(entry.document.values, latest, source);
  // Look for a group secret whose newest version is missing from the current rollout's list. Secrets that the device
  // already has are searched too, because only listed versions can ever become stable.
  const unlisted = [...changes, ...changesBetween(undefined, latest, source)].find(({ group, version = "" }) =>
    group !== undefined && !setOf(record?.round?.versions ?? []).has(version) &&
    source.catalog.ofVersion(version)?.versions[0]?.version === version
  );
  // An edit can join the running rollout of secrets and labels only if that rollout has not reached the device yet.
  // Otherwise the device's earlier success would count for values that it has never run.
  const mayJoin = record !== undefined && !isStable(record) && entry.round !== record.round?.id &&
    !listedIn(record).taken.has(source.id);
  const edit = unlisted ?? (isDue && !mayJoin ? changes[0] ?? lostValue(entry, source) : undefined);
  return edit && defined({ ...edit, version: undefined });
}

/**
 * Makes up an edit for a device that runs secrets or labels which are no longer stored. The real edit is unknown, but a
 * rollout of the latest values needs an edit to name.
 */
function lostValue({ document }: DeviceEntry, { id: device }: ValueSource): ValueChange {
  const { labels: [label = ""], secrets: [secret] } = namedBy(document.podmanV0);
  if (secret === undefined) return { type: "label", name: label, device };
  return { type: "secret", name: secret, device, action: "removed" };
}

/**
 * Creates the round that rolls out an edit.
 *
 * All the versions that a round lists become stable together. So if a whole group goes offline just after the round has
 * begun, and another group's secret passes, the offline devices get an untried value when they return.
 *
 * @param present The groups that have a device online. Another group's secret gets its own round when a device returns
 */
export function nextRound(
  { records: { values: record }, resource: { spec } }: StagedDeployment,
  change: ValueChange,
  catalog: SecretCatalog,
  present: ReadonlySet<string>,
  nowMs: number,
): ValueRound {
  const round = record?.round;
  const id = Math.max(Math.floor(nowMs), round?.id ?? 0) + 1;
  const listedNames = round?.versions.flatMap((version) => catalog.ofVersion(version)?.name ?? []) ?? [];
  const names = new Set([...namedBy(spec.podmanV0).secrets, ...listedNames, change.name]);
  const earlier = stableSecrets(record);
  const versions = [...names].flatMap((name) => [...catalog.ofGroups(name)]).flatMap(({ group = "", versions }) => {
    const isTried = present.has(group) || group === change.group;
    return versions.find(({ version }) => isTried || setOf(earlier).has(version))?.version ?? [];
  });
  return {
    id,
    // `since` is the id of the oldest round (rollout of values) that has not proved stable. If the previous round's
    // record is lost, 1 covers all rounds, because any of them may have sent a bad value.
    since: isStable(record) ? id : round?.since ?? 1,
    revision: spec.revision ?? 1,
    change,
    versions,
    earlier,
  };
}

export function valuesChange(deployment: StagedDeployment, round: ValueRound): Change {
  const { records: { version: record }, resource } = deployment;
  const hasWorked = record?.cohorts?.some(({ succeeded, wave }) => wave > 1 || succeeded.length > 0) ?? false;
  return {
    ...deploymentChange(resource),
    subject: subjectOf(deploymentChange(resource).uid, "values"),
    title: `the ${valueChangeText(round.change)}`,
    identity: sha256Hex(`values ${round.id}`),
    content: `values.${round.since}`,
    summary: undefined,
    // Devices may have received these secrets and labels together with a new workload, leaving none to update. If that
    // workload has worked, it has tested them too, so this rollout may succeed without any devices.
    needsNoTargets: hasWorked || isStableVersion(deployment),
  };
}
