/**
 * A subscription that is made again on every connection.
 *
 * @module
 */
import type { Msg, Subscription } from "@nats-io/nats-core";
import type { BusCore } from "./bus_core.ts";

interface Subscriber {
  readonly subject: string;
  readonly queue?: string | undefined;
  readonly onMessage: (message: Msg) => void;
  /** Called when the server denies the subscription, which ends it. */
  readonly onDenied: (error: Error) => void;
}

export class LastingSubscription implements Disposable {
  isDenied = false;
  readonly #core: BusCore;
  readonly #subscriber: Subscriber;
  readonly #unlisten: () => void;
  #current: Subscription | undefined;

  /**
   * Subscribes now and after each reconnect. It subscribes before any code that awaits the reconnect continues, so such
   * code misses no message.
   */
  constructor(core: BusCore, subscriber: Subscriber) {
    this.#core = core;
    this.#subscriber = subscriber;
    this.#unlisten = core.onStatus(({ kind }) => kind === "connected" && this.#subscribe());
    this.#subscribe();
  }

  /** Unsubscribes, and resolves once the messages that are on their way have arrived. */
  async drain(): Promise<void> {
    this.#unlisten();
    await this.#core.call("unsubscribe", async () => await this.#current?.drain());
  }

  [Symbol.dispose](): void {
    this.#unlisten();
    if (this.#current?.isClosed() === false) this.#current.unsubscribe();
  }

  #subscribe(): void {
    const { onMessage, queue, subject } = this.#subscriber;
    if (!this.#core.connected) return;
    this.#current = this.#core.connection.subscribe(subject, {
      ...queue && { queue },
      callback: (error, message) => error === null ? onMessage(message) : this.#onDenied(error),
    });
  }

  #onDenied(error: Error): void {
    this.isDenied = true;
    this.#unlisten();
    this.#subscriber.onDenied(error);
  }
}
