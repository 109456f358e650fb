/**
 * Rolls out edits to the secrets and labels that a deployment uses, by the same rules as any other change. Each such
 * rollout is called a *round*. An edit for a single device needs no new round if the running round has not reached that
 * device yet.
 *
 * If a whole group is offline, its new secret gets a round of its own when a device of the group returns.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type DeviceEntry, stableSecrets, type ValueRound } from "../../contracts/deployments/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { type DeviceValues, valuesDigest } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { isStable } from "../../contracts/rollouts/rollout_record.ts";
import { memoize } from "../../lib/memoize.ts";
import type { Change } from "../rollout/change.ts";
import { listedIn } from "../rollout/gate.ts";
import { sameJson } from "../resources/same_json.ts";
import { type SecretCatalog, valueChangeText } from "../secrets/catalog.ts";
import { changesBetween, latestValues, namedBy, valuesBeforeWave, type ValueSource } from "../secrets/device_values.ts";
import { isBroken } from "./reports.ts";
import {
  deploymentChange,
  isStableVersion,
  type StagedDeployment,
  subjectOf,
  type WorkloadView,
} from "./staged_deployment.ts";

/**
 * Converts a list of secret versions to a cached set. The list is searched for every device, and can be long: a secret
 * can be set for thousands of groups.
 */
const setOf = memoize((versions: readonly string[]) => new Set(versions));

/**
 * Returns two versions of the secrets and labels that a device's containers use. The device gets `stable` until a
 * rollout reaches it, and `latest` from then on.
 */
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
 * Chooses the secrets and labels to send to a device along with its containers. The device normally keeps those that it
 * has, and otherwise gets the latest stable versions.
 *
 * After a restore from a backup, the device's versions can be unknown, and could be newer than the stable ones. To
 * avoid a downgrade, the device then gets the newest versions. While their rollout is held, a working device waits, and
 * a broken device gets the stable versions so that its fix is not delayed. A device that reports the newest versions
 * keeps them, because they may not be what broke it.
 */
export function valuesWith(
  deployment: StagedDeployment,
  { entry, report, source, unknown }: WorkloadView,
  workload: PodmanV0,
): DeviceValues | undefined {
  const { isSecretInUse, records } = deployment;
  if (unknown) {
    const { latest, stable } = valuesFor(deployment, source, workload, undefined);
    const hasLatest = report?.values === valuesDigest(latest);
    return !hasLatest && isBroken(report) && namesHeldSecret(deployment, latest) ? stable : latest;
  }
  const { labels, secrets } = namedBy(workload);
  if (labels.length + secrets.length === 0) return undefined;
  if (source === undefined) return entry?.document.values;
  return valuesBeforeWave(workload, source, setOf(stableSecrets(records.values)), entry?.document, isSecretInUse);
}

/**
 * Whether the spec's workload would bring a device a secret that is not stable, and that the device does not report.
 * That happens only after a restore: see {@link valuesWith}. The device then needs its turn in the secret's round too.
 */
export function bringsUntriedValues(deployment: StagedDeployment, view: WorkloadView): boolean {
  if (view.unknown === undefined) return false;
  const { podmanV0 } = deployment.resource.spec;
  const values = valuesWith(deployment, view, podmanV0);
  const { stable } = valuesFor(deployment, view.source, podmanV0, undefined);
  return !sameJson(values, stable) && valuesDigest(values) !== view.report?.values;
}

/**
 * Returns the secrets and labels that a device without an entry reports, if they are the latest and are not stable.
 * Such a device took them in a round that a restore has forgotten, so it belongs to their new round.
 */
export function reportedUntriedValues(deployment: StagedDeployment, view: WorkloadView): DeviceValues | undefined {
  const { entry, report, source, unknown } = view;
  if (entry !== undefined || unknown === undefined) return undefined;
  const { latest, stable } = valuesFor(deployment, source, deployment.resource.spec.podmanV0, undefined);
  return !sameJson(latest, stable) && valuesDigest(latest) === report?.values ? latest : undefined;
}

/**
 * Whether a device is new, and must get no workload yet because its `values` would have a secret whose rollout is held.
 * A new device gets the stable workload without waiting for a wave, so nothing else keeps that secret from it.
 */
export function awaitsHeldSecret(
  deployment: StagedDeployment,
  { entry, report }: WorkloadView,
  values: DeviceValues | undefined,
): boolean {
  return entry === undefined && report === undefined && namesHeldSecret(deployment, values);
}

/**
 * Whether a new device gets a stable workload with an untried secret, because the secret's stable value is out of use.
 * The device then tests that secret, and belongs to its round.
 */
export function joinsRound(
  deployment: StagedDeployment,
  { entry, source, unknown }: WorkloadView,
  { podmanV0, values, version }: DesiredDeployment,
): boolean {
  if (entry !== undefined || unknown !== undefined || !isStableVersion(deployment, version)) return false;
  const { stable } = valuesFor(deployment, source, podmanV0, undefined);
  return !sameJson(values, stable) && namesUntriedSecret(deployment, values);
}

/** Whether `values` contain a suspect version of a secret: one whose rollout was held before it became stable. */
function namesHeldSecret(deployment: StagedDeployment, values: DeviceValues | undefined): boolean {
  return deployment.records.values?.hold !== undefined && namesUntriedSecret(deployment, values);
}

/** Whether `values` contain a version of a secret that is being rolled out, and is not stable yet. */
function namesUntriedSecret(
  { records: { values: record } }: StagedDeployment,
  values: DeviceValues | undefined,
): boolean {
  if (record?.round === undefined) return false;
  const [rolledOut, stable] = [setOf(record.round.versions), setOf(stableSecrets(record))];
  return Object.values(values?.secrets ?? {}).some((version) => rolledOut.has(version) && !stable.has(version));
}

/**
 * Whether the current round (a rollout of secrets and labels) has reached a device. A round can replace unfinished
 * earlier rounds. A device that one of those rounds reached also counts as reached.
 */
export function isInRound({ records }: StagedDeployment, { round = 0 }: Pick<DeviceEntry, "round">): boolean {
  return round >= (records.values?.round?.since ?? Infinity);
}

/**
 * Finds an edit of a device's secrets or labels that no rollout covers yet. Such an edit needs a new rollout.
 *
 * @param isDue Whether the device is waiting for a rollout to bring it newer secrets or labels
 */
export function unstagedEdit(
  { records: { values: record } }: StagedDeployment,
  source: ValueSource,
  entry: Pick<DeviceEntry, "document" | "round">,
  latest: DeviceValues | undefined,
  isDue: boolean,
): ValueChange | undefined {
  const changes = changesBetween(entry.document.values, latest, source);
  // A round lists the versions of group secrets that it tests. Find a secret whose newest version is not on the current
  // round's list. Check even the versions that the device already has, because only a round can make a version stable.
  const unlisted = [...changes, ...changesBetween(undefined, latest, source)].find(({ group, version = "" }) =>
    group !== undefined && !setOf(record?.round?.versions ?? []).has(version) &&
    source.catalog.ofVersion(version)?.versions[0]?.version === version
  );
  // An edited secret or label can join the rollout that is under way, unless that rollout has already updated the
  // device. Such a device is testing the old values, and its success would wrongly count for the edited ones.
  const mayJoin = record !== undefined && !isStable(record) && entry.round !== record.round?.id &&
    !listedIn(record).taken.has(source.id);
  const edit = unlisted ?? (isDue && !mayJoin ? changes[0] ?? lostValue(entry, source) : undefined);
  return edit && defined({ ...edit, version: undefined });
}

/**
 * Makes up an edit of one of the workload's secrets or labels, because a round must name the edit that caused it. The
 * real edit is normally found by comparing the device's old and new values. That fails if the old values were lost.
 */
function lostValue({ document }: Pick<DeviceEntry, "document">, { id: device }: ValueSource): ValueChange {
  const { labels: [label = ""], secrets: [secret] } = namedBy(document.podmanV0);
  if (secret === undefined) return { type: "label", name: label, device };
  return { type: "secret", name: secret, device, action: "removed" };
}

/**
 * Creates the record for rolling out an edited secret or label. It lists the versions of the secrets to be tested.
 *
 * Known limit: all listed versions become stable together. Suppose that a rollout lists new secrets for groups A and B,
 * and all of group A then goes offline. When B's secret passes, A's becomes stable too, so A's devices get an untested
 * secret when they reconnect.
 *
 * @param present The groups with a device online. An offline group's secret is rolled out later, when one of its
 * devices reconnects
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
    // `since` is the id of the first round in the current series of unproven rounds. A new series starts after a round
    // becomes stable. If the previous round's record is lost, use 1: any earlier round could have sent a bad value.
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
    listsEarlier: false,
    summary: undefined,
    // New secrets and labels can reach the devices together with new containers, whose rollout then tests both. That
    // can leave the rollout of the secrets and labels with no device to update. It can still succeed, once the
    // containers have worked.
    needsNoTargets: hasWorked || isStableVersion(deployment),
  };
}
