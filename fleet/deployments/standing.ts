/**
 * Works out a device's progress and health for one deployment. Rollout decisions, status counts, device lists and
 * previews all use the result.
 *
 * The operator writes an *entry* for each device, and the device answers with a *report*. An entry has two *parts*,
 * each with its own rollout: the version of the workload, and the device's values, which are its secrets and labels.
 *
 * | An entry is | if |
 * |---|---|
 * | answered | the device's report is about its workload and its values |
 * | undelivered | it is not answered, and the device has been offline since before it was written |
 * | ready, failed | it is answered, and the report says so |
 * | pending | it is neither ready nor failed |
 *
 * `blame.ts` says whose fault a failure is. After a restore, `recovery.ts` may mark a part as `unknown`: the device
 * runs something, but no record says what.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { gateOf } from "../rollout/gate.ts";
import type { Outcome } from "../rollout/tally.ts";
import { cohortName, isPresent, type Target } from "../rollout/target.ts";
import { sameJson } from "../resources/same_json.ts";
import { type DeviceSecretProblem, secretProblemsOf, type ValueSource } from "../secrets/device_values.ts";
import { suspectOf } from "./blame.ts";
import { cutAtShutdown, lastUncuredKillMs } from "./cut_stops.ts";
import { workloadEntry } from "./entries.ts";
import { isDownOn, isUnhealthy } from "./health.ts";
import { areValuesHeld } from "./migration.ts";
import { contentName } from "./ran_well.ts";
import { entryForRound } from "./recovery.ts";
import {
  deploymentOutcome,
  entryState,
  hasAnswered,
  hasWorkload,
  type Report,
  reportedVersion,
  valuesMayFix,
} from "./reports.ts";
import { type Progress, targetOf } from "./rollout_target.ts";
import { deploymentChange, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";
import { awaitsHeldSecret, bringsUntriedValues, isInRound, unstagedEdit, valuesFor, valuesWith } from "./values.ts";

export interface DeploymentStanding {
  /** Whether the device is still waiting to be sent the latest workload, secrets or labels. */
  readonly isWaiting: boolean;
  /** Whether the deployment's current containers have succeeded or failed on the device. Undefined while pending. */
  readonly outcome: Outcome | undefined;
  /** Whether the deployment is down on the device, whichever version of the containers the device has. */
  readonly isUnhealthy?: boolean;
  /** Set if a previous job has failed to run again on the device after a rollback. */
  readonly hasFailedRerun?: true;
  /** When the device last saved a local edit, by the broker's clock. Absent if that was long before its report. */
  readonly editSavedAtMs?: number;
  /** When the device last killed a container whose stop timeout has not been raised since, by the broker's clock. */
  readonly killedAtMs?: number;
  /** Set if the device's shutdown would cut a container's stop short. */
  readonly isCutAtShutdown?: true;
  /** The device's progress in the rollout of the workload. Undefined if the deployment no longer targets the device. */
  readonly version?: Target | undefined;
  /** Set if the deployment no longer targets the device, and is about to be removed from it. */
  readonly isLeaving?: boolean;
  /**
   * The device's progress in the rollout of changed secrets and labels. Undefined if that rollout does not affect it.
   */
  readonly values?: Target | undefined;
  /** A change to the device's secrets or labels for which no rollout has started yet. See `unstagedEdit`. */
  readonly edit?: ValueChange | undefined;
  readonly secretProblems?: readonly DeviceSecretProblem[] | undefined;
}

/** A device's standing as far as its secrets and labels decide it. */
interface ValuesStanding extends Pick<DeploymentStanding, "values" | "edit"> {
  readonly hasLatest: boolean;
}

export function standingOf(deployment: StagedDeployment, view: WorkloadView): DeploymentStanding {
  const { resource } = deployment;
  const { device, entry, report, source } = view;
  const version = targetOf(deployment, view, versionProgress(deployment, view));
  const standing = {
    ...workloadStanding(resource, entry, report),
    isUnhealthy: isDownOn(device.status, entry, report),
    version,
    secretProblems: source && secretProblemsOf(resource.spec.podmanV0, source, entry?.document),
    ...cutAtShutdown(resource.spec.podmanV0, device.status).length > 0 && { isCutAtShutdown: true as const },
  };
  if (source === undefined) return standing;
  if (entry === undefined) return { ...standing, ...roundWithoutEntry(deployment, { ...view, source }, version) };

  const { edit, hasLatest, values } = valuesStanding(deployment, view, entry, source);
  // A device that lacks the latest secrets or labels counts as waiting for them. The exception is a failed device whose
  // failure they could not fix: it still counts as failed.
  const staysFailed = standing.outcome?.kind === "failed" && !valuesMayFix(report);
  if (hasLatest || staysFailed) return { ...standing, values, edit };
  return { ...standing, values, edit, isWaiting: true, outcome: undefined };
}

function valuesStanding(
  deployment: StagedDeployment,
  view: WorkloadView,
  entry: DeviceEntry,
  source: ValueSource,
): ValuesStanding {
  const { latest, stable } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const isKnown = view.unknown === undefined;
  const hasLatest = isKnown && sameJson(latest, entry.document.values);
  // The device must wait for its wave to get the latest secrets and labels, unless they are already known to work.
  const areKnownToWork = isKnown && sameJson(latest, stable);
  const needsTurn = !hasLatest && !areKnownToWork;
  const isAvailable = view.device.status?.liveness === "Online" && !view.isOnHold;
  const edit = isAvailable ? unstagedEdit(deployment, source, entry, latest, needsTurn) : undefined;
  const isSent = hasLatest && isInRound(deployment, entry);
  if (!needsTurn && !isSent) return { hasLatest, edit };

  const digest = hasLatest ? entry.values : valuesDigest(latest);
  const progress = valuesProgress(deployment, view, entry, { isSent, digest, edit });
  return { hasLatest, edit, values: targetOf(deployment, view, progress) };
}

/**
 * Makes a device whose entry was lost a target of the round, if its workload would bring it an untried secret. The
 * device joins the round only on its turn for the workload. Otherwise each rollout could fill its wave with devices
 * that wait for the other rollout. A device that has the secret already is in the round from the start.
 */
function roundWithoutEntry(
  deployment: StagedDeployment,
  view: WorkloadView & { readonly source: ValueSource },
  version: Target,
): Pick<DeploymentStanding, "values" | "edit"> {
  const { records, resource, workloadGeneration } = deployment;
  const { spec } = resource;
  const entry = entryForRound(deployment, view);
  if (entry !== undefined) {
    const { edit, values } = valuesStanding(deployment, { ...view, entry, unknown: undefined }, entry, view.source);
    return { edit, values };
  }
  if (!bringsUntriedValues(deployment, view)) return {};
  if (gateOf(records.version, spec, view.device.metadata.name, version) !== "open") return {};
  const document = workloadEntry(resource, spec, workloadGeneration);
  const latest = valuesWith(deployment, view, spec.podmanV0);
  const edit = isPresent(version) ? unstagedEdit(deployment, view.source, { document }, latest, true) : undefined;
  const progress = versionProgress(deployment, view);
  const mustWait = progress.mustWait || edit !== undefined || areValuesHeld(deployment);
  return { values: targetOf(deployment, view, { ...progress, part: "values", mustWait }), edit };
}

function versionProgress(deployment: StagedDeployment, view: WorkloadView): Progress {
  const { paused = false, podmanV0 } = deployment.resource.spec;
  const { device, entry, report } = view;
  const { content, identity } = deploymentChange(deployment.resource);
  const isSent = entry?.identity === identity;
  const nextValues = isSent ? undefined : valuesWith(deployment, view, podmanV0);
  const values = isSent ? entry.values : valuesDigest(nextValues);
  return {
    part: "version",
    isSent,
    isAnswered: isSent && hasWorkload(entry, report),
    isRunning: report !== undefined && reportedVersion(report, [entry]) === content,
    // A device that will get no entry must not take a place or a slot from the devices that can start.
    mustWait: paused || awaitsHeldSecret(deployment, view, nextValues),
    content: contentName(content, values),
    cohort: cohortName(device.status?.arch),
  };
}

/** A device's latest secrets and labels. `edit` is set if they have been edited and no rollout covers that yet. */
interface LatestValues {
  readonly isSent: boolean;
  readonly digest: string | undefined;
  readonly edit: ValueChange | undefined;
}

function valuesProgress(
  deployment: StagedDeployment,
  { device: { status }, report }: WorkloadView,
  entry: DeviceEntry,
  { digest, edit, isSent }: LatestValues,
): Progress {
  // Do not send new secrets or labels while the device is switching to a new workload. If it then failed, nobody could
  // tell which of the two changes was the cause.
  const isInstalling = status?.liveness === "Online" && entryState(entry, report) === "pending";
  const isChangingWorkload = isInstalling && suspectOf(deployment, entry) === "version";
  const isPaused = deployment.resource.spec.paused === true;
  // Editing a secret or label again during its rollout starts a new round. Success with the first edit proves nothing
  // about the second. So devices that got the first edit are judged as a separate set, the cohort `earlier`. Those
  // devices still count towards the first wave's limit of ten.
  const isOfEarlierRound = isSent && entry.round !== deployment.records.values?.round?.id;
  return {
    part: "values",
    isSent,
    isAnswered: isSent && hasAnswered(entry, report),
    isRunning: isSent && report?.values === entry.values,
    mustWait: isPaused || isChangingWorkload || edit !== undefined || areValuesHeld(deployment),
    content: contentName(entry.version, digest),
    cohort: cohortName(status?.arch, isOfEarlierRound ? "earlier" : undefined),
  };
}

/**
 * Works out whether a device is waiting, has succeeded or failed, and is unhealthy. That is enough to count it in the
 * deployment's status. For a device that is no longer targeted, nothing more is computed.
 */
export function workloadStanding(
  deployment: FleetDeployment,
  entry: EntryContent | undefined,
  report: Report | undefined,
): DeploymentStanding {
  const isWaiting = entry?.identity !== deploymentChange(deployment).identity;
  const outcome = isWaiting ? undefined : deploymentOutcome(entry, report);
  const reported = defined({
    hasFailedRerun: report?.hasFailedRerun,
    editSavedAtMs: report?.editSavedAtMs,
    killedAtMs: report?.kills && lastUncuredKillMs(deployment.spec.podmanV0, report.kills),
  });
  return { isWaiting, outcome, isUnhealthy: isUnhealthy(entry, report), ...reported };
}
