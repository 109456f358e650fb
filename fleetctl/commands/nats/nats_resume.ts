/**
 * `fleetctl nats resume`
 *
 * @module
 */
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { RESOURCE_KINDS } from "../../../contracts/resources/resource.ts";
import { counted } from "../../../fleet/display/format.ts";
import { NatsBucketSpace } from "../../../lib/bus/admin/bucket_space.ts";
import {
  endRestoreHold,
  readRestoreHold,
  restoreHoldSince,
  setRestoreHold,
} from "../../../lib/bus/admin/restore_hold.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { readFleet, warnOfGroupSource } from "../../changes/confirm.ts";
import type { ChangeOptions } from "../../changes/question.ts";
import { deletedNames, type Handover, previewTakeover, reviewTakeover } from "../../changes/takeover_review.ts";
import { isWatched, requireWholeData } from "../../nats/backup/backup.ts";
import { emptyFollowedBuckets, readRewindReportTime, releaseFleet, tasksToStop } from "../../nats/backup/resume.ts";
import { readRules, suspendRules } from "../../nats/backup/suspended_rules.ts";
import { note, withProgress } from "../../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../../runner.ts";
import { reportSuspension } from "./suspension.ts";

/** How long the operators get to stop, in ms. One of 0.5.0 looks for a hold only once a minute. */
const OPERATORS_STOP_MS = 90_000;
const OPERATORS_POLL_MS = 200;
/** How much earlier than its report of a snapshot a device's corrected container reports can arrive, in ms. */
const REPORTS_AHEAD_MS = 5_000;

const NO_REPORT = "no device reports that the server has gone back";

export async function resumeCommand(core: BusCore, options: ChangeOptions, runner: CommandRunner): Promise<void> {
  const { terminal } = runner.world;
  await requireWholeData(core, "resume");
  const hold = await readRestoreHold(core);
  const isAfterSnapshot = hold !== "restored";
  const forgotten: Forgotten = isAfterSnapshot
    ? await examineServer(core, runner)
    : { restoredAt: await restoreHoldSince(core) };
  const seemsHealthy = hold === "none" && forgotten.restoredAt === undefined;
  if (seemsHealthy && !options.dryRun && !options.yes && !terminal.canAsk) {
    return await terminal.out(`There is no restore hold, and ${NO_REPORT}. After a snapshot, add --yes\n`);
  }
  await reviewTakeover("Resume", options, terminal, async () => {
    const { lines, total } = await preview(core, forgotten, runner);
    const doubt = `${NO_REPORT}; if it has, the effect on offline devices and agents older than 0.6.0 is unknown`;
    const active = isAfterSnapshot ? (await readRules(core)).filter(({ state }) => state === "active").length : 0;
    const suspension = `suspend ${counted(active, "access rule")} until 'fleetctl access confirm'`;
    return { total, lines: [...lines, ...active > 0 ? [suspension] : [], ...seemsHealthy ? [doubt] : []] };
  });
  if (options.dryRun) {
    return await terminal.out(`${isAfterSnapshot ? "Nothing has changed" : "The restore hold stays"} (dry run)\n`);
  }
  const warn = (text: string) => note(terminal, `warning: ${text}`);
  if (isAfterSnapshot) {
    // This comes first, because a token that the snapshot has brought back works until then.
    await suspendRules(core, [], warn);
    await reportSuspension(core, runner);
    await emptyUnderHold(core, runner);
  }
  const heldSince = await restoreHoldSince(core);
  if (heldSince === undefined) throw stateError("Cannot resume: somebody else has just ended the hold; run this again");
  await releaseFleet(new NatsBus(core), { heldSince, isAfterSnapshot, warn });
  await endRestoreHold(core);
  await terminal.out("The operators resume within seconds\n");
}

type Forgotten = Pick<Handover, "restoredAt" | "restoredFrom" | "stoppedTasks">;

/** Finds out whether and when the server has gone back to a snapshot, and which tasks must therefore stop. */
async function examineServer(core: BusCore, runner: CommandRunner): Promise<Forgotten> {
  using fleet = await runner.fleetOn(core);
  requireActiveStore(fleet, "read the resources");
  const reportedAt = await readRewindReportTime(new NatsBus(core));
  const restoredAt = reportedAt && new Date(Date.parse(reportedAt) - REPORTS_AHEAD_MS).toISOString();
  const [runs, schedules] = [await fleet.store.list("TaskRun"), await fleet.store.list("TaskSchedule")];
  return { restoredAt, restoredFrom: "snapshot", stoppedTasks: tasksToStop(runs, schedules, restoredAt !== undefined) };
}

/** Stops the operators with a hold, so that none writes from its memory, and empties what devices follow. */
async function emptyUnderHold(core: BusCore, runner: CommandRunner): Promise<void> {
  const { signal, terminal } = runner.world;
  let mayTakeBack = await readRestoreHold(core) === "none";
  await setRestoreHold(core, "resuming", core.clustered ? 3 : 1);
  const endMs = systemClock.monotonicMs() + OPERATORS_STOP_MS;
  // An operator watches the device info until its last write has ended.
  const isOperatorActive = () => isWatched(core, BUCKETS.deviceInfo);
  await withProgress(terminal, "waiting for the operators to pause", async () => {
    do {
      while (await isOperatorActive()) {
        if (systemClock.monotonicMs() >= endMs) {
          if (mayTakeBack) await endRestoreHold(core);
          throw stateError(
            "Cannot resume: an operator has not paused; stop any 'fleet-operator --observe', and try again",
          );
        }
        await systemClock.sleep(OPERATORS_POLL_MS, signal);
      }
      mayTakeBack = false;
      // Look again, because a schedule may have started a task while the user read the preview.
      const { stoppedTasks = [] } = await examineServer(core, runner);
      await emptyFollowedBuckets(new NatsBus(core), new NatsBucketSpace(core), stoppedTasks);
    } while (await isOperatorActive());
  });
}

function stateError(message: string): FleetError {
  return new FleetError(message, { code: "E_STATE" });
}

async function preview(core: BusCore, forgotten: Forgotten, runner: CommandRunner) {
  const { signal, terminal } = runner.world;
  using fleet = await runner.fleetOn(core);
  requireActiveStore(fleet, "read the resources");
  await warnOfGroupSource({ fleet, terminal });
  // `readFleet` skips unreadable resources. The preview needs none of them, as the operator does not act on them.
  const after = await readFleet(RESOURCE_KINDS, { fleet, terminal });
  const deleted = await deletedNames(fleet.store, "FleetDeployment", signal);
  const deletedDevices = await deletedNames(fleet.store, "Device", signal);
  return await previewTakeover(fleet, { before: [], after, deleted, deletedDevices, ...forgotten });
}
