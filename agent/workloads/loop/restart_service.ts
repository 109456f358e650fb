/**
 * Takes requests to restart containers from NATS, and hands them to the workload loop.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import {
  RESTART_BEGINS_WITHIN_MS,
  RESTART_REQUEST_MAX_BYTES,
  type RestartAnswer,
  restartRequest,
} from "../../../contracts/history/restart.ts";
import { answerPrefix, restartSubject } from "../../../contracts/subjects.ts";
import type { Bus, IncomingRequest } from "../../../lib/bus/port.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { refusal } from "../plan/plan_restart.ts";
import type { WorkloadLoop } from "./workload_loop.ts";

interface RestartServiceOptions {
  readonly deviceId: string;
  readonly bus: Pick<Bus, "clockSkewMs" | "serve">;
  readonly workloads: Pick<WorkloadLoop, "restart">;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Serves restart requests until the signal aborts. Never fails, because a device works without this service. */
export async function serveRestarts(options: RestartServiceOptions, signal: AbortSignal): Promise<void> {
  const { bus, deviceId, log } = options;
  const answering = new Set<Promise<void>>();
  const onRequest = ({ data, reply, respond }: IncomingRequest) => {
    // Ignore a message unless its reply subject is one reserved for this device's answers. This keeps other devices
    // from ordering restarts: they can make NATS deliver a message here, but cannot choose its reply subject.
    if (!reply.startsWith(`${answerPrefix(deviceId)}.`)) return;
    const sent: Promise<void> = answerTo(data, options, signal)
      .then((answer) => respond(Buffer.from(JSON.stringify(answer))))
      .catch((error) => log.warn("cannot answer a request to restart", { error: errorText(error) }))
      .finally(() => answering.delete(sent));
    answering.add(sent);
  };
  await bus.serve?.({ subject: restartSubject(deviceId), onRequest }, signal)
    .catch((error) => log.warn("cannot take requests to restart", { error: errorText(error) }));
  await Promise.all(answering);
}

async function answerTo(
  data: Uint8Array,
  { bus, clock, workloads }: RestartServiceOptions,
  signal: AbortSignal,
): Promise<RestartAnswer> {
  try {
    const request = decodeBytes(restartRequest, data, RESTART_REQUEST_MAX_BYTES);
    // Check the request's expiry against the NATS server's clock, because the device's clock can be wrong by years.
    const skewMs = await bus.clockSkewMs() ?? 0;
    const leftMs = Date.parse(request.expiresAt) - (clock.nowMs() - skewMs);
    if (leftMs <= 0) return refusal("Busy", "the request arrived too late; try again");
    return await workloads.restart(request, Math.min(leftMs, RESTART_BEGINS_WITHIN_MS), signal);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return refusal("Failed", errorText(error));
  }
}
