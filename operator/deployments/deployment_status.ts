/**
 * The status of a deployment.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { FleetDeploymentSpec, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { workloadProblems } from "../../contracts/containers/workload_rules.ts";
import { type ConditionInput, nextConditions, stalledCondition } from "../../fleet/resources/conditions.ts";
import type { DeploymentFigures, DeploymentSurvey } from "../../fleet/deployments/figures.ts";
import type { DeviceState } from "../../fleet/devices/device_state.ts";
import { nextLastOutage } from "../../fleet/liveness/downtime.ts";
import { isDeploymentOut } from "../../fleet/status/outages.ts";
import { removalConditions } from "../../fleet/deployments/removal_advice.ts";
import { rolloutConditions } from "../../fleet/rollout/conditions.ts";

/** The inputs of a deployment's status. */
export interface DeploymentStatusFacts extends Partial<DeploymentSurvey> {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: FleetDeploymentSpec;
  readonly counts: DeploymentFigures;
  /** Whether the operator process is still adding the deployment to devices, or removing it from them. */
  readonly placing: boolean;
  /** The state of the healthiest device that the deployment targets. Defaults to `up`. */
  readonly bestState?: DeviceState;
  /** Fields that are copied into the status unchanged. */
  readonly given?: Partial<FleetDeploymentStatus>;
}

/** Computes a deployment's status: counts, the latest error, and conditions that say in one line what is stuck. */
export function nextDeploymentStatus(
  previous: FleetDeploymentStatus | undefined,
  facts: DeploymentStatusFacts,
): FleetDeploymentStatus {
  const { counts: { targets, ready, failed, pending, waiting }, generation, nowMs } = facts;
  const { bestState = "up", unhealthy = 0 } = facts;
  // `hasRun` says that some version of the deployment was once stable. Keep it from the previous status, because
  // `lastGoodGeneration` can disappear if that version later proves faulty.
  const hasRun = previous?.hasRun === true || facts.given?.lastGoodGeneration !== undefined;
  const isOut = isDeploymentOut({ down: unhealthy, targets, hasRun, bestState });
  const last = facts.tally?.lastFailure;
  return defined({
    targets,
    ready,
    failed,
    pending,
    waiting: waiting || undefined,
    // If any device has failed, write even a 0, which says that no online device is unhealthy despite the failures. A
    // missing field would look like a status from an older version of the operator.
    unhealthy: unhealthy + failed > 0 ? unhealthy : undefined,
    outageSince: isOut ? previous?.outageSince ?? new Date(nowMs).toISOString() : undefined,
    lastOutage: nextLastOutage(previous ?? {}, isOut, nowMs),
    hasRun: hasRun || undefined,
    lastError: facts.tally?.lastError,
    lastFailure: last && defined({ device: last.device, serving: last.serving }),
    secretProblems: facts.secretProblems,
    window: facts.window,
    ...facts.given,
    conditions: nextConditions(previous?.conditions, deploymentConditions(facts), nowMs, generation),
    observedGeneration: generation,
  });
}

function deploymentConditions(facts: DeploymentStatusFacts): ConditionInput[] {
  const { counts: { due, failed, pending, ready, targets, waiting }, isUnderWay = false, placing, spec } = facts;
  // Mark the deployment as stalled if devices have failed and its workload is invalid. The Kubernetes API server can
  // let such a workload through, and no retry can fix it. Other failures stall the deployment only if they stop the
  // rollout, because devices retry.
  const [problem] = failed > 0 ? workloadProblems(spec.podmanV0, "spec.podmanV0") : [];
  const invalid = problem === undefined ? [] : [stalledCondition("InvalidWorkload", problem.message)];
  const counted = `${ready} of ${targets} targets are ready${placing ? ", and placement is still in progress" : ""}`;
  const removal = placing ? [] : removalConditions(facts.given?.retained, targets);
  return rolloutConditions({
    noun: "deployment",
    spec,
    rollout: facts.given?.rollout,
    isPlacing: placing,
    isRemovalPending: removal.length > 0,
    counts: { targets, succeeded: ready, failed, changing: pending - waiting, waiting },
    isUnderWay,
    areOthersAway: due === 0 && failed === 0,
    texts: {
      ready: targets === 0 && !placing ? "it is placed on no device" : counted,
      progress: `${pending} pending${failed === 0 ? "" : `, ${failed} failed`}`,
    },
  }, [degradedCondition(facts), ...removal, ...invalid]);
}

function degradedCondition({ counts: { failed } }: DeploymentStatusFacts): ConditionInput {
  if (failed === 0) {
    return { type: "Degraded", status: "False", reason: "NoFailures", message: "no target has failed" };
  }
  return { type: "Degraded", status: "True", reason: "DevicesFailed", message: `${failed} failed` };
}
