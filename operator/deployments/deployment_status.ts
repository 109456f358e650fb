/**
 * The status of a deployment.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { FleetDeploymentSpec, FleetDeploymentStatus } from "../../contracts/fleet_deployment.ts";
import type { RolloutStatus } from "../../contracts/rollout.ts";
import type { SecretProblem, ValueChange } from "../../contracts/value_change.ts";
import { workloadProblems } from "../../contracts/workload_rules.ts";
import {
  acceptedCondition,
  type ConditionInput,
  nextConditions,
  offlineTargetsLeft,
  stalled,
} from "../../fleet/conditions.ts";
import type { DeploymentFigures } from "../../fleet/deployments/deployment_counts.ts";
import { heldCondition, holdInForce, stalledByHold, unproven, unprovenState } from "../../fleet/rollout/conditions.ts";
import { waveText } from "../../fleet/rollout/waves.ts";

/** The inputs of a deployment's status. */
export interface DeploymentStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: FleetDeploymentSpec;
  readonly counts: DeploymentFigures;
  /** Whether some affected devices have not been reconciled since the spec changed. */
  readonly placing: boolean;
  readonly rollout?: RolloutStatus;
  /** Whether an online target has started and not finished. */
  readonly isUnderWay?: boolean;
  readonly workloadGeneration?: number;
  readonly lastGoodGeneration?: number | undefined;
  readonly lastError?: string | undefined;
  readonly valueChange?: ValueChange | undefined;
  readonly secretProblems?: SecretProblem[] | undefined;
}

/** Counts, the latest error, and conditions that say in one line what is stuck. */
export function nextDeploymentStatus(
  previous: FleetDeploymentStatus | undefined,
  facts: DeploymentStatusFacts,
): FleetDeploymentStatus {
  const { counts: { targets, ready, failed, pending, waiting, due }, generation, lastError, nowMs, rollout, spec } =
    facts;
  const hold = holdInForce(rollout, ready, targets);
  // One target must be ready, or nothing would show that the containers work.
  const isOnlyOfflineLeft = spec.waitForOffline === false && pending > 0 && due === 0 && !facts.placing && ready > 0 &&
    failed === 0 && hold === undefined && unprovenState(rollout) === undefined;
  // Devices try again, so a failure is final only if it holds the rollout, or if the workload breaks a rule that the
  // API server does not check.
  const [problem] = failed > 0 ? workloadProblems(spec.podmanV0, "spec.podmanV0") : [];
  const final = problem === undefined
    ? stalledByHold(hold, { failed, underWay: Number(facts.isUnderWay ?? false) })
    : stalled("InvalidWorkload", problem.message);
  const stated = [
    acceptedCondition(spec, "deployment"),
    isOnlyOfflineLeft ? offlineTargetsLeft(readyCondition(facts).message) : readyCondition(facts),
    progressing(facts),
    degraded(facts),
    heldCondition(hold, "deployment"),
    ...final === undefined ? [] : [final],
  ];
  return defined({
    targets,
    ready,
    failed,
    pending,
    waiting: waiting || undefined,
    lastError,
    rollout,
    workloadGeneration: facts.workloadGeneration,
    lastGoodGeneration: facts.lastGoodGeneration,
    valueChange: facts.valueChange,
    secretProblems: facts.secretProblems,
    conditions: nextConditions(previous?.conditions, stated, nowMs, generation),
    observedGeneration: generation,
  });
}

function readyCondition({ counts: { targets, ready }, placing, rollout }: DeploymentStatusFacts): ConditionInput {
  const done = targets > 0 && ready === targets && !placing;
  const reason = placing ? "Placing" : targets === 0 ? "NoTargets" : done ? "AllReady" : "NotAllReady";
  const message = targets === 0 && !placing
    ? "it is placed on no device"
    : `${ready} of ${targets} targets are ready${placing ? ", and placement is still in progress" : ""}`;
  return (done ? unproven(rollout) : undefined) ?? { type: "Ready", status: done ? "True" : "False", reason, message };
}

function progressing({ counts, placing, rollout, spec }: DeploymentStatusFacts): ConditionInput {
  const { failed, pending, ready, waiting } = counts;
  const waves = waiting > 0 && rollout?.openedAt !== undefined ? rollout.waves ?? [] : [];
  const message = [
    `${pending} pending${failed === 0 ? "" : `, ${failed} failed`}`,
    ...waves.map(waveText),
  ].join("; ");
  if (placing) return { type: "Progressing", status: "True", reason: "Placing", message };
  if (pending > waiting) return { type: "Progressing", status: "True", reason: "Pending", message };
  if (spec.paused) return { type: "Progressing", status: "False", reason: "Paused", message };
  if (pending > 0 && rollout?.hold) return { type: "Progressing", status: "False", reason: "Held", message };
  if (ready > 0 && unprovenState(rollout) === "Soaking") {
    return { type: "Progressing", status: "True", reason: "Soaking", message };
  }
  if (pending > 0) return { type: "Progressing", status: "True", reason: "Waiting", message };
  return { type: "Progressing", status: "False", reason: "NothingLeft", message };
}

function degraded({ counts: { failed } }: DeploymentStatusFacts): ConditionInput {
  if (failed === 0) {
    return { type: "Degraded", status: "False", reason: "NoFailures", message: "no target has failed" };
  }
  return { type: "Degraded", status: "True", reason: "DevicesFailed", message: `${failed} failed` };
}
