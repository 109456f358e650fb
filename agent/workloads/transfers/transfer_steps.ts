/**
 * Runs one export, import or undo from its plan to its last report. Whatever takes long happens beside the workload loop,
 * while the application runs. Only the copy and the swap take a turn in the loop, with the containers stopped.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { instantAt } from "../../../contracts/core/formats.ts";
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
import type { ContainerSurvey } from "../observe/container_survey.ts";
import { namedVolumesOf } from "../plan/deployment_record.ts";
import type { RestartOptions } from "../remedies/apply_restart.ts";
import { leftOutOf } from "./left_out.ts";
import type { LoopTurns } from "./loop_turns.ts";
import { type DeviceState, planExport, planSwap, type TransferPlan, TransferRefusal } from "./plan_transfer.ts";
import { requireUnused, whileStopped } from "./while_stopped.ts";

/** The longest local copy, in ms. The application is down meanwhile, although its status says `ready`. */
export const COPY_MAX_MS = 5 * 60_000;
/** How long a request waits for the workload loop before any work is done, in ms. */
export const PLAN_WAIT_MS = 30_000;
/** How long it waits afterwards, in ms. A refusal could waste an upload of hours. */
const STOP_WAIT_MS = 5 * 60_000;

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

/** What a pass of the workload loop hands to a transfer. */
export interface TransferPass {
  readonly state: DeviceState;
  readonly options: RestartOptions;
}

export interface TransferParts {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "checkouts" | "transfers">;
  readonly survey: Pick<ContainerSurvey, "inspectionOf">;
  readonly turns: Pick<LoopTurns<TransferPass>, "take">;
  readonly clock: Clock;
  readonly serverNowMs: () => number;
  /** Called in the pass that has swapped a deployment's data. Resolves with the problem, if it does not come up. */
  readonly watchStart: (deploymentId: string) => Promise<string | undefined>;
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
  const stoppedMs = await turns.take(STOP_WAIT_MS, signal, async ({ options, state }) => {
    const current = planExport({ ...request, only: volumes }, state);
    await requireUnused(transfers, volumes, current.stopped);
    client.report({ step: "copying" });
    const exportedAt = instantAt(parts.serverNowMs());
    const index = { schema: ARCHIVE_SCHEMA, device: deviceId, deployment: request.deployment, exportedAt };
    const copy = () =>
      withinCopyLimit(clock, signal, (limited) => transfers.copy({ ...index, volumes: sizes }, limited));
    return await stopFor("export", current, options, clock, copy);
  });
  const { content, sizeBytes } = await transfers.openCopy();
  client.report(defined({ step: "sending" as const, tarBytes: sizeBytes, stoppedMs }));
  await client.send(content);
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
  const { clock, engine: { transfers }, turns } = parts;
  const { signal } = client;
  const plan = await turns.take(PLAN_WAIT_MS, signal, async ({ state }) => planSwap(deployment, volumes, state));
  await requireUnused(transfers, volumes, plan.stopped);
  client.report({ step: "planned", plan: defined({ ...summaryOf(plan), previous: transfers.previous }) });
  if (client.isDryRun) return;

  await replacement.stage();
  const { started } = await turns.take(STOP_WAIT_MS, signal, async ({ options, state }) => {
    // Hours may have passed, in which the deployment has arrived or changed.
    const current = planSwap(deployment, volumes, state);
    await requireUnused(transfers, volumes, current.stopped);
    await transfers.prepareSwap(swapOf(replacement, transfers.previous, parts.serverNowMs()));
    signal.throwIfAborted();
    client.report({ step: "swapping" });
    const stoppedMs = await stopFor("swap", current, options, clock, () => transfers.swap());
    client.report(defined({ step: "starting" as const, stoppedMs }));
    // The promise is wrapped, because this pass must not wait for what only later passes can find out.
    return { started: current.record && parts.watchStart(current.record.deploymentId) };
  });
  await untilAborted(Promise.resolve(started), signal);
  client.report(defined({ step: "ended" as const, problem: await started }));
}

function swapOf(replacement: Replacement, previous: PreviousContent | undefined, nowMs: number): VolumeSwap {
  const { deployment, sha256, volumes } = replacement;
  const displaced = defined({ deployment, volumes, displacedAt: instantAt(nowMs), sha256 });
  if (sha256 === undefined) return { source: "previous", displaced, keepsPrevious: false };
  // Someone who repeats an import, perhaps after a lost link, still expects an undo to bring back the original data.
  return { source: "archive", displaced, keepsPrevious: previous?.sha256 === sha256 };
}

/** Runs a step with the plan's containers stopped. Returns how long that took in ms, if there are any. */
async function stopFor(
  kind: "export" | "swap",
  plan: TransferPlan,
  options: RestartOptions,
  clock: Clock,
  step: () => Promise<void>,
): Promise<number | undefined> {
  const startedMs = clock.monotonicMs();
  const { admitted } = await options.gate.run(() => whileStopped(kind, plan, options, step));
  if (!admitted) throw new TransferRefusal("Busy", "its agent is stopping");
  return plan.stopped.length === 0 ? undefined : Math.round(clock.monotonicMs() - startedMs);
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
