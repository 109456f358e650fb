/**
 * How the commands query a running updater. A refusal is thrown as an error.
 *
 * @module
 */
import type { Decoder } from "../../contracts/codec.ts";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import {
  SOCKET_MESSAGE_MAX_BYTES,
  SOCKET_STATUS_TIMEOUT_MS,
  UPDATER_START_BOUND_MS,
  UPDATER_STOP_BOUND_MS,
} from "../../contracts/limits.ts";
import {
  UPDATER_PROTOCOL,
  type UpdaterRefusal,
  updaterResponse,
  type UpdaterState,
} from "../../contracts/updater_protocol.ts";
import { exchange } from "../../lib/unix_exchange.ts";
import { type RepairReport, type RepairRequest, repairResponse } from "../repair/repair_service.ts";

/** Timeout for a repair, in ms: enough to stop the agent, start the chosen binary and respond. */
export const REPAIR_TIMEOUT_MS = UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS + SOCKET_STATUS_TIMEOUT_MS;

export async function askState(socket: string, signal: AbortSignal): Promise<UpdaterState> {
  const answer = await ask(socket, { request: "status" }, updaterResponse, SOCKET_STATUS_TIMEOUT_MS, signal);
  if (!answer.ok) throw refusal(answer.error);
  return answer.state;
}

/** The signal abandons the request, not the repair. */
export async function askRepair(
  socket: string,
  request: RepairRequest,
  signal: AbortSignal,
): Promise<RepairReport> {
  const answer = await ask(socket, { ...request }, repairResponse, REPAIR_TIMEOUT_MS, signal);
  if (!answer.ok) throw refusal(answer.error);
  return answer.report;
}

/** The answer, or null if no updater is listening. */
export async function ifRunning<T>(answer: Promise<T>): Promise<T | null> {
  try {
    return await answer;
  } catch (error) {
    if (isFleetError(error, "E_SOCKET_UNREACHABLE")) return null;
    throw error;
  }
}

async function ask<T>(
  path: string,
  document: Readonly<Record<string, unknown>>,
  decoder: Decoder<T>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<T> {
  const answer = await exchange(path, { protocol: UPDATER_PROTOCOL, ...document }, {
    timeoutMs,
    maxBytes: SOCKET_MESSAGE_MAX_BYTES,
    signal,
  });
  return decoder(answer, "");
}

function refusal({ code, message, failureClass }: UpdaterRefusal): FleetError {
  return new FleetError(message, { code, failureClass });
}
