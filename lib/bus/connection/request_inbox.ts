/**
 * Matches answers to requests on one connection. The NATS package's `request()` has a fixed timeout and cannot be
 * cancelled, so it cannot wait for an answer that is still arriving. It also costs three times as much, because it
 * starts a timer and builds an error for every request.
 *
 * @module
 */
import type { Msg, MsgHdrs, NatsConnection, Subscription } from "@nats-io/nats-core";
import { createInbox, errors } from "../nats_core.ts";
import { subjectAsSent } from "../read_only.ts";

export interface OutgoingRequest {
  readonly subject: string;
  readonly data?: Uint8Array | string;
  readonly headers?: MsgHdrs | undefined;
}

export interface PendingRequest {
  readonly resolve: (answer: Msg) => void;
  readonly reject: (error: Error) => void;
}

/** The status with which the server answers a request that nobody listens to. */
const NO_RESPONDERS = 503;

export class RequestInbox {
  readonly #nats: Pick<NatsConnection, "publish" | "subscribe">;
  readonly #inbox: string;
  /** The unanswered requests by reply subject, oldest first. */
  readonly #waiting = new Map<string, { readonly subject: string; readonly outcome: PendingRequest }>();
  #subscription: Subscription | undefined;
  #sent = 0;

  constructor(nats: Pick<NatsConnection, "publish" | "subscribe">, inboxPrefix: string) {
    this.#nats = nats;
    this.#inbox = createInbox(inboxPrefix);
  }

  /**
   * Publishes a request, whose answer will settle `outcome`.
   *
   * @returns a function that forgets the request, for a caller that stops waiting
   */
  send({ subject, data, headers }: OutgoingRequest, outcome: PendingRequest): () => void {
    this.#subscription ??= this.#nats.subscribe(`${this.#inbox}.*`, {
      callback: (error, message) => error === null ? this.#onAnswer(message) : this.#onInboxDenied(error),
    });
    const reply = `${this.#inbox}.${(this.#sent++).toString(36)}`;
    this.#nats.publish(subject, data, headers === undefined ? { reply } : { reply, headers });
    this.#waiting.set(reply, { subject, outcome });
    return () => this.#waiting.delete(reply);
  }

  /**
   * Rejects the request that the server has denied. The denial names only a subject. The server handles requests in
   * order, so the denied request is the oldest one with that subject.
   */
  onPublishDenied(subject: string, error: Error): void {
    const oldestTo = (sent: string) => this.#waiting.entries().find(([, request]) => request.subject === sent);
    const denied = oldestTo(subject) ?? oldestTo(subjectAsSent(subject));
    if (denied === undefined) return;
    const [reply, { outcome }] = denied;
    this.#waiting.delete(reply);
    outcome.reject(error);
  }

  #onAnswer(message: Msg): void {
    const request = this.#waiting.get(message.subject);
    if (request === undefined) return;
    this.#waiting.delete(message.subject);
    const hasNoResponders = message.data.length === 0 && message.headers?.code === NO_RESPONDERS;
    if (hasNoResponders) request.outcome.reject(new errors.NoRespondersError(request.subject));
    else request.outcome.resolve(message);
  }

  /** Rejects all waiting requests. The next request subscribes again, since permissions can change. */
  #onInboxDenied(error: Error): void {
    this.#subscription = undefined;
    for (const { outcome } of this.#waiting.values()) outcome.reject(error);
    this.#waiting.clear();
  }
}
