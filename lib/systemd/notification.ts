/**
 * The text of a notification (sd_notify(3)): `NAME=value` lines.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { NOTIFY_MESSAGE_MAX_BYTES, STATUS_TEXT_MAX_CHARS } from "../../contracts/limits.ts";

/** What a service tells its supervisor. */
export interface Notification {
  /** The service has started. */
  readonly ready?: true;
  /** The service has begun to stop. */
  readonly stopping?: true;
  /** The service is alive. */
  readonly watchdog?: true;
  /** What it is doing, for people: one line of at most {@link STATUS_TEXT_MAX_CHARS} characters. */
  readonly status?: string;
  /** The process that speaks. */
  readonly mainPid?: number;
}

// deno-lint-ignore no-control-regex -- control characters are what it looks for
const CONTROL_REGEXP = /[\u0000-\u001f\u007f]+/g;
const PID_REGEXP = /^[1-9][0-9]{0,9}$/;

/**
 * The datagram of a notification.
 *
 * @param notification What to say; a status is cut to its bound and made one line
 */
export function encodeNotification(notification: Notification): Uint8Array {
  const { ready, stopping, watchdog, status, mainPid } = notification;
  const lines: string[] = [];
  // First, so that a receiver that reads line by line knows who speaks.
  if (mainPid !== undefined) lines.push(`MAINPID=${mainPid}`);
  if (ready === true) lines.push("READY=1");
  if (stopping === true) lines.push("STOPPING=1");
  if (status !== undefined) lines.push(`STATUS=${bounded(oneLine(status), STATUS_TEXT_MAX_CHARS)}`);
  if (watchdog === true) lines.push("WATCHDOG=1");
  return new TextEncoder().encode(lines.map((line) => `${line}\n`).join(""));
}

function oneLine(text: string): string {
  return text.replaceAll(CONTROL_REGEXP, " ").trim();
}

/**
 * Reads a datagram. Lines that are not understood are ignored, as sd_notify(3) asks.
 *
 * @param bytes The datagram
 * @returns null when it is longer than {@link NOTIFY_MESSAGE_MAX_BYTES}, or says nothing that is understood
 */
export function decodeNotification(bytes: Uint8Array): Notification | null {
  if (bytes.byteLength > NOTIFY_MESSAGE_MAX_BYTES) return null;
  let notification: Notification = {};
  for (const line of new TextDecoder().decode(bytes).split("\n")) {
    const equals = line.indexOf("=");
    if (equals < 0) continue;
    const value = line.slice(equals + 1);
    switch (line.slice(0, equals)) {
      case "READY":
        if (value === "1") notification = { ...notification, ready: true };
        break;
      case "STOPPING":
        if (value === "1") notification = { ...notification, stopping: true };
        break;
      case "WATCHDOG":
        if (value === "1") notification = { ...notification, watchdog: true };
        break;
      case "STATUS":
        notification = { ...notification, status: bounded(oneLine(value), STATUS_TEXT_MAX_CHARS) };
        break;
      case "MAINPID":
        if (PID_REGEXP.test(value)) notification = { ...notification, mainPid: Number(value) };
        break;
    }
  }
  return Object.keys(notification).length === 0 ? null : notification;
}

/** A datagram socket of the runtime; what it is sent to is a path, or a name that begins with a zero character. */
export type UnixDatagram = Deno.DatagramConn;

/**
 * The path that the runtime takes for an address.
 *
 * @param address Value of `NOTIFY_SOCKET`
 * @throws {FleetError} `E_NOTIFY_ADDRESS` for any other kind of address
 */
export function notifySocketPath(address: string): string {
  if (address.startsWith("/")) return address;
  if (address.startsWith("@") && address.length > 1) return `\0${address.slice(1)}`;
  throw new FleetError("Cannot notify the supervisor: NOTIFY_SOCKET is neither an absolute path nor an abstract name", {
    code: "E_NOTIFY_ADDRESS",
    failureClass: "environment",
  });
}

/**
 * Opens a datagram socket. Needs `--unstable-net` (or `"unstable": ["net"]`), and `--allow-net=unix:PATH` with
 * `--allow-read` and `--allow-write` of the path.
 *
 * @param path Where it receives; left out, it can only send
 * @throws {FleetError} `E_NOTIFY_UNSUPPORTED` when the runtime lacks the call, `E_NOTIFY_SOCKET` when it fails
 */
export function openDatagram(path?: string): UnixDatagram {
  if (typeof Deno.listenDatagram !== "function") {
    throw new FleetError("Cannot notify the supervisor: the runtime was started without --unstable-net", {
      code: "E_NOTIFY_UNSUPPORTED",
      failureClass: "environment",
    });
  }
  try {
    // Without a path the socket stays unbound (measured); the runtime's types know bound sockets only.
    const options = { transport: "unixpacket", ...(path === undefined ? {} : { path }) };
    return Deno.listenDatagram(options as Deno.UnixListenOptions & { transport: "unixpacket" });
  } catch (error) {
    throw new FleetError("Cannot open a notification socket", {
      code: "E_NOTIFY_SOCKET",
      retry: "transient",
      failureClass: "environment",
      cause: error,
    });
  }
}
