/**
 * Answers plain NATS requests, as the auth callout and the agent do.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { aborted } from "../async.ts";
import { withDeadline } from "../deadline.ts";
import type { BusCore } from "./bus_core.ts";
import { busError } from "./bus_error.ts";
import type { Service } from "./port.ts";

/**
 * Passes on requests, across reconnects, until the signal aborts and those already sent have arrived.
 *
 * @throws {FleetError} `E_BUS_CLOSED` if the subscription is denied or ends for good
 */
export async function serveRequests(core: BusCore, service: Service, signal: AbortSignal): Promise<void> {
  const { onRequest, onSubscribed, queue, subject } = service;
  const { requestTimeoutMs } = core.options.bounds;
  const subscription = core.connection.subscribe(subject, {
    ...queue && { queue },
    callback(error, message) {
      if (error !== null) return;
      onRequest({
        data: message.data,
        reply: message.reply ?? "",
        header: (name) => message.headers?.get(name) ?? "",
        respond: (data) => void (core.connected && message.respond(data)),
      });
    },
  });
  // If the connection is lost, the next one subscribes again.
  await core.flush(requestTimeoutMs).catch(() => {});
  if (!subscription.isClosed()) onSubscribed?.();
  const cause = await Promise.race([aborted(signal), subscription.closed]);
  if (!signal.aborted) {
    throw busError("E_BUS_CLOSED", `Cannot subscribe to ${subject}: ${errorText(cause ?? "the connection is closed")}`);
  }
  if (core.connected) await withDeadline(requestTimeoutMs, "unsubscribe", () => subscription.drain()).catch(() => {});
}
