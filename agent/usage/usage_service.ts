/**
 * Answers requests for the device's usage. Between requests it does nothing. Requests that come close together share
 * one measurement, so that no number of them can load the device.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { errorText } from "../../contracts/core/errors.ts";
import type { UsageAnswer } from "../../contracts/devices/usage.ts";
import { answerPrefix, usageSubject } from "../../contracts/subjects.ts";
import type { Bus, IncomingRequest } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";

/** How long a measurement answers further requests, in ms. */
const REUSE_MS = 2_000;
/**
 * The same for a measurement that was costly, in ms. Without the memory controller, Podman writes a warning to the
 * journal for each container that it measures. And a Podman that hangs keeps every request that it has got.
 */
const COSTLY_REUSE_MS = 15_000;
/** How many requests may wait for a measurement. Further ones get no answer. */
const WAITING_MAX = 256;

interface UsageServiceOptions {
  readonly deviceId: string;
  readonly bus: Pick<Bus, "serve">;
  readonly measure: (signal: AbortSignal) => Promise<UsageAnswer>;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

function reuseMs({ containers, problem }: UsageAnswer): number {
  const isCostly = problem !== undefined || containers.some(({ memoryBytes }) => memoryBytes === undefined);
  return isCostly ? COSTLY_REUSE_MS : REUSE_MS;
}

/** Serves requests until the signal aborts. Never fails, because a device works without this service. */
export async function serveUsage(options: UsageServiceOptions, signal: AbortSignal): Promise<void> {
  const { bus, clock, deviceId, log, measure } = options;
  const waiting: IncomingRequest[] = [];
  let last: { readonly bytes: Uint8Array; readonly untilMs: number } | undefined;
  let measuring: Promise<void> | undefined;
  const answerWaiting = async () => {
    try {
      const answer = await measure(signal);
      const bytes = Buffer.from(JSON.stringify(answer));
      for (const request of waiting) request.respond(bytes);
      last = { bytes, untilMs: clock.monotonicMs() + reuseMs(answer) };
    } catch (error) {
      if (!signal.aborted) log.state("usage", "cannot answer a request for usage", { error: errorText(error) }, "warn");
    } finally {
      waiting.length = 0;
    }
  };
  const onRequest = (request: IncomingRequest) => {
    // Another device can make NATS deliver a message here, but cannot give it a reply subject with this prefix.
    if (!request.reply.startsWith(`${answerPrefix(deviceId)}.`)) return;
    if (last !== undefined && clock.monotonicMs() < last.untilMs) return request.respond(last.bytes);
    if (waiting.length < WAITING_MAX && waiting.push(request) === 1) measuring = answerWaiting();
  };
  await bus.serve?.({ subject: usageSubject(deviceId), onRequest }, signal)
    .catch((error) => log.warn("cannot take requests for usage", { error: errorText(error) }));
  await measuring;
}
