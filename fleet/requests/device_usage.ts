/**
 * Asks a device what it and its containers use right now.
 *
 * @module
 */
import { decodeBytes } from "../../contracts/core/codec.ts";
import {
  USAGE_ANSWER_MAX_BYTES,
  USAGE_ANSWERS_WITHIN_MS,
  type UsageAnswer,
  usageAnswer,
} from "../../contracts/devices/usage.ts";
import { usageSubject } from "../../contracts/subjects.ts";
import { type DeviceLink, DeviceRequests } from "./device_requests.ts";

/**
 * Has a device measure its use of CPU, memory and disk, which takes about a second.
 *
 * @param timeoutMs How long to wait in addition to the time that the device may take to measure
 * @throws {FleetError} `E_NOT_FOUND` for an unknown device; `E_NO_USAGE` if its agent or the NATS server's
 *   configuration is too old; `E_DEVICE_OFFLINE`; `E_DECODE` for an unreadable answer; `E_BUS_*`
 */
export async function requestUsage(link: DeviceLink, device: string, timeoutMs: number): Promise<UsageAnswer> {
  const requests = new DeviceRequests(link, device, `measure the usage of ${device}`);
  const { agentVersion, usage } = await requests.info();
  if (!usage) throw requests.error("E_NO_USAGE", `its agent ${agentVersion} is too old for that; upgrade it`);
  await requests.requireReachable("E_NO_USAGE");
  const bytes = await requests.send({
    subject: usageSubject(device),
    body: {},
    id: crypto.randomUUID(),
    timeoutMs: USAGE_ANSWERS_WITHIN_MS + timeoutMs,
    ifSilent: async () => `${await requests.mayBeOffline()}, or it is too busy to answer`,
  });
  if (bytes === null) throw requests.error("E_DEVICE_OFFLINE", "it is offline, or its agent is still starting");
  return decodeBytes(usageAnswer, bytes, USAGE_ANSWER_MAX_BYTES);
}
