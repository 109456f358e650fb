/**
 * Asks a device for its logs.
 *
 * @module
 */
import { decodeBytes } from "../../contracts/core/codec.ts";
import { LOG_ANSWER_MAX_BYTES, type LogAnswer, logAnswer, type LogRequest } from "../../contracts/containers/logs.ts";
import { logsSubject } from "../../contracts/subjects.ts";
import { type DeviceLink, DeviceRequests, isHelpDesk } from "./device_requests.ts";

function requestsTo(link: DeviceLink, device: string): DeviceRequests {
  return new DeviceRequests(link, device, `read the logs of ${device}`);
}

/**
 * Checks that a device's logs can be requested.
 *
 * @throws {FleetError} if the device's agent is too old or has logs switched off, or if the user's login or the NATS
 *   server does not allow the request
 */
export async function requireLogs(link: DeviceLink, device: string): Promise<void> {
  const requests = requestsTo(link, device);
  const { agentVersion, logs } = await requests.info();
  if (logs === undefined) {
    throw requests.error("E_LOGS", `its agent ${agentVersion} is too old to send them; upgrade it`);
  }
  if (!logs) throw requests.error("E_LOGS_OFF", "they are switched off by logs.enabled in its agent.json");
  await requests.requireReachable("E_LOGS");
}

/**
 * Sends one log request to a device, and returns the answer.
 *
 * @param retryId Names the reply subject. Reuse it in a retry, so that a late answer to the first request is accepted too
 * @throws {FleetError} `E_DEVICE_OFFLINE`; `E_NOT_FOUND` or `E_LOGS` if the device refuses; `E_BUS_*`
 */
export async function askForLogs(
  link: DeviceLink,
  device: string,
  request: LogRequest,
  timeoutMs: number,
  retryId?: string,
): Promise<LogAnswer> {
  const requests = requestsTo(link, device);
  const orSlow = `or its link is slow: lower --tail${isHelpDesk(link) ? "" : " or raise --timeout"}`;
  // A retry must not wait for a read of the heartbeat, during which it would miss the late answer.
  const ifSilent = retryId ? `it is offline, ${orSlow}` : async () => `${await requests.mayBeOffline()}, ${orSlow}`;
  const id = retryId ?? crypto.randomUUID();
  const bytes = await requests.send({ subject: logsSubject(device), body: request, id, timeoutMs, ifSilent });
  if (bytes === null) throw requests.error("E_DEVICE_OFFLINE", "it is offline");
  const { refusal, ...answer } = decodeBytes(logAnswer, bytes, LOG_ANSWER_MAX_BYTES);
  if (refusal === undefined) return answer;
  throw requests.error(refusal.reason === "NotFound" ? "E_NOT_FOUND" : "E_LOGS", refusal.message);
}
