/**
 * Replaces a deployment's containers. It first pulls every image and checks that every new container can be created. It
 * then switches all containers in one operation, which leaves either the new or the old set running.
 *
 * @module
 */
import { bounded } from "../../../contracts/core/formats.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { rehearsalOf, successorName } from "../container_labels.ts";
import { listOwn } from "../former_ids.ts";
import { type ChangePlan, type Incoming, type Outgoing, pullKeyOf } from "../plan/plan_change.ts";
import { onlyRemoves, type SlotPlan } from "../plan/plan_slots.ts";
import {
  type Applied,
  type ApplyOptions,
  applySteps,
  callEngine,
  createContainer,
  fetchImages,
  outcomeOf,
  runForSlot,
  StepFailure,
  stopOne,
  succeeds,
} from "./apply_steps.ts";
import { isComplete } from "./container_stops.ts";
import { areProven, type StartupCheckOptions } from "./startup_check.ts";

/**
 * The maximum number of tries to remove a stopped container. A try can fail because Podman is restarting the container
 * at that moment.
 */
const REMOVE_TRIES_MAX = 3;
/**
 * The base number of times that {@link settle} can plan and execute steps: once to remove containers, once to restore
 * containers, and once more in case a removal fails. Each container raises the limit by one.
 */
const SETTLE_PLANS_MAX = 3;
/**
 * A gate that allows every operation. The real `MutationGate` blocks container changes once the agent begins to stop.
 * The steps inside a switch use this gate instead, because the real one has already allowed the switch as a whole.
 */
const ADMITTED: ApplyOptions["gate"] = { run: async (mutation) => ({ admitted: true, value: await mutation() }) };

export interface ChangeOptions extends StartupCheckOptions {
  /**
   * Whether the change window (the hours in which updates are allowed) has closed. It is checked after the image pulls,
   * because they can take hours.
   */
  readonly isTooLate?: () => boolean;
  /** Whether the deployment has been removed from the device. */
  readonly isLeaving?: () => boolean;
  /** Whether a newer version makes the change needless. It is asked only until the old containers have stopped. */
  readonly isSuperseded?: () => boolean;
  /**
   * Records that the switch from the old containers to the new ones begins.
   *
   * @returns whether the record is on disk, so that a restarted agent would know which containers to restore
   */
  begin(): Promise<boolean>;
  /** Records that the update has succeeded, so the deployment's new version is now the current one. */
  commit(): Promise<void>;
  /** Records that the update was abandoned, so the deployment's old version remains the current one. */
  abandon(outcome: Applied): Promise<void>;
}

export function applyChange(change: ChangePlan, options: ChangeOptions): Promise<Applied> {
  const { gate, puller, signal } = options;
  return outcomeOf(async () => {
    const spared = new Set<Outgoing>();
    if (!change.isResumed) {
      if (!await fetchImages(change.incoming, options, pullKeyOf)) return { kind: "waiting" };
      if (options.isTooLate?.()) return { kind: "waiting", hasImages: true };
      // While the copy of a job has the name that a rehearsal needs, that job's successor goes without one.
      const taken = change.outgoing.filter(({ removal }) => removal === "first").map(({ key }) => key);
      for (const slot of change.incoming.filter(({ key }) => !taken.includes(key))) {
        if (!(await gate.run(() => runForSlot(slot.key, () => rehearse(slot, options)))).admitted) {
          return { kind: "closed" };
        }
      }
    }
    for (const one of change.outgoing) {
      const { rehearsal } = one;
      if (rehearsal && !await succeeds(() => gate.run(() => rehearse(rehearsal, options)))) spared.add(one);
    }
    if (signal.aborted) return { kind: "closed" };
    const mutation = await gate.run(() => switchWorkload(change, spared, options));
    for (const slot of change.incoming) puller.forget(pullKeyOf(slot));
    return mutation.admitted ? mutation.value : { kind: "closed" };
  });
}

/**
 * Tests that a container can be created, by creating and removing it. This finds a missing secret before any old
 * container has stopped. The restart policy is `no`, so that a test container left by a power cut does not start at
 * boot.
 */
export async function rehearse(slot: SlotPlan, options: ApplyOptions): Promise<void> {
  // A rehearsal checks nothing out, and Podman refuses to bind a file that does not exist yet.
  const volumes = slot.wanted?.volumes?.filter(({ file }) => file === undefined) ?? [];
  const wanted = slot.wanted && { ...slot.wanted, volumes, restartPolicy: "no" as const };
  const rehearsal = { ...slot, owner: rehearsalOf(slot.owner), ...wanted && { wanted } };
  const id = await createContainer(rehearsal, successorName(slot.owner), options);
  await callEngine("remove", () => options.engine.remove(id));
}

/**
 * Checks that the hardware and paths that a container needs exist. Without them, a running container would not come
 * back from a restart, and recreating a stopped one would not help.
 *
 * The agent cannot look into `/dev`. So it creates a test container, which Podman refuses if something is missing.
 *
 * @throws {StepFailure} if something is missing
 */
export async function hasAllItNeeds(
  { imageId }: EngineContainer,
  slot: SlotPlan,
  options: ApplyOptions,
): Promise<boolean> {
  return (await options.gate.run(() => rehearse({ ...slot, imageId }, options))).admitted;
}

/**
 * Replaces the old containers with the new ones, and then commits the switch or undoes it.
 *
 * @param spared Old containers that must not be removed early, because a test showed that they cannot be recreated
 * @throws {FleetError} if Podman is unreachable. The agent later resumes from the containers that it finds
 */
async function switchWorkload(
  change: ChangePlan,
  spared: ReadonlySet<Outgoing>,
  options: ChangeOptions,
): Promise<Applied> {
  const isRecorded = await options.begin();
  const isRemoved = (one: Outgoing) =>
    one.removal === "first" || one.removal === "early" && isRecorded && !spared.has(one);
  // When the agent shuts down, it normally undoes an unfinished update by starting the old containers again. Avoid
  // undoing the update in these cases:
  // - The workload forbids rollbacks, or the update was resumed. The old containers could find half-migrated data.
  // - The update is itself a rollback. The old containers are then the ones that crash.
  const mustGoOn = !change.workload.rollBack || change.isResumed || change.isGoingBack;
  const outlivesLoop = mustGoOn && isRecorded &&
    change.outgoing.every((one) => isRemoved(one) || one.removal === "last");
  const superseded = new AbortController();
  const undone = AbortSignal.any([options.cancelled, superseded.signal, ...outlivesLoop ? [] : [options.signal]]);
  // Until a new container starts, no data has been migrated. So even a change that forbids rollbacks can be dropped.
  const isDropped = () => {
    if (options.isSuperseded?.()) superseded.abort();
    return undone.aborted;
  };
  const created = new Map<Incoming, string>();
  for (const slot of change.incoming) if (slot.started !== undefined) created.set(slot, slot.started.id);
  let outcome: Applied = { kind: "closed" };
  try {
    const stopped = await stopOutgoing(change, isDropped, options);
    // The record of the switch stays, so that the next agent process goes on with it.
    if (stopped.isHandedOver) return outcome;
    if (options.isSuperseded?.()) superseded.abort();
    if (isComplete(stopped) && await tryOut(change, isRemoved, created, undone, options)) outcome = { kind: "done" };
    else if (!undone.aborted) return outcome;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    const { key, problem } = error;
    // If an old container cannot be stopped or removed, the new workload is not at fault. So the outcome is `failed`,
    // which is retried soon, instead of `rolled-back`, which is retried much later.
    outcome = problem.reason === "StopFailed" || problem.reason === "RemoveFailed"
      ? { kind: "failed", key, failure: problem }
      : {
        kind: "rolled-back",
        key,
        failure: {
          ...problem,
          serving: "restored",
          error: bounded(`rolled back to the previous container: ${problem.error}`),
        },
      };
  }
  await (outcome.kind === "done" ? options.commit() : options.abandon(outcome));
  // The upkeep removes a deployment as a whole, so that the untouched dependants of a new container stop before it.
  if (options.isLeaving?.()) return outcome;
  if (outcome.kind === "done") {
    await settle(change, options);
    return outcome;
  }
  const ids = new Set(created.values());
  const successors = ids.size === 0 ? [] : (await listOwn(options)).filter(({ id }) => ids.has(id));
  // Failures are ignored, because `settle` stops whatever still runs.
  if (!isComplete(await options.stopContainers(successors.map((container) => ({ container }))))) return outcome;
  const isDown = !await settle(change, options);
  return isDown && outcome.kind === "rolled-back" ? { ...outcome, isDown } : outcome;
}

/**
 * Makes the containers match the version of the deployment that is now recorded as current. This completes a successful
 * update, or undoes a failed one. The agent's regular checks later retry any step that fails or has to wait.
 *
 * @returns false if every container that it tried to start has failed
 */
async function settle({ slots }: ChangePlan, options: ChangeOptions): Promise<boolean> {
  const keys = new Set(slots.map(({ key }) => key));
  const results: boolean[] = [];
  for (let plans = 0; plans < SETTLE_PLANS_MAX + slots.length; plans++) {
    const open = options.replan(await listOwn(options)).filter(({ key }) => keys.has(key));
    const due = open.filter(({ steps }) => steps.length > 0);
    const resultsBefore = results.length;
    for (const slot of due) {
      const applied = await applySteps(slot, { ...options, gate: ADMITTED });
      if (applied.kind === "unreachable") throw applied.error;
      if (onlyRemoves(slot) || slot.awaitsOthers) continue;
      keys.delete(slot.key);
      results.push(applied.kind !== "failed" || applied.failure.reason === "RemoveFailed");
    }
    const mayStartMore = results.length > resultsBefore && open.some(({ awaitsOthers }) => awaitsOthers);
    if (!mayStartMore && !(due.some(onlyRemoves) && plans + 1 < SETTLE_PLANS_MAX)) break;
  }
  return results.length === 0 || results.includes(true);
}

/**
 * Stops the old containers. They all stop before a new one starts, so that ports and volumes can move between them. Even
 * an exited container needs a stop, because its restart policy could start it again.
 *
 * @throws {StepFailure} if a container that was at work cannot be stopped
 */
async function stopOutgoing({ outgoing }: ChangePlan, isCancelled: () => boolean, { stopContainers }: ApplyOptions) {
  const stopped = await stopContainers(outgoing, isCancelled);
  for (const [{ container, key }, error] of stopped.failures) {
    const fail = () => runForSlot(key, () => callEngine("stop", () => Promise.reject(error)));
    await (container.phase === "running" || container.state === "stopping" ? fail() : succeeds(fail));
  }
  return stopped;
}

/**
 * Replaces the stopped containers with new ones, and checks that those stay up.
 *
 * @param created Receives the IDs of the new containers
 * @returns false if an abort signal interrupted the work
 */
async function tryOut(
  change: ChangePlan,
  isRemoved: (one: Outgoing) => boolean,
  created: Map<Incoming, string>,
  undone: AbortSignal,
  options: ChangeOptions,
): Promise<boolean> {
  const { hasStartupCheck, incoming, outgoing } = change;
  for (const { container, key } of outgoing.filter(isRemoved)) {
    if (undone.aborted) return false;
    await runForSlot(key, () => removeStopped(container, options));
  }
  for (const { container } of outgoing.filter((one) => !isRemoved(one))) {
    await succeeds(() => callEngine("stop", () => options.engine.restoreOwners(container.id)));
  }
  const missing = incoming.filter(({ started }) => started === undefined);
  for (const slot of missing) {
    if (undone.aborted) return false;
    const create = () => createContainer(slot, successorName(slot.owner), options);
    created.set(slot, await runForSlot(slot.key, create));
  }
  if (!hasStartupCheck || incoming.length === 0) return true;
  return await areProven(change, created, undone, options);
}

/**
 * Removes a stopped container. If that fails, stops the container again and retries.
 *
 * @throws {StepFailure}
 */
export async function removeStopped(container: EngineContainer, options: ApplyOptions): Promise<void> {
  const removeContainer = () => callEngine("remove", () => options.engine.remove(container.id));
  for (let tries = 1; tries < REMOVE_TRIES_MAX; tries++) {
    options.onProgress();
    if (await succeeds(removeContainer)) return;
    await succeeds(() => callEngine("stop", () => stopOne({ container }, options)));
  }
  await removeContainer();
}
