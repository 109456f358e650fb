/**
 * Logs the state of the NATS connection. An outage produces only a few log lines, however long it lasts.
 *
 * @module
 */
import type { BusStatus } from "../../lib/bus/port.ts";
import type { Logger } from "../../lib/log.ts";

/** Maximum number of distinct errors logged per NATS outage. One is too few, as each server can fail differently. */
export const OUTAGE_ERRORS_TOLD_MAX = 8;

export class OutageReporter {
  readonly #log: Logger;
  readonly #setStatus: (text: string) => void;
  /** Errors logged during this outage; null while connected. */
  #reported: Set<string> | null = null;
  #suppressed = 0;

  /**
   * Creates a reporter that assumes NATS is connected.
   *
   * @param setStatus Receives a one-line status for the service manager
   */
  constructor(log: Logger, setStatus: (text: string) => void) {
    this.#log = log;
    this.#setStatus = setStatus;
  }

  onStatus(status: BusStatus): void {
    switch (status.kind) {
      case "connected":
        this.#reported = null;
        this.#log.info("NATS is connected", {
          server: status.server,
          suppressed: this.#suppressed === 0 ? undefined : this.#suppressed,
        });
        this.#suppressed = 0;
        return this.#setStatus("connected to NATS");
      case "disconnected":
      case "reconnecting":
        return this.#begin();
      case "closed":
        return this.#log.error("the NATS client has stopped reconnecting, restarting the agent");
      case "auth-error":
      case "error":
        return this.#reportError(status.kind, status.message);
    }
  }

  #begin(): void {
    if (this.#reported !== null) return;
    this.#reported = new Set();
    this.#log.warn("disconnected from NATS");
    this.#setStatus("disconnected from NATS, workloads keep running");
  }

  #reportError(kind: "auth-error" | "error", message: string): void {
    const reported = this.#reported;
    const summary = kind === "auth-error" ? "NATS refused the login" : "NATS reported an error";
    // While NATS is connected, log every error unless it is the same as the previous one.
    if (reported === null) return this.#log.state("nats-error", summary, { error: message }, "warn");
    const text = `${kind} ${message}`;
    if (reported.has(text) || reported.size >= OUTAGE_ERRORS_TOLD_MAX) {
      this.#suppressed++;
      return;
    }
    reported.add(text);
    this.#log.warn(summary, { error: message });
  }
}
