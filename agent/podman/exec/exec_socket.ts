/**
 * The connection that carries a command's input and output. It begins as an HTTP request, which Podman then upgrades.
 * This file speaks that much HTTP itself, because `node:http` reports no upgrade on Deno 2.6.
 *
 * @module
 */
import { object } from "../../../contracts/core/codec.ts";
import { FRAME_BODY_MAX_BYTES } from "../../../contracts/support/frames.ts";
import { type ByteReader, readToEnd, writeAll } from "../../../lib/byte_io.ts";
import { anyString, refusalText } from "../api/podman_answers.ts";
import { containerPath, decodeAnswer, type PodmanApi } from "../api/podman_api.ts";
import { API_VERSION } from "../api/podman_http.ts";
import { engineError, refusalOf } from "../engine_error.ts";
import type { OutputSink } from "./port.ts";

/** Maximum size of the response's headers, and of the body of a refusal, in bytes. */
const RESPONSE_MAX_BYTES = 16 * 1_024;
/** Without a terminal, each piece of output has a header. Its first byte is the file, and its last four the length. */
const PIECE_HEADER_BYTES = 8;
const STDOUT = 1;

/** Creates an exec session, and returns its path in Podman's API. @throws {FleetError} `E_ENGINE_*` */
export async function createExec(
  api: PodmanApi,
  what: string,
  containerId: string,
  body: Readonly<Record<string, unknown>>,
): Promise<string> {
  const answer = await api.expect({ what, method: "POST", path: `${containerPath(containerId)}/exec`, body }, [201]);
  const { Id } = decodeAnswer(what, object({ Id: anyString }), answer);
  return `/libpod/exec/${encodeURIComponent(Id)}`;
}

/** Posts a request, and reads the response up to the first byte of output. @throws {FleetError} `E_ENGINE_*` */
export async function upgrade(socket: Deno.Conn, what: string, path: string, document: unknown): Promise<void> {
  const body = JSON.stringify(document);
  // With HTTP/1.0, a refusal is not chunked, and ends with the connection.
  const request = [
    `POST /${API_VERSION}${path} HTTP/1.0`,
    "Host: podman",
    "Connection: Upgrade",
    "Upgrade: tcp",
    "Content-Type: application/json",
    `Content-Length: ${body.length}`,
    "",
    body,
  ];
  await writeAll(socket, new TextEncoder().encode(request.join("\r\n")));
  let head = "";
  const byte = new Uint8Array(1);
  while (!head.endsWith("\r\n\r\n")) {
    if (head.length === RESPONSE_MAX_BYTES || await socket.read(byte) === null) {
      throw engineError("E_ENGINE_ANSWER", `Cannot ${what}: unexpected response from Podman`);
    }
    head += String.fromCharCode(...byte);
  }
  const status = Number(head.split(" ")[1]);
  if (status === 101 || status === 200) return;
  const refusal = await readToEnd(socket, RESPONSE_MAX_BYTES) ?? new Uint8Array();
  throw refusalOf(what, status, refusalText(new TextDecoder().decode(refusal)));
}

/** Passes on a command's output until the connection ends. Returns false if it ends within a piece of output. */
export async function copyOutput(socket: ByteReader, hasTerminal: boolean, sink: OutputSink): Promise<boolean> {
  const buffer = new Uint8Array(FRAME_BODY_MAX_BYTES);
  const header: number[] = [];
  let kind: Parameters<OutputSink>[0] = "data";
  let leftBytes = hasTerminal ? Infinity : 0;
  while (true) {
    const wantedBytes = leftBytes || PIECE_HEADER_BYTES - header.length;
    const count = await socket.read(buffer.subarray(0, wantedBytes)).catch(endAtReset);
    if (count === null) return hasTerminal || leftBytes + header.length === 0;
    const bytes = buffer.subarray(0, count);
    if (leftBytes > 0) {
      leftBytes -= count;
      await sink(kind, bytes);
      continue;
    }
    header.push(...bytes);
    if (header.length < PIECE_HEADER_BYTES) continue;
    const fields = new DataView(Uint8Array.from(header.splice(0)).buffer);
    kind = fields.getUint8(0) === STDOUT ? "data" : "stderr";
    leftBytes = fields.getUint32(4);
  }
}

/** Treats a reset as the end. If a command leaves input unread, a reset follows all that Podman has sent. */
function endAtReset(error: unknown): null {
  if (error instanceof Deno.errors.ConnectionReset) return null;
  throw error;
}
