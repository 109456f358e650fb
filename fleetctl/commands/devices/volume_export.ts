/**
 * `fleetctl volume export`
 *
 * @module
 */
import type { Command } from "commander";
import { volumeName } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { ExportRequest, VolumePlan, VolumeReport } from "../../../contracts/support/volume_transfers.ts";
import { KILL_REMEDIES } from "../../../fleet/devices/advice/stop_advice.ts";
import { age, byteSize, joined } from "../../../fleet/display/format.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { type Stream, StreamEnded } from "../../../lib/bus/stream/stream.ts";
import { systemClock } from "../../../lib/deadline.ts";
import type { WritableFile } from "../../../lib/durable/file_system.ts";
import { printable } from "../../../lib/printable.ts";
import { collect, decodeArgument, parseResourceName } from "../../arguments.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { EXIT } from "../../errors.ts";
import { note, type ProgressReporter, say, type Terminal } from "../../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../../runner.ts";
import { checkTarget, pathAfterKill, writeArchive } from "../../volumes/archive_file.ts";
import { exportEffect, exportRequest, killedWriters, leftOutOf, type Manifest } from "../../volumes/export_plan.ts";
import { inspectArchive } from "../../volumes/inspect_archive.ts";
import { bytesOfTotal, downtimeLine, withTerminalProgress } from "../../volumes/progress.ts";
import { planAfterRemoval } from "../../volumes/retired_device.ts";
import { readSoakLeftMs } from "../../volumes/soak.ts";
import { readData, readPlan, readUntil, requestPlan, requireTransfers } from "../../volumes/transfer.ts";
import { type SupportConnection, type TransferState, withSupportConnection } from "./support_session.ts";

const HELP = `
The device stops the deployment, copies its named volumes to its own disk, starts the deployment again, and
only then sends the copy. Root on the device must first allow this, with 'install.sh --allow-exec'.
The file is a gzipped tar, and appears only when it is complete. Bind mounts are left out.
If the stop kills a container that writes to the volumes, the command replaces no file, and exits with ${EXIT.killed}.

Examples:
  fleetctl volume export device-1 web -o web.tgz                all named volumes of the deployment
  fleetctl volume export device-1 web --volume data -o data.tgz  one of them`;

interface ExportFlags extends ChangeOptions {
  readonly output: string;
  readonly volume?: readonly string[];
  readonly allowRunning?: boolean;
}

interface ExportOptions extends ExportFlags {
  readonly deviceId: string;
  readonly deployment: string;
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
}

interface Exported {
  readonly plan: VolumePlan;
  readonly path: string;
  readonly sizeBytes: number;
  /** The killed containers whose last writes the archive may lack. */
  readonly killed: readonly string[];
  /** The fields of the device's reports from `sending` on. */
  readonly reported: VolumeReport;
  /** Whether the stream was closed or lost after the archive had arrived. */
  readonly isCutOff: boolean;
}

interface ExportState extends TransferState {
  /** Set once the file is written. */
  exported?: Exported;
}

export function addVolumeExport(volume: Command, runner: CommandRunner): void {
  const command = volume.command("export").description("copy a deployment's volumes from one device into a file")
    .argument("<device>", "device name", (name) => parseResourceName(volume, "Device", name))
    .argument("<deployment>", "deployment name", (name) => parseResourceName(volume, "FleetDeployment", name))
    .requiredOption("-o, --output <file>", "the archive to write; required")
    .option("--volume <name>", "export only this volume; repeatable", collect)
    .option("--allow-running", "export from a retired device that still runs the deployment, as when no operator runs");
  addChangeOptions(command).addHelpText("after", HELP).action(
    (deviceId: string, deployment: string, flags: ExportFlags) => {
      for (const name of flags.volume ?? []) decodeArgument(command, () => volumeName(name, "--volume"));
      if (["", "-"].includes(flags.output)) command.error("--output must name a file");
      const what = `export the volumes of ${deployment} from ${deviceId}`;
      return exportCommand({ ...flags, deviceId, deployment, what }, runner);
    },
  );
}

async function exportCommand(options: ExportOptions, runner: CommandRunner): Promise<void> {
  const { signal, terminal } = runner.world;
  signal.throwIfAborted();
  const { exists } = await checkTarget(options.output);
  const state: ExportState = { isDone: false };
  await withSupportConnection(runner, options, async (connection) => {
    const { client, recordTransfer } = connection;
    const { manifest, request } = await reviewExport({ ...options, exists }, connection, runner);
    if (options.dryRun) return;
    const detail = joined([request.deployment, request.only?.join(", ")], ": ");
    const event = defined({ action: "VolumeExport", detail });
    const follow = (report: ProgressReporter) =>
      client.withStream(
        { volumes: { export: request } },
        (stream) => receive(stream, { ...options, manifest }, state, report),
      );
    await recordTransfer(event, state, () => withTerminalProgress(terminal, "exporting", follow));
  }).finally(async () => {
    // An interrupted export may have written its file too.
    if (state.exported !== undefined) await printResult(state.exported, options, terminal);
  });
  if (state.exported?.killed.length) runner.exitCode = EXIT.killed;
}

/** Checks that the export can be made, says what it leaves out, and asks for confirmation. */
async function reviewExport(
  options: ExportOptions & { readonly exists: boolean },
  { client, core }: SupportConnection,
  runner: CommandRunner,
): Promise<{ readonly request: ExportRequest; readonly manifest: Manifest }> {
  const { signal, terminal } = runner.world;
  const { allowRunning = false, deployment, deviceId, exists, output, volume = [], what } = options;
  await requireTransfers(client);
  const { isRetired, manifest } = await consultFleet(options, core, runner);
  const request = exportRequest(deployment, volume, manifest);
  const ask = () => requestPlan(client, { export: request });
  const onWait = () => note(terminal, `${deviceId} is retired; waiting until it has stopped ${deployment} for good`);
  const plan = isRetired
    ? await planAfterRemoval({ what, allowRunning, requestPlan: ask, onWait, clock: systemClock, signal })
    : await ask();
  if (isRetired && plan.deployment !== undefined) {
    await note(terminal, `warning: ${deviceId} still runs ${deployment}, so the export will lack what it writes later`);
  }
  for (const phrase of leftOutOf(plan, manifest)) await note(terminal, `the export leaves out ${phrase}`);
  const effect = printable(exportEffect(plan, output, exists));
  await reviewConsequence({ action: `Export from ${deviceId}`, effect }, options, terminal);
  return { request, manifest };
}

/**
 * Reads what the fleet knows of the device and the deployment.
 *
 * @throws {FleetError} `E_STATE` during the device's soak of the deployment
 */
async function consultFleet(
  options: ExportOptions,
  core: BusCore,
  runner: CommandRunner,
): Promise<{ readonly manifest: Manifest; readonly isRetired: boolean }> {
  using fleet = await runner.fleetOn(core);
  requireActiveStore(fleet, options.what);
  const device = await fleet.store.get("Device", options.deviceId);
  const deployment = await fleet.store.get("FleetDeployment", options.deployment);
  const leftMs = device === null || deployment === null ? 0 : await readSoakLeftMs(device, deployment, fleet);
  if (leftMs > 0) {
    const problem = `the device is in its soak of a change, and must keep running it; try again in ${age(leftMs)}`;
    throw new FleetError(`Cannot ${options.what}: ${problem}`, { code: "E_STATE" });
  }
  return { manifest: deployment?.spec.podmanV0.containers, isRetired: device?.spec.retired !== undefined };
}

/**
 * Follows an export on its stream, and keeps `state` up to date. After the archive, the device waits for the deployment
 * to be ready. If the stream ends during that wait, the archive is whole, and is kept.
 */
async function receive(
  stream: Stream,
  { deviceId, manifest, output }: ExportOptions & { readonly manifest: Manifest },
  state: ExportState,
  report: ProgressReporter,
): Promise<void> {
  const plan = await readPlan(stream);
  report("the device is copying");
  let reported = await readUntil("sending", stream);
  const { tarBytes } = reported;
  const killed = killedWriters(reported.killed ?? [], plan, manifest);
  if (killed.length > 0) state.remark = `killed ${killed.join(", ")}`;
  const path = killed.length === 0 ? output : await pathAfterKill(output, systemClock.nowMs());
  let earlyEnd: StreamEnded | undefined;
  async function* writtenTo(file: WritableFile) {
    try {
      for await (const chunk of readData(stream, (later) => reported = { ...reported, ...later })) {
        await file.write(chunk);
        yield chunk;
      }
    } catch (error) {
      if (!(error instanceof StreamEnded)) throw error;
      earlyEnd = error;
    }
  }
  const { sizeBytes } = await writeArchive(path, (file) =>
    inspectArchive(writtenTo(file), {
      what: `accept the archive that ${deviceId} has sent`,
      onProgress: (doneBytes) => report(`received ${bytesOfTotal(doneBytes, tarBytes)}`),
    }).catch((error) => Promise.reject(earlyEnd ?? error)));
  state.isDone = true;
  state.exported = { plan, path, sizeBytes, killed, reported, isCutOff: earlyEnd !== undefined };
}

async function printResult(
  { isCutOff, killed, path, plan, reported, sizeBytes }: Exported,
  { deployment, deviceId }: ExportOptions,
  terminal: Terminal,
): Promise<void> {
  const done = `exported ${plan.volumes.join(", ")} from ${deviceId} to ${printable(path)} (${byteSize(sizeBytes)})`;
  await say(terminal, `${done}\n${downtimeLine(deployment, reported)}`);
  for (const name of killed) {
    const loss = "what it had not saved is missing from the archive and from the device";
    const problem = `${deployment}/${name} on ${deviceId} did not stop in time and was killed, so ${loss}`;
    await note(terminal, [problem, ...KILL_REMEDIES].join("; "));
  }
  if (isCutOff && reported.step !== "ended") {
    await note(terminal, `warning: ${deviceId} has not yet said whether ${deployment} is ready after the export`);
  }
  if (reported.problem === undefined) return;
  await note(terminal, `warning: ${deployment} on ${deviceId} is not ready after the export: ${reported.problem}`);
}
