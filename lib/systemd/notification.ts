/**
 * The sd_notify(3) protocol: datagrams of `NAME=value` lines, sent to the address in `NOTIFY_SOCKET`.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { NOTIFY_MESSAGE_MAX_BYTES, STATUS_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";

/** What a service reports to its supervisor. */
export interface Notification {
  /** The service has started. */
  readonly ready?: true;
  /** The service has begun to stop. */
  readonly stopping?: true;
  /** The service is alive. */
  readonly watchdog?: true;
  /** Human-readable status: one line of at most 512 characters. */
  readonly status?: string;
  /** The sender's process id. */
  readonly mainPid?: number;
}

// deno-lint-ignore no-control-regex -- control characters are what it looks for
const CONTROL_REGEXP = /[\u0000-\u001f\u007f]+/g;
const PID_REGEXP = /^[1-9][0-9]{0,9}$/;

/**
 * Encodes a notification as a datagram.
 *
 * @param notification Its status is truncated and put on one line
 */
export function encodeNotification(notification: Notification): Uint8Array {
  const { ready, stopping, watchdog, status, mainPid } = notification;
  const lines: string[] = [];
  // MAINPID comes first, so that a receiver that reads line by line knows the sender.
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
 * Decodes a datagram, ignoring unknown lines as sd_notify(3) requires.
 *
 * @param bytes The datagram
 * @returns null when it exceeds 4 KiB or has no known line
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

/**
 * Converts `NOTIFY_SOCKET`, an absolute path or an abstract `@name`, to the runtime's socket path.
 *
 * @throws {FleetError} `E_NOTIFY_ADDRESS` for any other address
 */
export function notifySocketPath(address: string): string {
  if (address.startsWith("/")) return address;
  if (address.startsWith("@") && address.length > 1) return `\0${address.slice(1)}`;
  throw new FleetError("Cannot notify the supervisor: NOTIFY_SOCKET is neither an absolute path nor an abstract name", {
    code: "E_NOTIFY_ADDRESS",
    failureClass: "environment",
  });
}
