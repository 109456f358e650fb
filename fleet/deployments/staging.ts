/**
 * Which workload a device gets while a change is rolled out, and which workloads count as good.
 *
 * A device moves only forward: to the present workload when its turn comes, and until then to the last good one if it
 * has an older one or none. It keeps a change that another has overtaken, because the last good workload may not read
 * the data that this one has written.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import {
  GOOD_WORKLOADS_MAX,
  RAN_WELL_MAX,
  type StagedEntry,
  workloadIdentity,
  workloadVersion,
} from "../../contracts/deployment_rollout.ts";
import type { DesiredDeployment, FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { type Gate, isPastWaves, listedIn } from "../rollout/gate.ts";
import type { Verdict } from "../rollout/verdict.ts";
import { presentEntry } from "./entries.ts";
import {
  deploymentChange,
  deploymentEntrant,
  isGoodChange,
  isGoodWorkload,
  isOnlyValues,
  isUntaken,
  ranWell,
  type StagedDeployment,
  takenGeneration,
  type WorkloadView,
} from "./rollout.ts";

/** What becomes of a device's entry. Without `put` or `withdraw` it stays as it is, or stays absent. */
export interface Assignment {
  readonly put?: StagedEntry;
  readonly withdraw?: true;
  /** What the rollout's record must still say for this to be right. */
  readonly reliesOn?: "open" | "closed";
}

export interface AssignmentFacts extends WorkloadView {
  readonly gate: Gate;
  /** Whether the device has no generation: it is new, or its desired state was lost or restored. */
  readonly isUncounted: boolean;
  readonly record: RolloutRecord | undefined;
}

/** The workload of the devices that wait. There is none if the deployment has gone back to it, or is still at it. */
function interimOf(deployment: StagedDeployment): DesiredDeployment | undefined {
  return isGoodChange(deployment) ? undefined : deployment.good[0];
}

/** Whether it is a device's turn, and whether it is known not to be. */
export function turnState({ resource }: StagedDeployment, { gate }: AssignmentFacts) {
  const { paused = false } = resource.spec;
  return { isOpen: gate === "open" && !paused, isClosed: paused || (gate !== "open" && gate !== "undecided") };
}

/** Decides for a device on which the deployment is placed, and which is not on hold. */
export function assignWorkload(deployment: StagedDeployment, facts: AssignmentFacts): Assignment {
  const { resource, resource: { spec: { paused = false, rollBack } }, workloadGeneration } = deployment;
  const { device, entry, report } = facts;
  const hasChange = entry?.identity === deploymentChange(resource).identity;
  const { isClosed, isOpen } = turnState(deployment, facts);
  const interim = interimOf(deployment);
  const given = (document: DesiredDeployment): StagedEntry => {
    const past = ranWell(deployment, facts).slice(0, RAN_WELL_MAX);
    // After a restore a generation can come twice, and the report on one would pass for that on the other.
    const generation = document.generation + Number(document.generation === entry?.generation);
    const retried = entry?.version === workloadVersion(document.podmanV0) ? takenGeneration(facts) : undefined;
    return defined({ ...document, generation, ranWell: past.length > 0 ? past : undefined, retried });
  };

  if (entry === undefined && report?.generation !== undefined) {
    const running = reportedWorkload(deployment, report.generation, mayHaveChange(deployment, facts));
    const isPresent = running !== undefined && workloadIdentity(running) === deploymentChange(resource).identity;
    if (isPresent) return { put: running };
    if (!isOpen && facts.isUncounted) {
      // A backup brings back old reports and statuses, but no heartbeat. A device without one may have moved on.
      return running !== undefined && facts.heartbeatAtMs !== undefined ? { put: running } : {};
    }
  }
  if (isOpen && !hasChange && (device.status?.liveness === "Online" || canTakeBack(deployment, facts))) {
    // A report on that generation is from before a restore.
    const generation = workloadGeneration + Number(workloadGeneration === report?.generation);
    return { put: given(presentEntry(resource, generation)), reliesOn: "open" };
  }
  // A device that has lost its place must not start when it comes back. One that runs the workload already keeps it.
  const runsIt = takenGeneration(facts) !== undefined && report?.phase !== "failed";
  if (isClosed && isUntaken(facts) && !runsIt && !isGoodWorkload(deployment, entry?.version)) {
    if (interim !== undefined && entry?.ranWell[0] === workloadVersion(interim.podmanV0)) {
      return { put: given(interim), reliesOn: "closed" };
    }
  }
  if (isClosed && isUntaken(facts) && report === undefined && entry?.ranWell.length === 0) {
    if (interim === undefined) return { withdraw: true, reliesOn: "closed" };
    if (entry.version !== workloadVersion(interim.podmanV0)) return { put: given(interim), reliesOn: "closed" };
  }
  if (hasChange) {
    const { document, generation, ranWell: past, retried } = entry;
    const wanted = presentEntry(resource, generation);
    if (document.rollBack === rollBack && document.name === wanted.name && document.schema === wanted.schema) return {};
    return { put: defined({ ...wanted, ranWell: past.length > 0 ? [...past] : undefined, retried }) };
  }
  if (!isClosed || interim === undefined) return {};
  // Its entry and its report were both lost. It reports again, and must not go back meanwhile.
  if (entry === undefined && facts.isUncounted && hasTaken(facts)) return {};
  const isBehind = entry === undefined ||
    (!paused && entry.generation < interim.generation && entry.version !== workloadVersion(interim.podmanV0));
  return isBehind ? { put: given(interim), reliesOn: "closed" } : {};
}

/** Whether an offline device can be given the change: only if a hold could still return it to what it runs. */
function canTakeBack(deployment: StagedDeployment, facts: AssignmentFacts): boolean {
  const interim = interimOf(deployment);
  if (isGoodWorkload(deployment)) return true;
  // It may be silent because of this workload. A retry can wait until it is back.
  const { content } = deploymentChange(deployment.resource);
  if (facts.entry?.version === content && takenGeneration(facts) !== undefined) return false;
  if (facts.report === undefined) return facts.entry === undefined || isUntaken(facts);
  return interim !== undefined && ranWell(deployment, facts)[0] === workloadVersion(interim.podmanV0);
}

/** Whether the record lists the device as having started the change. */
export function hasTaken({ device, record }: AssignmentFacts): boolean {
  return record !== undefined && listedIn(record).taken.has(device.metadata.name);
}

/**
 * Whether a device's report may be believed if it names the present generation. After a restore, a new change can reuse
 * the number of one that the devices run. A record that has seen the change begin knows who has had it.
 */
function mayHaveChange(deployment: StagedDeployment, facts: AssignmentFacts): boolean {
  const { record } = facts;
  if (isGoodWorkload(deployment) || hasTaken(facts)) return true;
  if (record === undefined) return false;
  return isPastWaves(record, deploymentEntrant(deployment, facts).cohort) || record.content?.since === undefined;
}

/** The entry that a device has lost, if the generation in its report still says which that was. */
function reportedWorkload(
  deployment: StagedDeployment,
  generation: number,
  mayBePresent: boolean,
): DesiredDeployment | undefined {
  const { good, resource, workloadGeneration } = deployment;
  const isPresent = generation >= workloadGeneration && generation <= resourceIdentity(resource.metadata).generation;
  if (isPresent) return mayBePresent ? presentEntry(resource, generation) : undefined;
  return good.find((entry) => entry.generation === generation);
}

/** The good workloads after a verdict on the present one. The same list if nothing changes. */
export function nextGoodWorkloads(deployment: StagedDeployment, verdict: Verdict): readonly DesiredDeployment[] {
  const { good, resource, workloadGeneration } = deployment;
  // A bad secret says nothing against the workload.
  if (verdict === "bad" && isOnlyValues(deployment)) return good;
  const at = good.findIndex(({ podmanV0 }) => workloadVersion(podmanV0) === workloadVersion(resource.spec.podmanV0));
  // Going back abandons what came later. Otherwise devices that wait for the next change would get what was undone.
  const others = good.slice(at + 1);
  if (verdict === "bad") return at === -1 ? good : others;
  if (verdict === undefined || isLastGood(deployment)) return at > 0 ? good.slice(at) : good;
  return [presentEntry(resource, workloadGeneration), ...others].slice(0, GOOD_WORKLOADS_MAX);
}

/** Whether the present workload and revision has been rolled out well. */
export function isLastGood({ good: [last], resource }: StagedDeployment): boolean {
  return last !== undefined && workloadIdentity(last) === deploymentChange(resource).identity;
}

/** The generation whose entries hold the last good workload, if no list of good workloads is stored. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // An operator without rollouts gave its last spec to every device.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}
