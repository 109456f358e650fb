/**
 * Stops a deployment for one local step of a transfer, and starts it again whatever happens.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import type { VolumeTransfers } from "../../podman/transfer_port.ts";
import { rehearse, removeStopped } from "../act/apply_change.ts";
import { isExpectedFailure, startContainer } from "../act/apply_steps.ts";
import { isComplete } from "../act/container_stops.ts";
import type { Restarted } from "../plan/plan_restart.ts";
import { type RestartOptions, stopForRestart } from "../remedies/apply_restart.ts";
import { type TransferPlan, TransferRefusal } from "./plan_transfer.ts";

/**
 * Runs `step` while no container uses the plan's volumes. Then starts the containers that wait for no other. The upkeep
 * of the next pass starts the rest in order, and creates the removed ones.
 *
 * @param signal Cancels the transfer until the containers have stopped, which can take minutes
 * @returns the containers that were killed, because they had not exited within their stop timeout
 * @throws without having run `step`, if a container cannot be stopped or could not be created again
 */
export async function whileStopped(
  kind: "export" | "swap",
  plan: TransferPlan,
  options: RestartOptions,
  signal: AbortSignal,
  step: () => Promise<void>,
): Promise<readonly Restarted[]> {
  const { record, removed, stopped, volumes } = plan;
  if (record === undefined) return await step().then(() => []);
  for (const one of removed) await forContainer(one, "recreated", () => rehearse(one.slot, options));
  const restart = { deploymentId: record.deploymentId, containers: stopped, recreates: false };
  const isRecorded = await options.announceStop({ kind: kind === "swap" ? "swap" : "restart", restart });
  // Without the record, the next agent process would not know that it must start the containers.
  if (!isRecorded) throw new TransferRefusal("Failed", "the agent cannot save its state; its disk may be full");
  const gone = new Set<Restarted>();
  const stop = await stopForRestart(stopped, options, () => signal.aborted);
  // The next agent process waits for the stop, and starts the containers.
  if (stop.isHandedOver) throw new TransferRefusal("Busy", "its agent is stopping");
  try {
    for (const [one, error] of stop.failures) await forContainer(one, "stopped", () => Promise.reject(error));
    signal.throwIfAborted();
    if (!isComplete(stop)) throw new TransferRefusal("Busy", "its agent is stopping");
    await requireUnused(options.engine.transfers, volumes, []);
    for (const one of removed) {
      await forContainer(one, "removed", () => removeStopped(one.container, options));
      gone.add(one);
    }
    await step();
    return stop.killed;
  } finally {
    for (const one of stopped.filter((one) => !one.waits && !gone.has(one))) await tryToStart(one, options);
  }
}

/** @throws {TransferRefusal} if a container other than `own` uses one of the volumes */
export async function requireUnused(
  transfers: VolumeTransfers,
  volumes: readonly string[],
  own: readonly Restarted[],
): Promise<void> {
  const users = await transfers.usersOf(volumes);
  const other = users.find(({ id }) => own.every(({ container }) => container.id !== id));
  if (other === undefined) return;
  throw new TransferRefusal("Busy", `the container ${other.name} is running with one of the volumes`);
}

async function forContainer({ name }: Restarted, done: string, step: () => Promise<void>): Promise<void> {
  try {
    await step();
  } catch (error) {
    if (!isExpectedFailure(error)) throw error;
    throw new TransferRefusal("Failed", `${name} cannot be ${done}, so no volume was touched: ${errorText(error)}`);
  }
}

/** A failure is ignored, because the upkeep tries again and reports it. */
async function tryToStart({ container, slot }: Restarted, options: RestartOptions): Promise<void> {
  await startContainer(slot, container.id, options).catch((error) => {
    if (!isExpectedFailure(error)) throw error;
  });
}
