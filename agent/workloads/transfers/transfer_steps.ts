/**
 * Runs one export, import or undo from its plan to its last report. Whatever takes long happens beside the workload loop,
 * while the application runs. Only the copy and the swap take a turn in the loop, with the containers stopped.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { instantAt } from "../../../contracts/core/formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import { ARCHIVE_SCHEMA } from "../../../contracts/support/volume_archive.ts";
import type {
  ExportRequest,
  ImportRequest,
  PreviousContent,
  VolumePlan,
  VolumeReport,
} from "../../../contracts/support/volume_transfers.ts";
import { pause, untilAborted } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { ContainerEngine } from "../../podman/port.ts";
import type { LocalCopy, VolumeSwap } from "../../podman/transfer_port.ts";
import type { ContainerStops } from "../act/container_stops.ts";
import type { ContainerSurvey } from "../observe/container_survey.ts";
import { namedVolumesOf } from "../plan/deployment_record.ts";
import type { Restarted } from "../plan/plan_restart.ts";
import type { RestartOptions } from "../remedies/apply_restart.ts";
import { containerIn } from "../report/stop_views.ts";
import { leftOutOf } from "./left_out.ts";
import type { LoopTurns } from "./loop_turns.ts";
import {
  type DeviceState,
  planExport,
  planSwap,
  type TransferPlan,
  TransferRefusal,
  writesTo,
} from "./plan_transfer.ts";
import type { StartEnd } from "./start_outcome.ts";
import { requireUnused, whileStopped } from "./while_stopped.ts";

/** The longest local copy, in ms. The application is down meanwhile, although its status says `ready`. */
export const COPY_MAX_MS = 5 * 60_000;
/** How long a request waits for the workload loop before any work is done, in ms. */
export const PLAN_WAIT_MS = 30_000;
/** How long it waits afterwards, in ms. A refusal could waste an upload of hours. */
const STOP_WAIT_MS = 5 * 60_000;
/** How long an export that has sent its archive still waits for the deployment to be ready, in ms. */
export const READY_WAIT_MS = 2 * 60_000;

const COPY_TOO_LONG = `the copy took over ${COPY_MAX_MS / 60_000} minutes, so the application was started again; ` +
  "export fewer volumes with --volume, or fetch a dump of the running application with 'fleetctl exec'";

/** The other end of a transfer. */
export interface TransferClient {
  /** Whether the client only wants the plan. */
  readonly isDryRun: boolean;
  /** Aborts when the client has gone, or the agent stops. */
  readonly signal: AbortSignal;
  report(report: VolumeReport): void;
  /** Compresses an archive, and sends it. */
  send(content: LocalCopy["content"]): Promise<void>;
  /** The archive that the client sends. */
  receive(): AsyncIterable<Uint8Array>;
}

export type StopKind = "export" | "swap";

/** What a pass of the workload loop hands to a transfer. */
export interface TransferPass {
  readonly state: DeviceState;
  readonly options: RestartOptions;
}

export interface TransferParts {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "checkouts" | "transfers">;
  readonly survey: Pick<ContainerSurvey, "inspectionOf">;
  readonly stops: Pick<ContainerStops, "kept">;
  readonly turns: Pick<LoopTurns<TransferPass>, "take">;
  readonly clock: Clock;
  readonly serverNowMs: () => number;
  /** Called in the pass that has stopped a deployment. Resolves when the deployment has come up, or has failed to. */
  readonly watchStart: (deploymentId: string, after: StopKind) => Promise<StartEnd>;
}

/** What has come of stopping a deployment for a step. */
interface Stop extends Pick<VolumeReport, "stoppedMs"> {
  readonly killed: readonly Restarted[];
  /** The transfer's last report. The pass with the stop must not wait for it, because only later passes can tell. */
  readonly ended: Promise<VolumeReport>;
}

/** An import or an undo, as far as the two are alike. */
interface Replacement extends Pick<PreviousContent, "deployment" | "sha256" | "volumes"> {
  /** Puts the new content beside the volumes. */
  readonly stage: () => Promise<void>;
}

export async function runExport(request: ExportRequest, client: TransferClient, parts: TransferParts): Promise<void> {
  const { clock, deviceId, engine: { transfers }, turns } = parts;
  const { signal } = client;
  const plan = await turns.take(PLAN_WAIT_MS, signal, async ({ state }) => planExport(request, state));
  const volumes = await transfers.existing(plan.volumes);
  if (volumes.length === 0) throw new TransferRefusal("NotFound", `it has no volume ${plan.volumes.join(" or ")}`);
  await requireUnused(transfers, volumes, plan.stopped);
  client.report({ step: "planned", plan: { ...summaryOf(plan), volumes, leftOut: leftOut(plan, volumes, parts) } });
  if (client.isDryRun) return;

  const sizes = await transfers.beginExport(volumes, signal);
  const { ended, killed, stoppedMs } = await turns.take(STOP_WAIT_MS, signal, async ({ options, state }) => {
    const current = planExport({ ...request, only: volumes }, state);
    await requireUnused(transfers, volumes, current.stopped);
    client.report({ step: "copying" });
    const exportedAt = instantAt(parts.serverNowMs());
    const index = { schema: ARCHIVE_SCHEMA, device: deviceId, deployment: request.deployment, exportedAt };
    const copy = () =>
      withinCopyLimit(clock, signal, (limited) => transfers.copy({ ...index, volumes: sizes }, limited));
    return await stopFor("export", current, options, parts, signal, copy);
  });
  const { content, sizeBytes } = await transfers.openCopy();
  const writers = plan.record === undefined && killed.length === 0
    ? killedAtRemoval(request.deployment, parts)
    : killed.filter(({ slot }) => writesTo(slot.wanted, volumes)).map(({ name }) => name);
  const sending = defined({ step: "sending" as const, tarBytes: sizeBytes, stoppedMs });
  client.report(writers.length === 0 ? sending : { ...sending, killed: writers });
  await client.send(content);
  client.report(await withinReadyWait(clock, signal, ended));
}

/** The containers that were killed when a deployment left the device. Which volumes they wrote to is no longer known here. */
function killedAtRemoval(deployment: string, { stops }: TransferParts): string[] {
  const kills = stops.kept.kills?.filter((kill) => kill.deployment === deployment);
  return [...new Set(kills?.map(({ slot }) => containerIn(slot)))].slice(-DEPLOYMENT_CONTAINERS_MAX);
}

async function withinReadyWait(clock: Clock, signal: AbortSignal, ended: Promise<VolumeReport>): Promise<VolumeReport> {
  const waited = new AbortController();
  const late = pause(clock, READY_WAIT_MS, AbortSignal.any([signal, waited.signal]))
    .then((): VolumeReport => ({ step: "ended", problem: "it is still starting" }));
  return await Promise.race([ended, late]).finally(() => waited.abort());
}

export function runImport(request: ImportRequest, client: TransferClient, parts: TransferParts): Promise<void> {
  const { transfers } = parts.engine;
  async function* receive(): AsyncIterable<Uint8Array> {
    yield* client.receive();
    client.report({ step: "unpacking" });
  }
  const stage = async () => {
    await transfers.beginImport(request, client.signal);
    await transfers.unpack(request, receive(), client.signal);
  };
  return replace({ ...request, stage }, client, parts);
}

export function runUndo(client: TransferClient, parts: TransferParts): Promise<void> {
  const { transfers } = parts.engine;
  if (transfers.previous === undefined) {
    throw new TransferRefusal("NotFound", "it keeps no previous content; that stays for a week after an import");
  }
  const { deployment, volumes } = transfers.previous;
  return replace({ deployment, volumes, stage: () => transfers.beginUndo(client.signal) }, client, parts);
}

async function replace(replacement: Replacement, client: TransferClient, parts: TransferParts): Promise<void> {
  const { deployment, volumes } = replacement;
  const { engine: { transfers }, turns } = parts;
  const { signal } = client;
  const plan = await turns.take(PLAN_WAIT_MS, signal, async ({ state }) => planSwap(deployment, volumes, state));
  await requireUnused(transfers, volumes, plan.stopped);
  client.report({ step: "planned", plan: defined({ ...summaryOf(plan), previous: transfers.previous }) });
  if (client.isDryRun) return;

  await replacement.stage();
  const { ended } = await turns.take(STOP_WAIT_MS, signal, async ({ options, state }) => {
    // Hours may have passed, in which the deployment has arrived or changed.
    const current = planSwap(deployment, volumes, state);
    await requireUnused(transfers, volumes, current.stopped);
    await transfers.prepareSwap(swapOf(replacement, transfers.previous, parts.serverNowMs()));
    signal.throwIfAborted();
    client.report({ step: "swapping" });
    const stop = await stopFor("swap", current, options, parts, signal, () => transfers.swap());
    client.report(defined({ step: "starting" as const, stoppedMs: stop.stoppedMs }));
    return stop;
  });
  await untilAborted(ended, signal);
  client.report(await ended);
}

function swapOf(replacement: Replacement, previous: PreviousContent | undefined, nowMs: number): VolumeSwap {
  const { deployment, sha256, volumes } = replacement;
  const displaced = defined({ deployment, volumes, displacedAt: instantAt(nowMs), sha256 });
  if (sha256 === undefined) return { source: "previous", displaced, keepsPrevious: false };
  // Someone who repeats an import, perhaps after a lost link, still expects an undo to bring back the original data.
  return { source: "archive", displaced, keepsPrevious: previous?.sha256 === sha256 };
}

/** Runs a step with the plan's containers stopped, and begins to watch their start. */
async function stopFor(
  kind: StopKind,
  plan: TransferPlan,
  options: RestartOptions,
  { clock, watchStart }: TransferParts,
  signal: AbortSignal,
  step: () => Promise<void>,
): Promise<Stop> {
  const beganMs = clock.monotonicMs();
  let killed: readonly Restarted[] = [];
  const { admitted } = await options.gate.run(async () =>
    void (killed = await whileStopped(kind, plan, options, signal, step))
  );
  if (!admitted) throw new TransferRefusal("Busy", "its agent is stopping");
  const until = (endMs: number) => plan.stopped.length === 0 ? undefined : Math.round(endMs - beganMs);
  const reportOf = (end: StartEnd) => "problem" in end ? end : defined({ downMs: until(end.readySinceMs) });
  const started = plan.record === undefined
    ? Promise.resolve({})
    : watchStart(plan.record.deploymentId, kind).then(reportOf);
  const ended = started.then((end): VolumeReport => ({ step: "ended", ...end }));
  return defined({ killed, ended, stoppedMs: until(clock.monotonicMs()) });
}

/** Unlike `withDeadline()`, this waits until the copy has really ended, because the application starts afterwards. */
async function withinCopyLimit(
  clock: Clock,
  signal: AbortSignal,
  copy: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const limit = new AbortController();
  const timing = pause(clock, COPY_MAX_MS, limit.signal)
    .then(() => limit.abort(new TransferRefusal("Failed", COPY_TOO_LONG)));
  try {
    await copy(AbortSignal.any([signal, limit.signal]));
  } finally {
    limit.abort();
    await timing;
  }
}

function summaryOf({ jobs, record, volumes }: TransferPlan): VolumePlan {
  const mounted = namedVolumesOf(record);
  const unused = record?.current === undefined ? [] : volumes.filter((name) => !mounted.includes(name));
  return { volumes: [...volumes], leftOut: [], unused, jobs: [...jobs], ...defined({ deployment: record?.name }) };
}

function leftOut(plan: TransferPlan, existing: readonly string[], { engine, survey }: TransferParts): string[] {
  const deploymentId = plan.record?.deploymentId ?? "";
  return leftOutOf(plan, {
    missing: plan.volumes.filter((name) => !existing.includes(name)),
    anonymousVolumesOf: (id) => survey.inspectionOf(id)?.volumes ?? [],
    hasSavedEdits: (volume) => engine.checkouts.savedEdits(volume, deploymentId).length > 0,
  });
}
