/**
 * Fetches the host's logs from the updater, because the agent's account has no permission to read the journal.
 *
 * @module
 */
import { flag, object } from "../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import {
  HOST_LOG_TIMEOUT_MS,
  type HostLog,
  type HostLogRequest,
  hostLogResponse,
} from "../../contracts/updater/host_logs.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { UPDATER_PROTOCOL, updaterRefusal } from "../../contracts/updater/updater_protocol.ts";
import { exchange } from "../../lib/unix_exchange.ts";

/**
 * How long the agent waits for the updater to return a log, in ms. This exceeds the updater's own timeout, so that the
 * updater's timeout error still arrives.
 */
export const HOST_OUTPUT_TIMEOUT_MS = HOST_LOG_TIMEOUT_MS + 3_000;

const TOO_OLD = "its updater is too old to read them; upgrade harmony-fleet-updater, or run a newer install.sh there";
const NO_PREVIOUS_BOOT = "its journal has no previous boot: either this is its first boot, or it keeps the journal " +
  "in memory only (set Storage=persistent in /etc/systemd/journald.conf.d/90-persistent.conf)";

/**
 * Fetches lines of one of the host's logs.
 *
 * @throws {FleetError} `E_NOT_FOUND` if there is no previous boot; otherwise `E_HOST_LOG` or `E_DECODE`
 */
export type HostOutput = (query: Omit<HostLogRequest, "protocol" | "request">, signal: AbortSignal) => Promise<HostLog>;

export function hostOutput(updaterSocket: string): HostOutput {
  return async (query, signal) => {
    const request = { protocol: UPDATER_PROTOCOL, request: "logs", ...query };
    const limits = { timeoutMs: HOST_OUTPUT_TIMEOUT_MS, maxBytes: SOCKET_MESSAGE_MAX_BYTES, signal };
    const response = await exchange(updaterSocket, request, limits).catch((error) => {
      if (signal.aborted || !isFleetError(error)) throw error;
      const advice = "on the device, as root: journalctl -u fleet-updater";
      throw unavailable(`its updater does not answer (${errorText(error)}); ${advice}`);
    });
    if (!object({ ok: flag })(response, "").ok) {
      const { code, message } = object({ error: updaterRefusal })(response, "").error;
      // An updater that predates the `logs` request answers with `E_REQUEST_INVALID`.
      throw unavailable(code === "E_REQUEST_INVALID" ? TOO_OLD : `its updater cannot read them: ${message}`);
    }
    const { log } = hostLogResponse(response, "");
    if (log === null) throw new FleetError(NO_PREVIOUS_BOOT, { code: "E_NOT_FOUND" });
    return log;
  };
}

function unavailable(message: string): FleetError {
  return new FleetError(message, { code: "E_HOST_LOG" });
}
