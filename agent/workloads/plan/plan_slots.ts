/**
 * Plans the routine care of a deployment's containers, without side effects. The planned steps create, start, repair
 * and rename the containers of the current version, and remove those of other versions.
 *
 * A *slot* is one container name within a deployment, such as `app` in `web`.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { AnonymousVolume, CheckoutRequest, EngineContainer } from "../../podman/port.ts";
import { dnsNamesOf, type Ownership, ownershipOf, podmanName, specDigests } from "../container_labels.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import {
  belongsTo,
  containerOf,
  isNamed,
  type Owned,
  requiredContainers,
  runOf,
  seemsInService,
} from "./deployment_record.ts";

export type Step =
  /**
   * Ensures that the image is on the device. The field `meanwhile` can hold the ID of a stopped container that awaits
   * repair. The agent starts that container, so that the application can run during the pull.
   */
  | {
    readonly kind: "pull";
    readonly image: string;
    /**
     * When to pull. `missing` pulls unless the device has an intact copy of the image. `probe` does the same, but
     * succeeds after the pull even if the image is still damaged. A repair uses `probe` to check that the registry is
     * reachable before it removes a container.
     */
    readonly policy: "missing" | "always" | "never" | "probe";
    readonly meanwhile: string | null;
    /**
     * The ID of the damaged image to repair. The repair proceeds only if every container that shares its damaged layer
     * is being repaired too.
     */
    readonly repairs?: string;
  }
  | { readonly kind: "create"; readonly name: string }
  | { readonly kind: "rename"; readonly id: string; readonly name: string }
  /** Starts a container. A null `id` means the container that an earlier step has created. */
  | { readonly kind: "start"; readonly id: string | null }
  | { readonly kind: "stop"; readonly container: EngineContainer }
  | { readonly kind: "remove"; readonly id: string };

/** The state of a container before the planned steps run. */
type SlotState =
  | { readonly kind: "missing" }
  | { readonly kind: "stale" }
  | { readonly kind: "present"; readonly container: EngineContainer };

export interface SlotPlan {
  /** Identifies the container, as `<deployment UUID>/<container name>`. */
  readonly key: string;
  readonly owner: Ownership;
  /** The desired container. Absent if the container is to be removed. */
  readonly wanted?: WorkloadContainer;
  /** The image that a restored container ran before. It is used instead of the tag, which may have moved. */
  readonly imageId?: string | undefined;
  /** The container's checked-out volumes to which some container of its workload can write. */
  readonly writableCheckouts?: readonly string[];
  /** The DNS names of the workload's containers, if this container shares their network. */
  readonly serviceNames?: readonly string[];
  /** Set if the container has named volumes, and its workload comes back because another has failed. */
  readonly undoneFailure?: CheckoutRequest["failure"];
  readonly state: SlotState;
  readonly steps: readonly Step[];
  /** Set if the container is to start once its dependencies allow it, or is a job whose rerun has not ended. */
  readonly awaitsOthers?: true;
}

/** What inspecting a container has shown. */
export interface Inspection {
  readonly volumes: readonly AnonymousVolume[];
  /**
   * What a power failure has damaged. `container` means that the container cannot start. `image` means that files of
   * its image are damaged.
   */
  readonly damage: "container" | "image" | null;
}

/** What the planner needs to know to repair containers and images that a power failure has damaged. */
export interface DamageFacts {
  /** The result of inspecting the container with this ID, if it has been inspected. */
  inspectionOf(id: string): Inspection | undefined;
  /**
   * Looks up a damaged container that had exited. The agent remembers it even after removing it, so that a finished job
   * does not run twice.
   */
  endedJobOf(key: string): EngineContainer | undefined;
  /** Whether the last attempt to install this container failed because its image was missing or damaged. */
  lacksImage(owner: Ownership): boolean;
  /** Whether an attempt to remove the container with this ID has failed. */
  resistsRemoval(id: string): boolean;
}

/** Returns a copy of `facts` that reports every container as undamaged, so that the planner schedules no repairs. */
export function withoutRepairs(facts: DamageFacts): DamageFacts {
  const inspectionOf = (id: string) => {
    const inspection = facts.inspectionOf(id);
    return inspection && { ...inspection, damage: null };
  };
  return { ...facts, inspectionOf };
}

export interface Own extends Owned {
  readonly inspection: Inspection | undefined;
}

const STALE = { kind: "stale" } as const;

export function slotKey(deploymentId: string, container: string): string {
  return `${deploymentId}/${container}`;
}

/** Builds the fields that identify one container of a workload: its key, its owner and its specification. */
export function slotOf(
  deviceId: string,
  record: DeploymentRecord,
  workload: Workload,
  wanted: WorkloadContainer,
): Slot {
  const { deploymentId, name: deployment } = record;
  const { containers, generation } = workload;
  const owner = { deviceId, deploymentId, deployment, container: wanted.name, generation, specs: specDigests(wanted) };
  const isWritten = (name: string) =>
    containers.some(({ volumes = [] }) => volumes.some(({ readOnly, source }) => source === name && !readOnly));
  const checkouts = (wanted.volumes ?? []).filter(({ checkout }) => checkout !== undefined);
  const writableCheckouts = checkouts.map(({ source }) => source).filter(isWritten);
  const hasNamedVolumes = wanted.volumes?.some(({ type }) => type === "named");
  const undoneFailure = hasNamedVolumes ? failureUndoneBy(workload, record) : undefined;
  return {
    key: slotKey(deploymentId, wanted.name),
    owner,
    wanted,
    ...writableCheckouts.length > 0 && { writableCheckouts },
    ...wanted.sharedNetwork && { serviceNames: serviceNamesOf(workload) },
    ...undoneFailure && { undoneFailure },
  };
}

function serviceNamesOf({ containers }: Workload): string[] {
  return containers.filter(({ sharedNetwork }) => sharedNetwork).flatMap((container) => dnsNamesOf(container));
}

/**
 * The failure that putting a workload in place undoes, if any. The workload in service finds another's files only after
 * an abandoned switch, whose reruns can outlast its note in the record.
 */
function failureUndoneBy(workload: Workload, record: DeploymentRecord): CheckoutRequest["failure"] {
  const { current, reruns, switching, takenBack } = record;
  if (workload === current) return (switching ?? reruns) && "trial";
  return takenBack && "crashes";
}

export function imageIdOf({ imageIds = {} }: Workload, { name }: WorkloadContainer): string | undefined {
  return Object.hasOwn(imageIds, name) ? imageIds[name] : undefined;
}

/**
 * Whether a container cannot be stopped right now, because it is paused or Podman is busy with it. The state `stopping`
 * is an exception: a stop then waits for the one that is under way, and kills the container if Podman does not.
 */
export function isUnstoppable({ phase, state }: EngineContainer): boolean {
  return phase === "other" && state !== "stopping";
}

function removalSteps({ container }: Own): Step[] {
  const { id, phase } = container;
  if (isUnstoppable(container)) return [];
  const isDown = phase === "created" || phase === "exited";
  return isDown ? [{ kind: "remove", id }] : [{ kind: "stop", container }, { kind: "remove", id }];
}

export function onlyRemoves({ steps }: SlotPlan): boolean {
  return steps.length > 0 && steps.every(({ kind }) => kind === "stop" || kind === "remove");
}

/** Plans the removal of these containers, with one plan for each deployment and container name. */
export function leavingSlots(own: readonly Own[]): SlotPlan[] {
  return [...Map.groupBy(own, ({ owner }) => slotKey(owner.deploymentId, owner.container))].flatMap(([key, found]) =>
    found.slice(0, 1).map(({ owner }) => ({ key, owner, state: STALE, steps: found.flatMap(removalSteps) }))
  );
}

/**
 * Plans the steps that keep a deployment's current containers running, and that remove its leftover containers.
 *
 * @param aim The version that the deployment is about to be updated to, if any
 */
export function planUpkeep(
  deviceId: string,
  record: DeploymentRecord,
  aim: Workload | undefined,
  own: readonly Own[],
  facts: DamageFacts,
): SlotPlan[] {
  const { current } = record;
  const inService = Map.groupBy(
    own.filter((one) => current === undefined ? seemsInService(one, record, own) : belongsTo(current, one)),
    ({ owner }) => owner.container,
  );
  const findServing = (name: string) => inService.get(name)?.find(isNamed) ?? inService.get(name)?.[0];
  const slots = current === undefined
    ? [...inService.values()].flat().map((one) => planUnrecorded(record, aim, one, facts))
    : requiredContainers(current).map((wanted) => {
      const isBack = (aim ?? record.switching ?? record.takenBack) !== undefined;
      const slot = {
        ...slotOf(deviceId, record, current, wanted),
        imageId: isBack ? imageIdOf(current, wanted) : undefined,
      };
      const found = findServing(wanted.name);
      return found === undefined ? planMissing(slot, current, facts) : planPresent(slot, record, found);
    });
  const strays = own.filter((one) => one !== findServing(one.owner.container));
  const leaving = new Map(leavingSlots(strays).map((slot) => [slot.key, slot]));
  const kept = slots.map((slot): SlotPlan => {
    const removal = leaving.get(slot.key)?.steps;
    if (removal === undefined) return slot;
    leaving.delete(slot.key);
    // Remove the leftover container before creating or starting the current one, so that two versions do not run side
    // by side. If an earlier removal has failed, stop waiting for it, because the current version must still run.
    const isStuck = removal.every((step) => step.kind === "remove" && facts.resistsRemoval(step.id));
    const steps = isStuck ? slot.steps.filter(({ kind }) => kind !== "rename") : [];
    return { ...slot, state: STALE, steps: [...steps, ...removal] };
  });
  return [...leaving.values(), ...kept];
}

type Slot = Omit<SlotPlan, "state" | "steps"> & { readonly wanted: WorkloadContainer };

function planMissing(slot: Slot, current: Workload, facts: DamageFacts): SlotPlan {
  const { key, owner, wanted } = slot;
  const job = facts.endedJobOf(key);
  if (job !== undefined && isDone(job, slot, current)) {
    return { ...slot, state: { kind: "present", container: job }, steps: [] };
  }
  const steps: Step[] = [pullOf(wanted), { kind: "create", name: podmanName(owner) }, { kind: "start", id: null }];
  return { ...slot, state: { kind: "missing" }, steps };
}

/**
 * Whether a one-off container has already done its work for the current version of the deployment. If so, it need not
 * be recreated after it was removed as damaged.
 */
function isDone(job: EngineContainer, slot: Slot, current: Workload): boolean {
  const owner = ownershipOf(slot.owner.deviceId, job);
  if (owner === null || !belongsTo(current, { owner })) return false;
  return !shouldStart(job, slot.wanted) && !mustRunAgain({ container: job, owner }, current);
}

function planPresent(slot: Slot, record: DeploymentRecord, own: Own): SlotPlan {
  // Do not repair a one-off container (a job) that has ended. It must not run again, even if its files are damaged.
  const repair = hasEnded(own.container, slot.wanted)
    ? []
    : repairSteps(own, slot.wanted, { repairs: own.container.imageId });
  return repair.length > 0 ? { ...slot, state: STALE, steps: repair } : planRunning(slot, record, own);
}

function planRunning(slot: Slot, { switching }: DeploymentRecord, own: Own): SlotPlan {
  const { container } = own;
  // Podman forgets a stop's deadline if its service restarts, so the agent sees every stop through.
  const steps: Step[] = container.state === "stopping" ? [{ kind: "stop", container }] : [];
  const wasStopped = container.phase === "exited" && switching?.stopped.includes(runOf(container));
  if (wasStopped || shouldStart(container, slot.wanted)) steps.push({ kind: "start", id: container.id });
  if (!isNamed(own)) steps.push({ kind: "rename", id: container.id, name: podmanName(own.owner) });
  return { ...slot, state: { kind: "present", container }, steps };
}

/**
 * Plans how to keep a container running when the agent has no record of its specification. The restart policy is
 * guessed from the container of the same name in `aim`, the workload that comes next.
 */
function planUnrecorded(record: DeploymentRecord, aim: Workload | undefined, own: Own, facts: DamageFacts): SlotPlan {
  const { container, inspection, owner } = own;
  const next = containerOf(aim, owner);
  const wanted = next ?? { name: owner.container, image: container.imageId, restartPolicy: "no" };
  const slot = { key: slotKey(owner.deploymentId, owner.container), owner, wanted };
  if (aim === undefined || next === undefined) return planRunning(slot, record, own);
  if (belongsTo(aim, own)) return planPresent(slot, record, own);
  // A repair removes the container. The agent has no record of this container's specification, so it could not recreate
  // it. It therefore repairs the container only as a last resort, if it cannot run.
  const mayServe = container.phase === "running" || inspection?.damage === "image" && !hasEnded(container, next) &&
      !facts.lacksImage(slotOf(owner.deviceId, record, aim, next).owner);
  const repair = mayServe ? [] : repairSteps(own, next);
  if (repair.length > 0) return { ...slot, state: STALE, steps: repair };
  // Do not start a container that has never run, because it is about to be replaced.
  const plan = planRunning(slot, record, own);
  return container.phase === "created" ? { ...plan, steps: plan.steps.filter(({ kind }) => kind !== "start") } : plan;
}

/**
 * Plans the removal of a damaged container, which allows its image to be deleted and pulled again. The agent recreates
 * the container the next time it checks for missing ones.
 */
function repairSteps(own: Own, wanted: WorkloadContainer, check: { repairs?: string } = {}): Step[] {
  const { container, inspection } = own;
  if (container.isStuck) return removalSteps(own);
  if (!inspection?.damage || container.phase === "other") return [];
  if (inspection.damage === "container" && container.phase !== "running") return removalSteps(own);
  // The damaged container may still be of some use, so it is removed only once its image can be pulled again.
  const policy = wanted.pullPolicy === "never" ? "never" : "probe";
  const { id } = container;
  const meanwhile = shouldStart(container, wanted) ? id : null;
  const pull: Step = { kind: "pull", image: wanted.image, policy, meanwhile, ...check };
  return [pull, { kind: "stop", container }, { kind: "remove", id }];
}

export function pullOf({ image, pullPolicy }: WorkloadContainer): Step {
  return { kind: "pull", image, policy: pullPolicy ?? "missing", meanwhile: null };
}

/** Whether a container has exited for good, successfully or not: its restart policy does not start it again. */
export function hasEnded(container: EngineContainer, wanted: WorkloadContainer): boolean {
  return container.phase === "exited" && !shouldStart(container, wanted);
}

/**
 * Whether the agent should start a container. Podman normally applies the restart policy itself. The agent steps in if
 * the container has never started, is down after a reboot or a manual stop, or was abandoned by Podman.
 */
export function shouldStart(container: EngineContainer, { restartPolicy = "always" }: WorkloadContainer): boolean {
  if (container.phase === "created") return true;
  if (container.phase !== "exited" || restartPolicy === "no") return false;
  return restartPolicy !== "on-failure" || !hasSucceeded(container);
}

/** Whether a container exited with code 0 by itself. */
export function hasSucceeded(container: EngineContainer): boolean {
  return container.phase === "exited" && container.exitCode === 0 && !wasInterrupted(container);
}

/**
 * Whether a power failure or a shutdown has ended a container's run. Podman then records no exit time for that run, so
 * the exit time that it reports precedes the start time.
 */
export function wasInterrupted({ exitedAtS, phase, startedAtS }: EngineContainer): boolean {
  return phase === "exited" && exitedAtS < startedAtS;
}

/** Whether another container of a workload starts only once this one has completed. */
export function isAwaitedJob(name: string, containers: readonly WorkloadContainer[]): boolean {
  return containers.flatMap(({ dependsOn = [] }) => dependsOn)
    .some((dependency) => dependency.name === name && dependency.condition === "completed");
}

/**
 * Whether to rerun a one-off container that a power cut or shutdown interrupted. If other containers wait for it to
 * complete, it must run again whatever its restart policy says, or they would never start.
 */
export function mustRunAgain(job: Owned, current: Workload | undefined): boolean {
  if (current === undefined || !wasInterrupted(job.container)) return false;
  return belongsTo(current, job) && isAwaitedJob(job.owner.container, current.containers);
}
