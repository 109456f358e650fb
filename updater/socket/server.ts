/**
 * The updater's socket: decodes requests and puts a deadline on each.
 *
 * Only {@link SOCKET_UPGRADE_WAITERS_MAX} handlers may wait for an upgrade, which keeps the rest free for status
 * requests.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { errorText, type FailureClass, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { type HostLogRequest, hostLogRequest } from "../../contracts/updater/host_logs.ts";
import {
  SHORT_TEXT_MAX_CHARS,
  SOCKET_HANDLERS_MAX,
  SOCKET_MESSAGE_MAX_BYTES,
  SOCKET_STATUS_TIMEOUT_MS,
  SOCKET_UPGRADE_TIMEOUT_MS,
} from "../../contracts/core/limits.ts";
import type { MachineReadings } from "../../contracts/devices/machine_health.ts";
import { REBOOT_REQUEST, type RebootRequest, rebootRequest } from "../../contracts/updater/reboot.ts";
import type { SystemUpgradeAttempt } from "../../contracts/updater/system_upgrade.ts";
import {
  encodeUpdaterResponse,
  UPDATER_PROTOCOL,
  type UpdaterErrorCode,
  type UpdaterRequest,
  updaterRequest,
  type UpdaterResponse,
  type UpdaterState,
} from "../../contracts/updater/updater_protocol.ts";
import { loweredBound } from "../../lib/config/bounds.ts";
import { type Clock, systemClock, withDeadline } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { HostLogAnswer, HostLogService } from "../host_logs/host_log_service.ts";
import { refuse } from "../machine/refusal.ts";
import type { RebootService } from "../reboot/reboot_service.ts";
import { type RequestServer, serveRequests, type UnixSocketPlace } from "./request_server.ts";
import { StateWatch } from "./state_watch.ts";

/** Maximum number of waiting upgrade requests, which leaves half of the handlers for status. */
export const SOCKET_UPGRADE_WAITERS_MAX = SOCKET_HANDLERS_MAX / 2;

/**
 * Handles the requests on the updater's socket. The two upgrade methods get the requested upgrade twice: decoded as
 * `attempt`, and as received in `document`. Its digest covers the whole document, including unknown fields.
 */
export interface UpdaterHandlers {
  status(): Promise<UpdaterState>;
  /**
   * Runs an agent upgrade attempt at most once, and answers when it has ended. The signal cancels only the wait for
   * that answer: the upgrade continues.
   *
   * @param agentVersion Version of the requesting agent, which is READY. Older agents omit it.
   */
  upgrade(
    attempt: AgentUpgradeAttempt,
    document: unknown,
    signal: AbortSignal,
    agentVersion?: string,
  ): Promise<UpdaterResponse>;
  /** Aborts an agent upgrade if it is still downloading its binary. Otherwise does nothing. */
  withdraw(attemptId: string): void;
  /** Starts a system upgrade, and answers as soon as the attempt is recorded on disk. */
  systemUpgrade(attempt: SystemUpgradeAttempt, document: unknown): Promise<UpdaterResponse>;
}

/** Overrides that shorten the socket's default timeouts. */
export interface SocketBounds {
  readonly readTimeoutMs?: number | undefined;
  readonly statusTimeoutMs?: number;
  readonly upgradeTimeoutMs?: number;
}

interface UpdaterSocketOptions extends UnixSocketPlace {
  readonly handlers: UpdaterHandlers;
  readonly hostLogs?: Pick<HostLogService, "answer">;
  /**
   * Supplies the `machine` field of a status response. The readings are kept out of `state`, because each change of
   * `state` wakes the long-polling clients.
   */
  readonly readMachine?: (() => MachineReadings) | undefined;
  readonly onRequest?: () => void;
  readonly reboots?: Pick<RebootService, "request">;
  readonly log: Logger;
  /** Stops the server. Waiting clients get `E_STOPPING`. */
  readonly signal: AbortSignal;
  readonly bounds?: SocketBounds;
  readonly clock?: Clock;
}

interface UpdaterSocket extends RequestServer {
  /** Reads the state after a change that did not come through this socket, so that waiting clients hear of it. */
  readonly readState: () => Promise<UpdaterState>;
}

/**
 * Creates the updater's socket and serves it until the signal aborts.
 *
 * @throws {FleetError} `E_SOCKET` if the socket cannot be created
 */
export function serveUpdaterSocket(options: UpdaterSocketOptions): UpdaterSocket {
  const { handlers, bounds, signal, clock = systemClock } = options;
  const statusTimeoutMs = loweredBound(SOCKET_STATUS_TIMEOUT_MS, bounds?.statusTimeoutMs);
  const upgradeTimeoutMs = loweredBound(SOCKET_UPGRADE_TIMEOUT_MS, bounds?.upgradeTimeoutMs);
  const watch = new StateWatch(() => handlers.status(), clock);
  let waiters = 0;

  async function handle(
    request: ControlRequest,
    deadline: AbortSignal,
  ): Promise<UpdaterResponse & { machine?: MachineReadings }> {
    switch (request.request) {
      case "status":
        if (request.withdraw !== undefined) handlers.withdraw(request.withdraw);
        return { ok: true, state: await watch.read(), ...options.readMachine && { machine: options.readMachine() } };
      case "upgrade":
        return await handlers.upgrade(request.attempt, request.document, deadline, request.agentVersion);
      case "system-upgrade":
        return await handlers.systemUpgrade(request.attempt, request.document);
      case REBOOT_REQUEST: {
        if (options.reboots === undefined) return refusal("E_UNSUPPORTED_OPERATION", "this updater cannot reboot");
        const error = await options.reboots.request(request);
        return error === undefined ? { ok: true, state: await watch.read() } : { ok: false, error };
      }
    }
  }

  async function handleWithin(timeoutMs: number, request: ControlRequest): Promise<UpdaterResponse> {
    const code = "E_RESPONSE_TIMEOUT";
    try {
      return await withDeadline(timeoutMs, "answer", (deadline) => handle(request, deadline), { clock, signal, code });
    } catch (error) {
      if (isFleetError(error, code)) return refusal(code, `timed out after ${timeoutMs} ms: ${LATE[request.request]}`);
      if (signal.aborted) return refusal("E_STOPPING", "the updater is stopping and will recover on its next start");
      throw error;
    }
  }

  async function answer(bytes: Uint8Array): Promise<UpdaterResponse | HostLogAnswer> {
    if (bytes.byteLength === 0) return refusal("E_REQUEST_INVALID", "the request is empty");
    let request: ControlRequest | HostLogRequest;
    try {
      request = decodeBytes(anyRequest, bytes, SOCKET_MESSAGE_MAX_BYTES);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return refusal("E_REQUEST_INVALID", errorText(error), shownField(error.field));
    }
    // A log request changes no state, so return early. The code below wakes the long-polling clients and, through
    // `onRequest`, the maintenance of the journal and the ledger.
    if (request.request === "logs") {
      return await options.hostLogs?.answer(request, signal) ?? refusal("E_UNSUPPORTED_OPERATION", "it serves no logs");
    }
    options.onRequest?.();
    if (request.request !== "status") watch.wakeAll();
    else if (request.knownDigest !== undefined) await watch.untilChange(request.knownDigest, signal);
    if (request.request !== "upgrade") return await handleWithin(statusTimeoutMs, request);
    if (waiters >= SOCKET_UPGRADE_WAITERS_MAX) {
      return refusal("E_TOO_MANY_CLIENTS", `${waiters} clients are already waiting for an upgrade; check the status`);
    }
    waiters++;
    return await handleWithin(upgradeTimeoutMs, request).finally(() => waiters--);
  }

  const { finished } = serveRequests({
    ...options,
    readTimeoutMs: bounds?.readTimeoutMs,
    answer: async (bytes) => ({ protocol: UPDATER_PROTOCOL, ...await answer(bytes) }),
    refuse: (code, message) => encodeUpdaterResponse(refusal(code, message)),
  });
  return { finished, readState: () => watch.read() };
}

type ControlRequest = UpdaterRequest | RebootRequest;

function anyRequest(value: unknown, path: string): ControlRequest | HostLogRequest {
  const kind = (value as { request?: unknown } | null)?.request;
  if (kind === "logs") return hostLogRequest(value, path);
  if (kind === REBOOT_REQUEST) return rebootRequest(value, path);
  return updaterRequest(value, path);
}

const LATE = {
  "status": "the status is unavailable",
  "upgrade": "the upgrade is still in progress; check the status",
  "system-upgrade": "the attempt may still be accepted; check the status",
  [REBOOT_REQUEST]: "the reboot may still be accepted; check the status",
};

/** The failure class of each retryable error code that the socket itself can answer with. */
const RETRYABLE: Readonly<Partial<Record<UpdaterErrorCode, FailureClass>>> = {
  E_REQUEST_TIMEOUT: "environment",
  E_RESPONSE_TIMEOUT: "environment",
  E_TOO_MANY_CLIENTS: "environment",
  E_STOPPING: "environment",
  E_INTERNAL: "internal",
};

function refusal(code: UpdaterErrorCode, message: string, field?: string): UpdaterResponse {
  return { ok: false, error: refuse(code, message.toWellFormed(), RETRYABLE[code] ?? "policy", field) };
}

/** Makes a field name safe to show in an error. The name comes from the client, and could contain anything. */
function shownField(field: string | undefined): string | undefined {
  return field === undefined ? undefined : bounded(field.replaceAll(/\p{Cc}/gu, "?"), SHORT_TEXT_MAX_CHARS);
}
