/**
 * The JSON documents in the frames of a support stream.
 *
 * @module
 */
import {
  boundedJson,
  decodeBytes,
  type Decoded,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOfOr,
  optional,
  text,
} from "../core/codec.ts";
import { detail, resourceName } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { containerName, containerUser } from "../containers/podman_workload.ts";
import { FRAME_BODY_MAX_BYTES } from "./frames.ts";
import { tcpPort } from "./permissions.ts";
import { volumeRequest } from "./volume_transfers.ts";

export const SUPPORT_SCHEMA = 1;
/** The schema of a request with `exec.user`. An older agent must refuse it, because it would ignore the user. */
export const SUPPORT_USER_SCHEMA = 2;
/** The schema of a request with `volumes`. An older agent must refuse it, because its dry run would say yes. */
export const SUPPORT_VOLUMES_SCHEMA = 3;

/** The body of a `resize` message. */
export const terminalSize = object({
  columns: described("The width in characters.", integer(0, 65_535)),
  rows: described("The height in lines.", integer(0, 65_535)),
});
export type TerminalSize = Decoded<typeof terminalSize>;

const argument = text({ what: "an argument", minChars: 0, maxChars: FRAME_BODY_MAX_BYTES });
/** A program and its arguments. The limit leaves room for the rest of a request in one frame. */
export const remoteCommand = boundedJson(list(argument, 1_024, 1), FRAME_BODY_MAX_BYTES / 2);

const execRequest = object({
  deployment: described("The name of the deployment.", resourceName),
  container: described("The name of the container.", containerName),
  command: described("The program and its arguments.", remoteCommand),
  stdin: described("Whether the command gets input.", flag),
  terminal: described("Present if the command gets a terminal.", optional(terminalSize)),
  user: described("The user to run as, if not the container's. It needs schema 2.", optional(containerUser)),
});
export type ExecRequest = Decoded<typeof execRequest>;

/** The body of the `open` message, which is the client's first. */
export const supportRequest = object({
  schema: integer(1, SUPPORT_VOLUMES_SCHEMA),
  exec: described("The command to run.", optional(execRequest)),
  port: described("The port to connect to, if there is no command.", optional(tcpPort)),
  volumes: described("The export or import to make. It needs schema 3.", optional(volumeRequest)),
  dryRun: described("Whether the device only checks the request, and answers with 'end'.", optional(flag)),
});
export type SupportRequest = Decoded<typeof supportRequest>;

/** The body of an `exit` message. */
export const commandExit = object({ code: integer(0, 255) });

/** The body of a `close` frame. */
export const streamEnding = object({
  reason: oneOfOr(["Closed", "NotAllowed", "NotFound", "Busy", "Interrupted", "Failed"], "Failed"),
  message: detail,
  underWay: described("Whether 'NotAllowed' ends a request that the device had accepted.", optional(flag)),
});
export type StreamEnding = Decoded<typeof streamEnding>;

export function encodeBody(document: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(document));
}

/** Decodes the document in a frame. @throws {FleetError} `E_DECODE` */
export function decodeBody<T>(decoder: Decoder<T>, body: Uint8Array): T {
  return decodeBytes(decoder, body, FRAME_BODY_MAX_BYTES);
}
