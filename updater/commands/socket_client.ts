/**
 * How the commands query a running updater. A refusal is thrown as an error.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import {
  SOCKET_MESSAGE_MAX_BYTES,
  SOCKET_STATUS_TIMEOUT_MS,
  UPDATER_START_BOUND_MS,
  UPDATER_STOP_BOUND_MS,
} from "../../contracts/core/limits.ts";
import { UPDATER_PROTOCOL } from "../../contracts/updater/updater_protocol.ts";
import { exchange } from "../../lib/unix_exchange.ts";
import { refusalError } from "../../lib/updater/status.ts";
import { type RepairReport, type RepairRequest, repairResponse } from "../repair/repair_service.ts";

/** Timeout for a repair, in ms: enough to stop the agent, start the chosen binary and respond. */
export const REPAIR_TIMEOUT_MS = UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS + SOCKET_STATUS_TIMEOUT_MS;

/**
 * Sends a request to the repair socket. Aborting the signal stops the wait for the answer, but the repair continues.
 */
export async function askRepair(
  socket: string,
  request: RepairRequest,
  signal: AbortSignal,
): Promise<RepairReport> {
  const bounds = { timeoutMs: REPAIR_TIMEOUT_MS, maxBytes: SOCKET_MESSAGE_MAX_BYTES, signal };
  const answer = repairResponse(await exchange(socket, { protocol: UPDATER_PROTOCOL, ...request }, bounds), "");
  if (!answer.ok) throw refusalError(answer.error);
  return answer.report;
}

/** Awaits a request to the updater. Returns its answer, or null if no updater is listening. */
export async function ifRunning<T>(answer: Promise<T>): Promise<T | null> {
  try {
    return await answer;
  } catch (error) {
    if (isFleetError(error, "E_SOCKET_UNREACHABLE")) return null;
    throw error;
  }
}
