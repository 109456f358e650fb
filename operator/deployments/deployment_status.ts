/**
 * The status of a deployment.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { FleetDeploymentSpec, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { workloadProblems } from "../../contracts/containers/workload_rules.ts";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { type ConditionInput, nextConditions, stalledCondition } from "../../fleet/resources/conditions.ts";
import type { DeploymentFigures, DeploymentSurvey } from "../../fleet/deployments/figures.ts";
import type { DeviceState } from "../../fleet/devices/health/device_state.ts";
import { nextLastOutage } from "../../fleet/liveness/downtime.ts";
import { isDeploymentOut } from "../../fleet/status/outages.ts";
import { removalConditions } from "../../fleet/deployments/removal_advice.ts";
import { rolloutConditions } from "../../fleet/rollout/conditions.ts";

/** How long after the start of its rollout a deployment must be ready on a device to have run well, in ms. */
const RUNS_WELL_AFTER_MS = 3_600_000;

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
  const hasRun = hasRunWell(previous, facts);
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
    failedReruns: facts.failedReruns,
    savedEdits: facts.savedEdits,
    kills: facts.kills,
    cutAtShutdown: facts.cutAtShutdown,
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

/**
 * Whether the deployment has ever run well: a workload was stable, or was ready on some device an hour after its
 * rollout began. Spare devices that are switched off can keep every workload from becoming stable.
 */
function hasRunWell(previous: FleetDeploymentStatus | undefined, { counts, given, nowMs }: DeploymentStatusFacts) {
  // `lastGoodGeneration` disappears if its workload later proves faulty, so the previous verdict stands.
  if (previous?.hasRun || given?.lastGoodGeneration !== undefined) return true;
  const hasLasted = (ready = 0, rollout?: RolloutStatus) =>
    ready > 0 && rollout !== undefined && nowMs - Date.parse(rollout.startedAt) >= RUNS_WELL_AFTER_MS;
  // No event marks the end of the hour, so the next status may already be that of the outage. The previous status was
  // true until now.
  return hasLasted(counts.ready, given?.rollout) || hasLasted(previous?.ready, previous?.rollout);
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
