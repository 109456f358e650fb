/**
 * The steps that `exec`, `port-forward` and `volume` share.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeviceEvent } from "../../../contracts/history/device_history.ts";
import type { ExecRequest } from "../../../contracts/support/documents.ts";
import { joined, withDetail } from "../../../fleet/display/format.ts";
import { aborted, pause } from "../../../lib/async.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { SessionRecord } from "../../connection/device_sessions.ts";
import { SupportClient } from "../../connection/support_client.ts";
import type { CommandRunner } from "../../runner.ts";

/** How long an interrupted command waits for the history to record a transfer's outcome, in ms. */
const OUTCOME_GRACE_MS = 2_000;
/** The codes of the errors with which a device refuses a request. */
const REFUSALS = ["E_STATE", "E_NOT_FOUND", "E_SUPPORT_OFF"];

interface SupportTarget {
  readonly deviceId: string;
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
}

type Outcome = NonNullable<DeviceEvent["outcome"]>;

type SessionRequest = { readonly exec: ExecRequest } | { readonly port: number };

/** What is known of a transfer so far. Its work keeps this up to date, so that it also holds after an error. */
export interface TransferState {
  /** Whether the transfer has swapped the volumes, or written its file. */
  isDone: boolean | "unknown";
  /** What the history adds to the transfer's detail. */
  remark?: string | undefined;
}

export interface SupportConnection {
  readonly core: BusCore;
  readonly client: SupportClient;
  /** Records a request in the device's history. Throws if the user has interrupted the command by then. */
  record(event: DeviceEvent): Promise<void>;
  /** Records a transfer, runs `work`, and records the outcome. After an interrupt, `work` must end with its stream. */
  recordTransfer<T>(event: DeviceEvent, state: TransferState, work: () => Promise<T>): Promise<T>;
}

/** Connects, runs `work`, and then closes the streams that are still open. */
export async function withSupportConnection<T>(
  runner: CommandRunner,
  { deviceId, what }: SupportTarget,
  work: (connection: SupportConnection) => Promise<T>,
): Promise<T> {
  const { signal, terminal } = runner.world;
  let client: SupportClient | undefined;
  let transfer: Promise<unknown> | undefined;
  try {
    return await runner.runOnServer(async (core, settings) => {
      client = new SupportClient(core, { deviceId, what, timeoutMs: settings.timeoutMs });
      const entry = new SessionRecord(core, terminal, deviceId, runner.author(settings));
      return await work({
        core,
        client,
        record: (event) => entry.write(event).then(() => signal.throwIfAborted()),
        recordTransfer: (event, state, work) => transfer = runRecorded(entry, { event, state, work }, signal),
      });
    });
  } finally {
    // These steps are out here, because an interrupt abandons the function above.
    await client?.close();
    await transfer?.catch(() => {});
  }
}

async function runRecorded<T>(
  entry: SessionRecord,
  { event, state, work }: { event: DeviceEvent; state: TransferState; work: () => Promise<T> },
  interrupt: AbortSignal,
): Promise<T> {
  const write = async (outcome: Outcome) => {
    const written = new AbortController();
    const grace = aborted(interrupt).then(() => pause(systemClock, OUTCOME_GRACE_MS, written.signal));
    const detail = bounded(joined([event.detail, state.remark], "; ") ?? "");
    await Promise.race([entry.write({ ...event, detail, outcome }), grace]).finally(() => written.abort());
  };
  await write("Unknown");
  let failure: unknown;
  try {
    interrupt.throwIfAborted();
    return await work();
  } catch (error) {
    failure = error;
    throw error;
  } finally {
    await write(outcomeOf(state, failure, interrupt.aborted));
  }
}

function outcomeOf({ isDone }: TransferState, failure: unknown, isInterrupted: boolean): Outcome {
  if (isDone !== false) return isDone === true ? "Done" : "Unknown";
  if (isInterrupted || isFleetError(failure, "E_DEVICE_OFFLINE")) return "Interrupted";
  return REFUSALS.some((code) => isFleetError(failure, code)) ? "Refused" : "Failed";
}

/** Connects, checks that the device allows the request, records it in the device's history, and runs `work`. */
export function runSupportSession(
  runner: CommandRunner,
  { request, ...target }: SupportTarget & { readonly request: SessionRequest },
  work: (client: SupportClient) => Promise<void>,
): Promise<void> {
  return withSupportConnection(runner, target, async ({ client, record }) => {
    await client.requireAllowed(request);
    await record(eventOf(request));
    await work(client);
  });
}

function eventOf(request: SessionRequest): DeviceEvent {
  if ("port" in request) return { action: "PortForward", detail: `port ${request.port}` };
  const { container, deployment, user } = request.exec;
  return { action: "Exec", detail: withDetail(`${deployment}/${container}`, user && `as ${user}`) };
}
