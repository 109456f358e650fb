/**
 * Answers plain NATS requests, as the auth callout does.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { aborted } from "../async.ts";
import { withDeadline } from "../deadline.ts";
import { busError } from "./bus_error.ts";
import type { NatsBus } from "./nats_bus.ts";

export interface IncomingRequest {
  readonly data: Uint8Array;
  /** Empty if there is no such header. */
  header(name: string): string;
  /** Does nothing while disconnected. */
  respond(data: Uint8Array): void;
}

interface Service {
  readonly subject: string;
  /** Each request goes to one member of this queue group. */
  readonly queue: string;
  /** Must not throw. */
  readonly onRequest: (request: IncomingRequest) => void;
  readonly onSubscribed: () => void;
}

/**
 * Passes on requests, across reconnects, until the signal aborts and those already sent have arrived.
 *
 * @throws {FleetError} `E_BUS_CLOSED` if the subscription is denied or ends for good
 */
export async function serveRequests({ core }: NatsBus, service: Service, signal: AbortSignal): Promise<void> {
  const { onRequest, onSubscribed, queue, subject } = service;
  const { requestTimeoutMs } = core.options.bounds;
  const subscription = core.connection.subscribe(subject, {
    queue,
    callback(error, message) {
      if (error !== null) return;
      onRequest({
        data: message.data,
        header: (name) => message.headers?.get(name) ?? "",
        respond: (data) => void (core.connected && message.respond(data)),
      });
    },
  });
  // If the connection is lost, the next one subscribes again.
  await core.flush(requestTimeoutMs).catch(() => {});
  if (!subscription.isClosed()) onSubscribed();
  const cause = await Promise.race([aborted(signal), subscription.closed]);
  if (!signal.aborted) {
    throw busError("E_BUS_CLOSED", `Cannot subscribe to ${subject}: ${errorText(cause ?? "the connection is closed")}`);
  }
  if (core.connected) await withDeadline(requestTimeoutMs, "unsubscribe", () => subscription.drain()).catch(() => {});
}
