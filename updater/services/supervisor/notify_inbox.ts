/**
 * The notify socket, on which the agent reports READY.
 *
 * @module
 */
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { pause } from "../../../lib/async.ts";
import { type Clock, withDeadline } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { openDatagram } from "../../../lib/systemd/datagram.ts";
import { encodeNotification, type Notification, notifySocketPath } from "../../../lib/systemd/notification.ts";
import {
  listenNotifications,
  NOTIFY_RETRY_MAX_MS,
  NOTIFY_SEND_TIMEOUT_MS,
  type NotifyReceiver,
} from "../../../lib/systemd/notify.ts";

interface NotifyInboxOptions {
  readonly path: string;
  /** The agent's group, which gets write access. By default only the updater's account has it. */
  readonly gid?: number | undefined;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onNotification: (notification: Notification) => void;
}

async function sendMarker(path: string, marker: string): Promise<void> {
  const socket = openDatagram();
  try {
    const bytes = encodeNotification({ mainPid: Deno.pid, status: marker });
    await socket.send(bytes, { transport: "unixpacket", path: notifySocketPath(path) });
  } finally {
    socket.close();
  }
}

/** Receives the agent's `sd_notify` datagrams until it is closed. */
export class NotifyInbox {
  readonly #options: NotifyInboxOptions;
  readonly #closing = new AbortController();
  readonly #barriers = new Map<string, () => void>();
  readonly #reading: Promise<void>;
  #receiver: NotifyReceiver;

  /**
   * Creates the notify socket and starts reading from it.
   *
   * @throws {FleetError} `E_NOTIFY_*` if the socket cannot be created
   */
  constructor(options: NotifyInboxOptions) {
    this.#options = options;
    this.#receiver = this.#listen();
    this.#reading = this.#read();
  }

  /**
   * Waits until everything sent before this call has been handled, so that the last notifications of an exited process
   * are not missed. Datagrams arrive in order, so we send a marker and wait for it.
   */
  async flush(): Promise<void> {
    const { path, clock } = this.#options;
    const marker = crypto.randomUUID();
    const seen = new Promise<void>((resolve) => this.#barriers.set(marker, resolve));
    try {
      await withDeadline(NOTIFY_SEND_TIMEOUT_MS, "flush the notifications", async () => {
        await sendMarker(path, marker);
        await seen;
      }, { clock, signal: this.#closing.signal });
    } catch {
      // Flushing is best effort, so ignore a timeout or other failure.
    } finally {
      this.#barriers.delete(marker);
    }
  }

  async close(): Promise<void> {
    this.#closing.abort(new FleetError("the inbox is closed", { code: "E_STOPPING" }));
    this.#receiver.close();
    await this.#reading;
  }

  #listen(): NotifyReceiver {
    const { path, gid } = this.#options;
    const receiver = listenNotifications(path, { mode: gid === undefined ? 0o600 : 0o660 });
    try {
      if (gid !== undefined) Deno.chownSync(path, null, gid);
    } catch (error) {
      receiver.close();
      throw error;
    }
    return receiver;
  }

  async #read(): Promise<void> {
    const { clock, log } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        for await (const notification of this.#receiver) this.#handleNotification(notification);
      } catch (error) {
        // No agent can become READY without the socket, so keep recreating it.
        log.state("notify socket", "notify socket failed", { error: errorText(error) }, "error");
      }
      if (signal.aborted) return;
      this.#receiver.close();
      await pause(clock, NOTIFY_RETRY_MAX_MS, signal);
      this.#listenAgain();
    }
  }

  #listenAgain(): void {
    if (this.#closing.signal.aborted) return;
    try {
      this.#receiver = this.#listen();
    } catch (error) {
      this.#options.log.state("notify socket", "notify socket failed", { error: errorText(error) }, "error");
    }
  }

  #handleNotification(notification: Notification): void {
    const { mainPid, status } = notification;
    const barrier = mainPid === Deno.pid && status !== undefined ? this.#barriers.get(status) : undefined;
    if (barrier === undefined) this.#options.onNotification(notification);
    else barrier();
  }
}
