/**
 * Asks the local updater for its state.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { SOCKET_MESSAGE_MAX_BYTES, SOCKET_STATUS_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import {
  UPDATER_PROTOCOL,
  type UpdaterRefusal,
  updaterResponse,
  type UpdaterState,
} from "../../contracts/updater/updater_protocol.ts";
import { exchange } from "../unix_exchange.ts";

/**
 * Asks the updater for the state that `fleet-updater status` shows. The call changes nothing, and works during an
 * upgrade. On a device, only root and the agent's account can connect. Deno needs `--allow-read=SOCKET`,
 * `--allow-write=SOCKET` and `--allow-net=unix:SOCKET`, where `SOCKET` is the socket's path.
 *
 * @param socket The updater's socket. Default this device's
 * @param options `timeoutMs` limits the whole call, by default to 15 s. `signal` abandons it
 * @throws {FleetError} `E_SOCKET_UNREACHABLE` if no updater listens or access is refused; `E_SOCKET_TIMEOUT`;
 * `E_SOCKET_CLOSED`; the updater's code if it refuses, such as `E_TOO_MANY_CLIENTS`; `E_DECODE` for an invalid response
 */
export async function readUpdaterStatus(
  socket: string = managedPaths().updaterSocket,
  options: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
): Promise<UpdaterState> {
  const { timeoutMs = SOCKET_STATUS_TIMEOUT_MS, signal } = options;
  const bounds = defined({ timeoutMs, maxBytes: SOCKET_MESSAGE_MAX_BYTES, signal });
  const answer = await exchange(socket, { protocol: UPDATER_PROTOCOL, request: "status" }, bounds);
  const response = updaterResponse(answer, "");
  if (!response.ok) throw refusalError(response.error);
  return response.state;
}

export function refusalError({ code, message, failureClass, retryable }: UpdaterRefusal): FleetError {
  return new FleetError(message, { code, failureClass, retry: retryable ? "transient" : "permanent" });
}
