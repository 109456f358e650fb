/**
 * `fleetctl volume import`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeviceEvent } from "../../../contracts/history/device_history.ts";
import {
  PREVIOUS_CONTENT_DAYS,
  type VolumePlan,
  type VolumeReport,
  type VolumeRequest,
} from "../../../contracts/support/volume_transfers.ts";
import { byteSize } from "../../../fleet/display/format.ts";
import { type Stream, StreamEnded } from "../../../lib/bus/stream/stream.ts";
import { shell } from "../../../lib/shell_command.ts";
import { parseResourceName } from "../../arguments.ts";
import {
  addChangeOptions,
  type ChangeOptions,
  requireConfirmation,
  reviewConsequence,
} from "../../changes/question.ts";
import { HintedError } from "../../errors.ts";
import { note, type ProgressReporter, say } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { readArchive } from "../../volumes/archive_file.ts";
import { inspectArchive } from "../../volumes/inspect_archive.ts";
import { bytesOfTotal, type Downtime, downtimeLine, withTerminalProgress } from "../../volumes/progress.ts";
import { archiveOrigin, importRequest, reviewImport, reviewUndo, type SwapReview } from "../../volumes/swap_plan.ts";
import { readEnd, readPlan, readUntil, requestPlan, requireTransfers } from "../../volumes/transfer.ts";
import { type TransferState, withSupportConnection } from "./support_session.ts";

const HELP = `
The device receives and checks the whole archive. Then it stops the deployment, swaps all volumes or none, and
starts the deployment again. Jobs that may have to migrate older data run again; --dry-run lists them.
The device keeps the previous content for ${PREVIOUS_CONTENT_DAYS} days. Root on the device must first allow this, with
'install.sh --allow-exec'. Without a terminal, the command needs --yes.

Examples:
  fleetctl volume import device-1 -f web.tgz  restore the output of 'fleetctl volume export'
  fleetctl volume import device-1 --undo      bring back the previous content`;

const STEP_TEXTS: Partial<Record<VolumeReport["step"], string>> = {
  unpacking: "the device is unpacking",
  swapping: "the device is swapping the volumes",
  starting: "the deployment is starting",
};

interface ImportOptions extends ChangeOptions {
  readonly deviceId: string;
}

/** An import or its undo. */
interface Swap {
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
  readonly request: VolumeRequest;
  review(plan: VolumePlan): SwapReview;
  event(plan: VolumePlan): DeviceEvent;
  /** Sends what the device needs before it swaps. */
  send(stream: Stream, report: ProgressReporter): Promise<void>;
  /** Says what has been done, for the output. */
  done(plan: VolumePlan): string;
}

export function addVolumeImport(volume: Command, runner: CommandRunner): void {
  const command = volume.command("import").description("replace volumes on one device with those in a file")
    .argument("<device>", "device name", (name) => parseResourceName(volume, "Device", name))
    .option("-f, --file <file>", "the archive that 'fleetctl volume export' has written")
    .addOption(new Option("--undo", "bring back the content from before the last import or undo").conflicts("file"));
  addChangeOptions(command).addHelpText("after", HELP).action(
    async (deviceId: string, { file, undo, ...flags }: ChangeOptions & { file?: string; undo?: true }) => {
      if (file === undefined && !undo) command.error("give either --file or --undo");
      if (file === "-") command.error("--file must name a file, because the archive is read twice");
      const swap = file === undefined ? undoOn(deviceId) : await importInto(deviceId, file, runner);
      await swapCommand(swap, { ...flags, deviceId }, runner);
    },
  );
}

/** Prepares an import. It reads the whole file, so that a bad archive is refused before it costs the device anything. */
async function importInto(deviceId: string, file: string, runner: CommandRunner): Promise<Swap> {
  const { signal, terminal } = runner.world;
  const archive = await withTerminalProgress(terminal, "checking the archive", (report) => {
    const onProgress = (doneBytes: number) => report(byteSize(doneBytes));
    return inspectArchive(readArchive(file, signal), { what: `import ${file}`, onProgress });
  });
  return {
    what: `import ${file} into ${deviceId}`,
    request: { import: importRequest(archive) },
    review: (plan) => reviewImport(deviceId, archive, plan),
    event: () => ({ action: "VolumeImport", detail: bounded(`the export of ${archiveOrigin(archive.index)}`) }),
    send: async (stream, report) => {
      let sentBytes = 0;
      for await (const chunk of readArchive(file, signal)) {
        await stream.write("data", chunk);
        sentBytes += chunk.length;
        report(`sent ${bytesOfTotal(sentBytes, archive.sizeBytes)}`);
      }
      stream.post("end");
    },
    done: ({ volumes }) => `imported ${volumes.join(", ")} into ${deviceId}`,
  };
}

function undoOn(deviceId: string): Swap {
  const what = `undo the import on ${deviceId}`;
  return {
    what,
    request: { undo: true },
    review: (plan) => {
      if (plan.previous !== undefined) return reviewUndo(deviceId, plan.previous, plan);
      throw new FleetError(`Cannot ${what}: the device keeps no previous content`, { code: "E_NOT_FOUND" });
    },
    event: ({ volumes }) => ({ action: "VolumeUndo", detail: bounded(volumes.join(", ")) }),
    send: () => Promise.resolve(),
    done: ({ volumes }) => `brought back the previous content of ${volumes.join(", ")} on ${deviceId}`,
  };
}

async function swapCommand(swap: Swap, options: ImportOptions, runner: CommandRunner): Promise<void> {
  const { terminal } = runner.world;
  const { deviceId } = options;
  const state: TransferState = { isDone: false };
  const outcome = await withSupportConnection(runner, { deviceId, what: swap.what }, async (connection) => {
    const { client, recordTransfer } = connection;
    await requireTransfers(client);
    const plan = await requestPlan(client, swap.request);
    const review = swap.review(plan);
    for (const warning of review.warnings) await note(terminal, `warning: ${warning}`);
    requireConfirmation(swap.what, `this would ${review.effect}`, options, terminal);
    await reviewConsequence(review, options, terminal);
    if (options.dryRun) return undefined;

    const volumes = defined({ ...swap.request, previousAt: plan.previous?.displacedAt });
    const follow = (report: ProgressReporter) =>
      client.withStream({ volumes }, (stream) => followSwap(stream, swap, state, report));
    const work = () => withTerminalProgress(terminal, "changing the volumes", follow);
    return await recordTransfer(swap.event(plan), state, work);
  }).catch(async (error) => {
    const warning = unfinishedText(deviceId, state);
    if (warning !== undefined) await note(terminal, `warning: ${warning}`);
    throw error;
  });
  if (outcome === undefined) return;

  const { downtime, plan, problem } = outcome;
  await say(terminal, `${swap.done(plan)}\n${downtimeLine(plan.deployment ?? "the deployment", downtime)}`);
  if (problem === undefined) return;
  const failure = new FleetError(`Cannot start ${plan.deployment ?? "the deployment"} with this data: ${problem}`, {
    code: "E_SUPPORT",
  });
  throw new HintedError(failure, `to bring back the content from before, run: ${undoCommand(deviceId)}`);
}

/** Follows a swap on its stream to the end, and keeps `state` up to date. */
async function followSwap(stream: Stream, swap: Swap, state: TransferState, report: ProgressReporter) {
  // An undo needs no data, so the device can begin it before its first report has arrived.
  if (swap.request.undo) state.isDone = "unknown";
  let hasBegun = false;
  let downtime: Downtime = {};
  try {
    const plan = await readPlan(stream);
    await swap.send(stream, report);
    state.isDone = "unknown";
    const { problem } = await readUntil("ended", stream, ({ step, ...more }) => {
      hasBegun ||= step === "swapping";
      if (step === "starting" || step === "ended") state.isDone = true;
      downtime = { ...downtime, ...more };
      report(STEP_TEXTS[step] ?? "");
    });
    if (problem !== undefined) state.remark = "the deployment did not start with this data";
    await readEnd(stream);
    return { downtime, plan, problem };
  } catch (error) {
    if (!hasBegun && isRefusal(error)) state.isDone = false;
    throw error;
  }
}

/** Whether the device has given up a request by itself, as opposed to a stream that was cut while the device went on. */
function isRefusal(error: unknown): boolean {
  if (!(error instanceof StreamEnded) || error.underWay) return false;
  return error.reason !== "Interrupted" && error.reason !== "Closed";
}

/** Says what has become of the volumes when a command ends early. Undefined if they are as they were. */
function unfinishedText(deviceId: string, { isDone }: TransferState): string | undefined {
  if (isDone === false) return undefined;
  if (isDone === true) {
    return `${deviceId} has swapped the volumes, and starts the deployment by itself; ` +
      `to go back, run: ${undoCommand(deviceId)}`;
  }
  return `${deviceId} may have swapped the volumes; to see when it last did, run: ${undoCommand(deviceId)} --dry-run`;
}

function undoCommand(deviceId: string): string {
  return shell`fleetctl volume import ${deviceId} --undo`;
}
