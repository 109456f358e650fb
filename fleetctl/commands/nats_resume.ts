/**
 * `fleetctl nats resume`
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/errors.ts";
import { RESOURCE_KINDS } from "../../contracts/resource.ts";
import { recordRestore } from "../../fleet/schedules/past_ticks.ts";
import { readActiveStore, storeName } from "../../fleet/access/open_store.ts";
import type { BusCore } from "../../lib/bus/bus_core.ts";
import { NatsBus } from "../../lib/bus/nats_bus.ts";
import { endRestoreHold, restoreHoldSince } from "../../lib/bus/restore_hold.ts";
import { requireWholeData } from "../nats/backup.ts";
import { note } from "../render/terminal.ts";
import { type ChangeOptions, readFleet } from "../changes/confirm.ts";
import { deletedDeployments, previewTakeover, reviewTakeover } from "../changes/takeover_review.ts";
import type { CommandRunner } from "../runner.ts";

export async function resumeCommand(
  core: BusCore,
  options: ChangeOptions,
  runner: CommandRunner,
): Promise<void> {
  const { terminal } = runner.world;
  await requireWholeData(core, "resume");
  const restoredAt = await restoreHoldSince(core);
  if (restoredAt === undefined) return await terminal.out("The operators are not on hold\n");
  await reviewTakeover("Resume", options, terminal, () => preview(restoredAt, runner));
  if (options.dryRun) return await terminal.out("The operators stay on hold (dry run)\n");
  try {
    const bus = new NatsBus(core);
    // Schedules in a cluster were not restored, and still know their ticks.
    const isEmbedded = (await readActiveStore(bus))?.namespace === undefined;
    if (isEmbedded) await recordRestore(await bus.bucket(BUCKETS.taskHistory), restoredAt);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: a schedule may repeat a tick from before the restore: ${errorText(error)}`);
  }
  await endRestoreHold(core);
  await terminal.out("The operators resume within seconds\n");
}

async function preview(restoredAt: string, { settings, world }: CommandRunner) {
  const { signal, terminal } = world;
  if (settings === undefined) throw new Error("The preview needs the settings of a connection");
  // The operator leaves the devices of an unreadable resource alone.
  const fleet = await world.openFleet(settings, () => {});
  try {
    if (fleet.isStoreUnused) {
      const problem = `the fleet is in ${storeName(fleet.activeStore ?? {})}; --namespace selects the store`;
      throw new FleetError(problem, { code: "E_STATE" });
    }
    const after = await readFleet(RESOURCE_KINDS, { fleet, terminal });
    const deleted = await deletedDeployments(fleet.store, signal);
    return await previewTakeover(fleet, { before: [], after, deleted, restoredAt });
  } finally {
    await fleet.close();
  }
}
