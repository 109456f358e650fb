/**
 * Decides whether a container may start yet. Has no side effects.
 *
 * At boot, Podman would start all containers at once, regardless of their dependencies. So a container with
 * dependencies gets a restart policy that does not start it at boot. The agent starts it instead, even without NATS.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { LABELS } from "../container_labels.ts";
import type { Workload } from "../kept_workloads.ts";
import { belongsTo, containerOf, type Owned } from "./deployment_record.ts";
import { hasEnded, hasSucceeded, type SlotPlan } from "./plan_slots.ts";

type Dependency = NonNullable<WorkloadContainer["dependsOn"]>[number];

/**
 * Postpones the start of each container whose dependencies are not ready. Its other steps, such as creating it, stay in
 * the plan.
 *
 * @param rerunning The names of the jobs that have to run once more. Their earlier success does not count until then
 */
export function inStartOrder(
  slots: readonly SlotPlan[],
  workload: Workload,
  own: readonly Owned[],
  rerunning: readonly string[],
): SlotPlan[] {
  const known = [...own, ...presentIn(slots)];
  return slots.map((slot) => {
    if (rerunning.includes(slot.owner.container)) return { ...slot, awaitsOthers: true };
    const steps = slot.steps.filter(({ kind }) => kind !== "start");
    if (slot.wanted === undefined || steps.length === slot.steps.length) return slot;
    const mustWait = awaitedBy(slot.wanted, workload, known).length > 0 ||
      awaitsRerun(slot.wanted, workload, rerunning);
    return mustWait ? { ...slot, steps, awaitsOthers: true } : slot;
  });
}

/**
 * Lists the containers that these plans treat as existing. That includes a finished one-off job whose damaged container
 * the agent has removed.
 */
export function presentIn(slots: readonly SlotPlan[]): Owned[] {
  return slots.flatMap(({ owner, state }) => state.kind === "present" ? [{ owner, container: state.container }] : []);
}

/**
 * The names of the dependencies that a container still waits for.
 *
 * @param own The deployment's containers. Only those created from the specs in `workload` can satisfy a dependency
 */
export function awaitedBy({ dependsOn = [] }: WorkloadContainer, workload: Workload, own: readonly Owned[]): string[] {
  const isMet = (dependency: Dependency) =>
    own.some((one) => {
      const wanted = one.owner.container === dependency.name ? containerOf(workload, one.owner) : undefined;
      return wanted !== undefined && meets(one.container, wanted, dependency) && belongsTo(workload, one);
    });
  const required = dependsOn.filter(({ name }) => !workload.skippedJobs?.includes(name));
  return required.filter((dependency) => !isMet(dependency)).map(({ name }) => name);
}

/** The names of the containers that `name` depends on, directly or through others. */
export function dependenciesOf(name: string, containers: readonly WorkloadContainer[]): Set<string> {
  const found = new Set([name]);
  for (const next of found) {
    for (const dependency of containers.find((one) => one.name === next)?.dependsOn ?? []) found.add(dependency.name);
  }
  found.delete(name);
  return found;
}

/** Whether a container has to wait for one of the `rerunning` jobs, which it may depend on through other containers. */
export function awaitsRerun({ name }: WorkloadContainer, workload: Workload, rerunning: readonly string[]): boolean {
  return rerunning.some((job) => dependenciesOf(name, workload.containers).has(job));
}

/** Finds the running containers whose first successful health check one of the `waiting` containers needs. */
export function awaitedChecks(waiting: readonly SlotPlan[], listed: readonly EngineContainer[]): EngineContainer[] {
  const isAwaited = ({ labels }: EngineContainer) =>
    waiting.filter(({ owner }) => owner.deploymentId === labels[LABELS.deploymentId])
      .flatMap(({ wanted }) => wanted?.dependsOn ?? [])
      .some(({ condition, name }) => condition === "healthy" && name === labels[LABELS.container]);
  return listed.filter((one) => one.phase === "running" && one.health === "starting" && isAwaited(one));
}

function meets(container: EngineContainer, wanted: WorkloadContainer, { condition }: Dependency): boolean {
  if (condition === "completed") return hasSucceeded(container);
  if (condition === "healthy") return container.phase === "running" && container.health === "healthy";
  return container.phase === "running" || hasEnded(container, wanted);
}
