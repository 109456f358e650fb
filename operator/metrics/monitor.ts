/**
 * What the listener reports. It outlives the operators of a process, each of which ends with its connection.
 *
 * @module
 */
import type { Monitored } from "./listener.ts";

interface Followed {
  readonly notReady: string | null;
}

export class Monitor implements Monitored {
  #operator: Followed | undefined;

  follow(operator: Followed): Disposable {
    this.#operator = operator;
    return { [Symbol.dispose]: () => this.#operator = undefined };
  }

  notReady(): string | null {
    return this.#operator === undefined ? "waiting for NATS" : this.#operator.notReady;
  }

  scrape(): string {
    return `harmony_fleet_operator_ready ${Number(this.notReady() === null)}\n`;
  }
}
