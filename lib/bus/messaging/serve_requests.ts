/**
 * Answers plain NATS requests, as the auth callout and the agent do.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import { aborted } from "../../async.ts";
import { withDeadline } from "../../deadline.ts";
import type { BusCore } from "./bus_core.ts";
import { busError } from "../bus_error.ts";
import { LastingSubscription } from "./lasting_subscription.ts";
import type { Service } from "../port.ts";

/**
 * Passes each request on the service's subject to its `onRequest`, across reconnects. It returns once the signal has
 * aborted and the requests that were on their way have arrived.
 *
 * @throws {FleetError} `E_BUS_CLOSED` if the subscription is denied or ends for good
 */
export async function serveRequests(core: BusCore, service: Service, signal: AbortSignal): Promise<void> {
  const { onRequest, onSubscribed, queue, subject } = service;
  const { requestTimeoutMs } = core.options.bounds;
  const denied = Promise.withResolvers<Error>();
  using subscription = new LastingSubscription(core, {
    subject,
    queue,
    onDenied: denied.resolve,
    onMessage({ data, headers, reply = "" }) {
      const respond = (answer: Uint8Array) => {
        if (core.connected && reply !== "") core.connection.publish(reply, answer);
      };
      onRequest({ data, reply, header: (name) => headers?.get(name) ?? "", respond });
    },
  });
  // Ignore a failed flush. If the connection was lost, the subscription is made again on the next connection.
  await core.flush(requestTimeoutMs).catch(() => {});
  if (!subscription.isDenied && !core.closing.aborted) onSubscribed?.();
  const cause = await Promise.race([aborted(AbortSignal.any([signal, core.closing])), denied.promise]);
  if (!signal.aborted) {
    throw busError("E_BUS_CLOSED", `Cannot subscribe to ${subject}: ${errorText(cause ?? "the connection is closed")}`);
  }
  await withDeadline(requestTimeoutMs, "unsubscribe", () => subscription.drain()).catch(() => {});
}
