/**
 * What must be done so that the device runs what it should: a pure difference of what is desired and what is there, as
 * ordered steps for each place (a container of a deployment). Only the agent's own containers are in it, and those of a
 * deployment about which nothing is known are in no step.
 *
 * A container that runs is replaced by one step, which either ends with the new one running or brings the old one back.
 * The new one has a name of its own until then, so that two containers of one place mean a replacement that was cut short:
 * it goes on, or back, from what is there.
 *
 * @module
 */
import type { DeploymentReason } from "../../contracts/fleet_deployment.ts";
import { DEVICE_CONTAINERS_MAX } from "../../contracts/limits.ts";
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import type { EngineContainer } from "../podman/port.ts";
import { type Ownership, ownershipOf, podmanName, successorName } from "./container_labels.ts";
import { isMadeFrom, specDigests } from "./container_spec.ts";
import type { HeldEntry, HeldState } from "./desired_state.ts";

/** One step. */
export type Step =
  /** Sees to it that the image is on the device. `meanwhile` is a container that serves until it is. */
  | {
    readonly kind: "pull";
    readonly image: string;
    readonly policy: "missing" | "always" | "never";
    readonly meanwhile: string | null;
  }
  | { readonly kind: "create"; readonly name: string }
  /** Here and below, an `id` of null is the container that the same plan has made. */
  | { readonly kind: "rename"; readonly id: string | null; readonly name: string }
  | { readonly kind: "start"; readonly id: string | null }
  | { readonly kind: "stop"; readonly id: string }
  | { readonly kind: "remove"; readonly id: string }
  /** Puts another container into the place of one that serves. `next` is null when it has yet to be made. */
  | { readonly kind: "replace"; readonly old: EngineContainer; readonly next: string | null };

/** How a place stands before its steps are taken. */
export type PlaceState =
  | { readonly kind: "missing" }
  | { readonly kind: "stale" }
  | { readonly kind: "present"; readonly container: EngineContainer };

/** A container that should be there, or that should not. */
export interface PlacePlan {
  /** `<deployment UUID>/<container>`. */
  readonly key: string;
  readonly owner: Ownership;
  /** Absent where nothing is wanted (any more). */
  readonly wanted?: WorkloadContainer;
  readonly state: PlaceState;
  readonly steps: readonly Step[];
}

/** Why something is not as desired. */
export interface Problem {
  readonly reason: DeploymentReason;
  readonly error: string;
}

/** What is to be done. */
export interface ContainerPlan {
  /** Removals first: they free names and ports. */
  readonly places: readonly PlacePlan[];
  /** Deployments that are left alone, with the reason. */
  readonly leftAlone: ReadonlyMap<string, Problem>;
}

interface Own {
  readonly owner: Ownership;
  readonly container: EngineContainer;
}

/**
 * Plans.
 *
 * @param deviceId This device
 * @param held What is desired
 * @param containers Every container that may be the agent's
 * @param isRefused Whether a container was tried in the place of one that serves, and taken back: it is not tried again
 */
export function planContainers(
  deviceId: string,
  held: HeldState,
  containers: readonly EngineContainer[],
  isRefused: (owner: Ownership) => boolean = () => false,
): ContainerPlan {
  const own = ownByPlace(deviceId, containers);
  const leftAlone = notCarriedOut(held);
  const places: PlacePlan[] = [];
  for (const entry of held.entries.values()) {
    if (leftAlone.has(entry.deploymentId) || entry.workload.kind !== "containers") continue;
    for (const wanted of entry.workload.containers) {
      const key = placeKey(entry.deploymentId, wanted.name);
      places.push(planWanted(deviceId, entry, wanted, own.get(key) ?? [], isRefused));
      own.delete(key);
    }
  }
  const removals = [...own].filter(([, [first]]) => first !== undefined && mayGo(held, leftAlone, first.owner))
    .map(([key, found]) => planRemoval(key, found));
  return { places: [...removals, ...places], leftAlone };
}

/** Identity of a place. */
export function placeKey(deploymentId: string, container: string): string {
  return `${deploymentId}/${container}`;
}

function ownByPlace(deviceId: string, containers: readonly EngineContainer[]): Map<string, Own[]> {
  const places = new Map<string, Own[]>();
  for (const container of containers) {
    const owner = ownershipOf(deviceId, container);
    if (owner === null) continue;
    const key = placeKey(owner.deploymentId, owner.container);
    places.set(key, [...places.get(key) ?? [], { owner, container }]);
  }
  return places;
}

function notCarriedOut(held: HeldState): Map<string, Problem> {
  const found = new Map<string, Problem>();
  for (const [token, error] of held.unreadable) found.set(token, { reason: "EntryUnreadable", error });
  let containers = 0;
  for (const [token, { workload }] of [...held.entries].sort(([a], [b]) => a < b ? -1 : 1)) {
    if (found.has(token)) continue;
    if (workload.kind === "unusable") {
      found.set(token, { reason: workload.reason, error: workload.error });
      continue;
    }
    containers += workload.containers.length;
    if (containers <= DEVICE_CONTAINERS_MAX) continue;
    containers -= workload.containers.length;
    found.set(token, {
      reason: "TooManyContainers",
      error: `with it the device would have more than ${DEVICE_CONTAINERS_MAX} containers`,
    });
  }
  return found;
}

/** Removed is what a whole snapshot no longer has, and what a deployment that is carried out no longer names. */
function mayGo(held: HeldState, leftAlone: ContainerPlan["leftAlone"], { deploymentId }: Ownership): boolean {
  if (leftAlone.has(deploymentId)) return false;
  return held.whole || held.entries.has(deploymentId);
}

function endOf({ container }: Own): Step[] {
  const { id, phase } = container;
  // What Podman itself is about to end, or a person has paused, is looked at again later.
  if (phase === "other") return [];
  return phase === "running" ? [{ kind: "stop", id }, { kind: "remove", id }] : [{ kind: "remove", id }];
}

function planRemoval(key: string, found: readonly Own[]): PlacePlan {
  const [first] = found;
  if (first === undefined) throw new Error("a place without a container is planned for removal");
  return { key, owner: first.owner, state: { kind: "stale" }, steps: found.flatMap(endOf) };
}

function planWanted(
  deviceId: string,
  entry: HeldEntry,
  wanted: WorkloadContainer,
  found: readonly Own[],
  isRefused: (owner: Ownership) => boolean,
): PlacePlan {
  const specs = specDigests(wanted);
  const { deploymentId, generation, name: deployment } = entry;
  const owner = { deviceId, deploymentId, deployment, container: wanted.name, generation, specs };
  const plan = { key: placeKey(deploymentId, wanted.name), owner, wanted };
  const isRight = (own: Own) => isMadeFrom(own.owner, specs, generation);
  const name = podmanName(owner);
  const named = found.find(({ container }) => container.name === name);
  const successor = found.find((own) => own !== named);
  const first = named ?? successor;
  if (first === undefined) {
    const steps: Step[] = [pullOf(wanted, null), { kind: "create", name }, { kind: "start", id: null }];
    return { ...plan, state: { kind: "missing" }, steps };
  }
  if (isRight(first)) {
    const { container } = first;
    const steps = first === successor || successor === undefined ? [] : endOf(successor);
    if (shouldStart(container, wanted)) steps.push({ kind: "start", id: container.id });
    if (container.name !== name) steps.push({ kind: "rename", id: container.id, name });
    return { ...plan, state: { kind: "present", container }, steps };
  }
  const state = { kind: "stale" } as const;
  // What Podman itself is about to end, or a person has paused, is looked at again later.
  if (found.some(({ container }) => container.phase === "other")) return { ...plan, state, steps: [] };
  const old = first.container;
  const next = named === undefined || successor === undefined ? null : successor;
  if (isRefused(owner)) {
    const restart: Step[] = shouldStart(old, wanted) ? [{ kind: "start", id: old.id }] : [];
    return { ...plan, state, steps: [...(next === null ? [] : endOf(next)), ...restart] };
  }
  const steps: Step[] = old.name === name ? [] : [{ kind: "rename", id: old.id, name }];
  if (next !== null && isRight(next)) steps.push(...stepsToReplace(owner, old, next.container.id, wanted));
  else steps.push(...(next === null ? [] : endOf(next)), ...stepsToReplace(owner, old, null, wanted));
  return { ...plan, state, steps };
}

function pullOf({ image, pullPolicy }: WorkloadContainer, meanwhile: string | null): Step {
  return { kind: "pull", image, policy: pullPolicy ?? "missing", meanwhile };
}

/** @param next The new container, if it was made already */
function stepsToReplace(
  owner: Ownership,
  old: EngineContainer,
  next: string | null,
  wanted: WorkloadContainer,
): Step[] {
  const isDown = old.phase === "exited" && shouldStart(old, wanted);
  const pull = next === null ? [pullOf(wanted, isDown ? old.id : null)] : [];
  if (isDown || old.phase === "running") return [...pull, { kind: "replace", old, next }];
  // A job that has ended, or a container that never ran: nothing serves here that would have to come back.
  return [
    ...pull,
    ...(next === null ? [{ kind: "create", name: successorName(owner) } as const] : []),
    { kind: "remove", id: old.id },
    { kind: "rename", id: next, name: podmanName(owner) },
    { kind: "start", id: next },
  ];
}

/**
 * Whether the agent starts a container that does not run. Podman starts what ended, by its policy; the agent starts what
 * was never started, and what should run and does not: after a reboot, after a person's stop, or where Podman gave up.
 */
export function shouldStart(container: EngineContainer, { restartPolicy = "always" }: WorkloadContainer): boolean {
  if (container.phase === "created") return true;
  if (container.phase !== "exited" || restartPolicy === "no") return false;
  return restartPolicy !== "on-failure" || !hasEndedWell(container);
}

/** Whether a container came to its end by itself and with 0. One that a power cut ended has an end before its start. */
export function hasEndedWell({ exitCode, exitedAtS, phase, startedAtS }: EngineContainer): boolean {
  return phase === "exited" && exitCode === 0 && exitedAtS >= startedAtS;
}
