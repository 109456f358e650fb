/**
 * Plans how a deployment switches from its current workload (its set of containers) to another. Does no I/O.
 *
 * A deployment's first workload has no old containers to bring back. If one of its containers fails, the others keep
 * running.
 *
 * @module
 */
import { containerContent, sameContainers } from "../../../contracts/containers/container_content.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { enginePolicyOf } from "../container_labels.ts";
import type { DesiredState } from "../desired_state.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import { belongsTo, containerOf, isNamed, requiredContainers, revisionOf, workloadOf } from "./deployment_record.ts";
import {
  hasEnded,
  hasSucceeded,
  imageIdOf,
  isUnstoppable,
  leavingSlots,
  type Own,
  pullOf,
  slotKey,
  slotOf,
  type SlotPlan,
} from "./plan_slots.ts";
import { awaitedBy, presentIn } from "./start_order.ts";

/**
 * A container that a change creates. Its `steps` only pull the image; `applyChange` creates and starts the container.
 */
export interface Incoming extends SlotPlan {
  readonly wanted: WorkloadContainer;
  /** The existing container, if the agent was interrupted after starting it, and it still runs or has succeeded. */
  readonly started: EngineContainer | undefined;
}

/** A container that a change stops. */
export interface Outgoing {
  readonly key: string;
  readonly container: EngineContainer;
  /**
   * When the old container is removed:
   *
   * - `first`: at once. It is a leftover of an interrupted change, or the copy of a job that runs again.
   * - `early`: before the new containers are created. Otherwise a reboot would start both old and new.
   * - `last`: after the new containers have proved to work. A reboot would not start it, so it can stay until then.
   * - `spared`: as late as `last`, because a rollback could not recreate it. A reboot might start it meanwhile.
   */
  readonly removal: "first" | "early" | "last" | "spared";
  /**
   * A plan for test-creating this container, to prove that a rollback could bring it back. Set if the container uses
   * secrets, because those may have been deleted.
   */
  readonly rehearsal?: SlotPlan;
}

export interface ChangePlan {
  readonly deploymentId: string;
  /** The deployment's name. */
  readonly deployment: string;
  readonly workload: Workload;
  /** The workload in service. Undefined if the agent has no record of it. */
  readonly replaced: Workload | undefined;
  /**
   * The revision of the deployment that the device was asked to run. During a rollback, this is still the requested
   * revision, and not the one that the device returns to.
   */
  readonly revision: string;
  readonly incoming: readonly Incoming[];
  readonly outgoing: readonly Outgoing[];
  /** The plans for all affected containers: first those to create, then those to remove without a replacement. */
  readonly slots: readonly SlotPlan[];
  /** The host ports of the old containers, as `80/tcp`. */
  readonly freedPorts: readonly string[];
  /** Whether the change is the device's own rollback from the desired workload to the previous one. */
  readonly isGoingBack: boolean;
  /** Whether the agent had already begun to replace the containers, and was interrupted. */
  readonly isResumed: boolean;
  /**
   * Whether the change has to wait for a container that is busy, paused, not ready, or has yet to be renamed or
   * removed, or for the rerun of a job.
   */
  readonly isBlocked: boolean;
  /**
   * Whether the agent watches the new containers, and restores the old ones if they fail. False if nothing is worth
   * restoring, because the old containers are finished jobs or have never run.
   */
  readonly hasStartupCheck: boolean;
}

/**
 * Plans which containers to create and which to stop, so that a deployment runs `workload`.
 *
 * @param serving The plans for the deployment's current containers
 */
export function planChange(
  deviceId: string,
  record: DeploymentRecord,
  workload: Workload,
  own: readonly Own[],
  serving: readonly SlotPlan[],
): ChangePlan {
  const { current, deploymentId, switching, takenBack } = record;
  const isResumed = switching?.next !== undefined;
  const staying = own.filter((one) => isNamed(one) && belongsTo(workload, one));
  const incoming = requiredContainers(workload).flatMap((wanted): Incoming[] => {
    const slot = slotOf(deviceId, record, workload, wanted);
    if (staying.some(({ owner }) => owner.container === wanted.name)) return [];
    // A missing container that is the same in both workloads is not part of the change, because `planUpkeep` recreates
    // it.
    const isMissing = own.every(({ owner }) => owner.container !== wanted.name);
    if (isMissing && current !== undefined && belongsTo(current, slot)) return [];
    const started = own.find((one) =>
      isResumed && one.owner.container === wanted.name && belongsTo(workload, one) &&
      (one.container.phase === "running" || hasSucceeded(one.container) && hasEnded(one.container, wanted))
    )?.container;
    return [{
      ...slot,
      imageId: imageIdOf(workload, wanted),
      state: { kind: "stale" },
      steps: [pullOf(wanted)],
      started,
    }];
  });
  const leaving = own.filter((one) =>
    !staying.includes(one) && incoming.every(({ started }) => started !== one.container)
  );
  // Find the obsolete containers that the agent already removed before it was interrupted. Each gets an empty plan.
  // Without one, the agent would see the container as missing, and recreate it.
  const gone = (current?.containers ?? []).flatMap((old): SlotPlan[] => {
    const { key, owner } = slotOf(deviceId, record, workload, old);
    const isGone = containerOf(workload, owner) === undefined && own.every((one) => one.owner.container !== old.name);
    return isGone ? [{ key, owner, state: { kind: "stale" }, steps: [] }] : [];
  });
  const dropped = [...leavingSlots(leaving), ...gone].filter(({ key }) => incoming.every((slot) => slot.key !== key));
  return {
    deploymentId,
    deployment: record.name,
    workload,
    replaced: current,
    revision: takenBack?.revision ?? revisionOf(workload),
    incoming,
    outgoing: leaving.map((one) => outgoingOf(record, one)),
    slots: [...incoming, ...dropped],
    freedPorts: (current?.containers ?? []).filter(({ name }) => staying.every(({ owner }) => owner.container !== name))
      .flatMap(hostPortsOf),
    isGoingBack: takenBack !== undefined,
    isResumed,
    isBlocked: !isResumed &&
      (leaving.some((one) => isUnstoppable(one.container) || !isNamed(one)) ||
        awaitsUnchanged(incoming, workload, serving)),
    hasStartupCheck: switching !== undefined || own.some(({ container, owner }) => {
      const wanted = containerOf(current ?? workload, owner);
      if (container.phase === "created") return current?.wasHealthy;
      return container.phase === "running" || wanted !== undefined && !hasEnded(container, wanted);
    }),
  };
}

/**
 * Whether the change must wait for a dependency, such as a database that is not part of the change and is not ready.
 * Without the database, the new container could not start, and neither could the old one in a rollback.
 *
 * A dependency is ignored if it is itself waiting for other containers, because this change might be the one that
 * creates them.
 */
function awaitsUnchanged(incoming: readonly Incoming[], workload: Workload, serving: readonly SlotPlan[]): boolean {
  const unchanged = serving.filter(({ awaitsOthers, key }) =>
    !awaitsOthers && incoming.every((slot) => slot.key !== key)
  );
  const present = presentIn(unchanged);
  return incoming.flatMap(({ wanted }) => awaitedBy(wanted, workload, present))
    .some((name) => unchanged.some(({ owner }) => owner.container === name));
}

/**
 * The key that identifies the pull of a container's new image. It differs from the container's own key, because the
 * agent might be pulling the current image under that key.
 */
export function pullKeyOf({ key }: SlotPlan): string {
  return `${key}_next`;
}

/**
 * Whether a change should be dropped before its containers start, because other containers are desired by now. A resumed
 * change may have begun to migrate data, and a rollback replaces containers that crash, so both go on.
 */
export function isSuperseded(change: ChangePlan, { entries }: DesiredState): boolean {
  if (change.isResumed || change.isGoingBack) return false;
  const entry = entries.get(change.deploymentId);
  const desired = entry && workloadOf(entry);
  return desired !== undefined && !sameContainers(change.workload, desired);
}

/** Whether Podman is busy with a container that the change must stop. A paused container does not count as busy. */
export function awaitsContainer({ outgoing }: ChangePlan): boolean {
  return outgoing.some(({ container }) => isUnstoppable(container) && container.state !== "paused");
}

/**
 * Whether a container wants a host port that a change frees by stopping its old containers. A rollback of that change
 * would need the port again.
 */
export function wantsFreedPort({ wanted }: SlotPlan, { freedPorts }: ChangePlan): boolean {
  return wanted !== undefined && hostPortsOf(wanted).some((port) => freedPorts.includes(port));
}

export function hostPortsOf(container: WorkloadContainer): string[] {
  return containerContent(container).ports.map(({ hostPort, protocol }) => `${hostPort}/${protocol}`);
}

/**
 * Returns the per-container plans in `slots`, updated with the plans in `changes`. The containers of changing
 * deployments come first, in the order of their new specs.
 */
export function slotsAfter(slots: readonly SlotPlan[], changes: readonly ChangePlan[]): SlotPlan[] {
  const after = new Map([...slots, ...changes.flatMap((change) => change.slots)].map((slot) => [slot.key, slot]));
  const changing = changes.flatMap(({ deploymentId, workload }) =>
    workload.containers.flatMap(({ name }) => after.get(slotKey(deploymentId, name)) ?? [])
  );
  return [...new Set([...changing, ...after.values()])];
}

function outgoingOf({ current }: DeploymentRecord, own: Own): Outgoing {
  const { container, inspection, owner } = own;
  const key = slotKey(owner.deploymentId, owner.container);
  if (!isNamed(own)) return { key, container, removal: "first" };
  const wanted = current !== undefined && belongsTo(current, own) ? containerOf(current, owner) : undefined;
  if (wanted !== undefined && enginePolicyOf(wanted) !== "always") return { key, container, removal: "last" };
  if (wanted === undefined || inspection?.damage) return { key, container, removal: "spared" };
  const rehearsal: SlotPlan = { key, owner, wanted, imageId: container.imageId, state: { kind: "stale" }, steps: [] };
  return { key, container, removal: "early", ...wanted.secrets?.length && { rehearsal } };
}
