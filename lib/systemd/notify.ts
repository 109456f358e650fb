/**
 * Both ends of sd_notify(3): a service's notifier, and the receiver used when the updater supervises the agent itself.
 *
 * The runtime does not expose a sender's credentials, so a message is attributed to its `MAINPID`. The socket's
 * directory and mode control who may send.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import { NOTIFY_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { Backoff, onAbort, pause } from "../async.ts";
import { type Clock, systemClock } from "../deadline.ts";
import { requireDeno } from "../runtime.ts";
import { openDatagram } from "./datagram.ts";
import { decodeNotification, encodeNotification, type Notification, notifySocketPath } from "./notification.ts";

/** Initial delay before READY is sent again, in ms. */
export const NOTIFY_RETRY_MIN_MS = 50;
/** Maximum delay before READY is sent again, in ms: a supervisor that comes back learns of it within a second. */
export const NOTIFY_RETRY_MAX_MS = 1_000;
/** Longest wait for one best-effort notification, in ms: a supervisor that does not read must not stop its service. */
export const NOTIFY_SEND_TIMEOUT_MS = 1_000;

const DATAGRAMS = "Unix datagram sockets";

/** Reports to this process's supervisor. */
export interface Notifier {
  /** Whether there is a supervisor; without one the methods do nothing. */
  readonly supervised: boolean;
  /**
   * Sends a notification with this process's id. `ready` is retried until delivered, because a supervisor that misses
   * it kills a healthy service. Everything else is best effort: the call returns once it is sent, has failed, or has
   * waited {@link NOTIFY_SEND_TIMEOUT_MS}. While the supervisor is not reading, only the latest status is kept.
   *
   * @param notification What to report
   * @param signal Aborts the wait for `ready`; the call then rejects with its reason
   */
  notify(notification: Notification, signal?: AbortSignal): Promise<void>;
  /** Stops sending; idempotent. */
  close(): void;
}

/** Options of {@link createNotifier}. */
export interface NotifierOptions {
  /** Value of `NOTIFY_SOCKET`; absent or empty when there is no supervisor. */
  readonly address?: string | undefined;
  /** The process that the supervisor started. Default this one. */
  readonly mainPid?: number;
  /** Default: the system's clock. */
  readonly clock?: Clock;
}

/** A notifier for a process without a supervisor. */
export const silentNotifier: Notifier = {
  supervised: false,
  notify: () => Promise.resolve(),
  close: () => {},
};

function withoutReady(notification: Notification): Notification {
  const { ready: _, ...rest } = notification;
  return rest;
}

class SocketNotifier implements Notifier {
  readonly supervised = true;
  readonly #path: string;
  readonly #mainPid: number;
  readonly #clock: Clock;
  readonly #closing = new AbortController();
  /**
   * The next datagram. Merging all pending notifications into it bounds the backlog when the supervisor is not reading.
   */
  #next: Notification = {};
  #nextSent = Promise.withResolvers<void>();
  #readySent = Promise.withResolvers<void>();
  /** Whether a caller still waits for READY to be sent. A service that is stopping must not be reported as started. */
  #readyWanted = false;
  #pumping = false;
  #socket: Deno.DatagramConn | null = null;

  constructor(path: string, mainPid: number, clock: Clock) {
    this.#path = path;
    this.#mainPid = mainPid;
    this.#clock = clock;
  }

  async notify(notification: Notification, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    if (this.#closing.signal.aborted) return;
    this.#next = { ...this.#next, ...notification };
    const { ready = false } = notification;
    const { promise: sent } = ready ? this.#readySent : this.#nextSent;
    if (ready) this.#readyWanted = true;
    if (!this.#pumping) this.#pump();
    await (ready ? this.#untilReady(sent, signal) : this.#waitBriefly(sent));
  }

  close(): void {
    this.#closing.abort();
    this.#closeSocket();
    this.#nextSent.resolve();
    this.#readySent.resolve();
  }

  async #untilReady(sent: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
    const abandoned = Promise.withResolvers<never>();
    const listening = onAbort(signal, () => {
      this.#readyWanted = false;
      this.#next = withoutReady(this.#next);
      abandoned.reject(signal?.reason);
    });
    await Promise.race([sent, abandoned.promise]).finally(() => listening[Symbol.dispose]());
  }

  async #waitBriefly(sent: Promise<void>): Promise<void> {
    const waiting = new AbortController();
    await Promise.race([sent, pause(this.#clock, NOTIFY_SEND_TIMEOUT_MS, waiting.signal)]);
    waiting.abort();
  }

  /**
   * Sends the pending notifications one at a time. The runtime rejects concurrent sends, and they could be reordered.
   */
  async #pump(): Promise<void> {
    this.#pumping = true;
    const backoff = new Backoff(this.#clock, { minMs: NOTIFY_RETRY_MIN_MS, maxMs: NOTIFY_RETRY_MAX_MS });
    while (Object.keys(this.#next).length > 0 && !this.#closing.signal.aborted) {
      const current = this.#next;
      const sent = this.#nextSent;
      this.#next = {};
      this.#nextSent = Promise.withResolvers<void>();
      const delivered = await this.#send(current);
      sent.resolve();
      if (current.ready !== true) continue;
      if (delivered) {
        this.#readySent.resolve();
        this.#readySent = Promise.withResolvers<void>();
        backoff.reset();
        continue;
      }
      // The undelivered notification is queued again, and newer values override it.
      this.#next = { ...(this.#readyWanted ? current : withoutReady(current)), ...this.#next };
      await backoff.pause(this.#closing.signal);
    }
    this.#pumping = false;
  }

  async #send(notification: Notification): Promise<boolean> {
    try {
      this.#socket ??= openDatagram();
      const bytes = encodeNotification({ mainPid: this.#mainPid, ...notification });
      await this.#socket.send(bytes, { transport: "unixpacket", path: this.#path });
      return true;
    } catch {
      this.#closeSocket();
      return false;
    }
  }

  #closeSocket(): void {
    try {
      this.#socket?.close();
    } catch {
      // Closed already.
    }
    this.#socket = null;
  }
}

/**
 * Deno only: creates a notifier.
 *
 * @param options Address, process, clock
 * @throws {FleetError} `E_NOTIFY_ADDRESS` for an address that is neither a path nor an abstract name;
 * `E_NOTIFY_UNSUPPORTED` when the runtime cannot send datagrams; `E_NEEDS_DENO`
 */
export function createNotifier(options: NotifierOptions = {}): Notifier {
  requireDeno("notify the supervisor", DATAGRAMS);
  const { address = "", mainPid = Deno.pid, clock = systemClock } = options;
  if (address === "") return silentNotifier;
  const path = notifySocketPath(address);
  // Open a socket once, so that a problem fails here with a clear error, and not later in the retry loop.
  openDatagram().close();
  return new SocketNotifier(path, mainPid, clock);
}

/**
 * Deno only: creates this process's notifier and unsets `NOTIFY_SOCKET`, so that children cannot report on its behalf.
 *
 * @throws {FleetError} as {@link createNotifier} does
 */
export function notifierFromEnvironment(): Notifier {
  requireDeno("notify the supervisor", DATAGRAMS);
  const address = Deno.env.get("NOTIFY_SOCKET");
  Deno.env.delete("NOTIFY_SOCKET");
  return createNotifier({ address });
}

/** Options of {@link listenNotifications}. */
export interface NotifyReceiverOptions {
  /** Permission bits of the socket. Default 0600. */
  readonly mode?: number;
}

/** A socket that receives notifications. Iterate it once. */
export interface NotifyReceiver extends AsyncIterable<Notification> {
  /** Value for `NOTIFY_SOCKET`. */
  readonly address: string;
  /** Ends the iteration and removes the socket; idempotent. */
  close(): void;
}

class SocketReceiver implements NotifyReceiver {
  readonly address: string;
  readonly #path: string;
  readonly #socket: Deno.DatagramConn;
  #closed = false;

  constructor(address: string, path: string, socket: Deno.DatagramConn) {
    this.address = address;
    this.#path = path;
    this.#socket = socket;
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Notification> {
    // The extra byte detects an oversized message.
    const buffer = new Uint8Array(NOTIFY_MESSAGE_MAX_BYTES + 1);
    while (!this.#closed) {
      let bytes: Uint8Array;
      try {
        [bytes] = await this.#socket.receive(buffer);
      } catch (error) {
        if (this.#closed) return;
        throw new FleetError("Cannot receive notifications", { code: "E_NOTIFY_SOCKET", cause: error });
      }
      const notification = decodeNotification(bytes);
      if (notification !== null) yield notification;
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#socket.close();
    removeSocket(this.#path);
  }
}

/** Removes a datagram socket's file, which the runtime leaves behind. */
function removeSocket(path: string): void {
  if (path.startsWith("\0")) return;
  try {
    if (Deno.lstatSync(path).isSocket) Deno.removeSync(path);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

/**
 * Deno only: listens for notifications, replacing any socket already at the path. The caller must hold a lock that
 * excludes other listeners.
 *
 * @param address An absolute path, or `@name`
 * @param options Mode of the socket
 * @throws {FleetError} `E_NOTIFY_ADDRESS`, `E_NOTIFY_UNSUPPORTED`, `E_NOTIFY_SOCKET`, `E_NEEDS_DENO`
 */
export function listenNotifications(address: string, options: NotifyReceiverOptions = {}): NotifyReceiver {
  requireDeno("listen for notifications", DATAGRAMS);
  const path = notifySocketPath(address);
  const named = !path.startsWith("\0");
  try {
    removeSocket(path);
    const socket = openDatagram(path);
    try {
      if (named) Deno.chmodSync(path, options.mode ?? 0o600);
    } catch (error) {
      socket.close();
      throw error;
    }
    return new SocketReceiver(address, path, socket);
  } catch (error) {
    if (error instanceof FleetError) throw error;
    throw new FleetError(`Cannot listen for notifications at ${address}`, {
      code: "E_NOTIFY_SOCKET",
      failureClass: "environment",
      cause: error,
    });
  }
}
