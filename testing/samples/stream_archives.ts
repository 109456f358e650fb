/**
 * Archives in the format of nats-server 2.15, without compression.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { encodeEntry, END_ENTRY, type Message } from "../../lib/bus/admin/archive/entries.ts";
import { RecordSplitter } from "../../lib/bus/admin/archive/records.ts";
import { FIRST_FRAME, plainFrame, readFrame } from "../../lib/bus/admin/archive/s2.ts";

export function sampleMessage(revision: number, valueBytes = 10, key = `k${revision}`): Message {
  const value = new Uint8Array(valueBytes).fill(revision);
  return { subject: `$KV.b.${key}`, revision, receivedAtMs: 1_800_000_000_000 + revision, headers: "", value };
}

/** The uncompressed data of an archive with these messages. */
export function archiveData(messages: readonly Message[]): Buffer {
  const state = { ...sampleMessage(0), subject: "state.json" };
  return Buffer.concat([Buffer.from("NATSARC1"), ...[state, ...messages].map(encodeEntry), END_ENTRY]);
}

export function slices(bytes: Uint8Array, size: number): Uint8Array[] {
  return Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => bytes.subarray(at * size, (at + 1) * size));
}

export function framed(data: Uint8Array, frameDataBytes: number): Buffer {
  return Buffer.concat([FIRST_FRAME, ...slices(data, frameDataBytes).map(plainFrame)]);
}

export function unframed(archive: Uint8Array): Buffer {
  return Buffer.concat(new RecordSplitter(readFrame).push(archive).map(({ data }) => data));
}
