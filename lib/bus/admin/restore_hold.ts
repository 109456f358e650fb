/**
 * The restore hold, which keeps operators from acting during and after a restore. The hold is stored as a
 * stream, so that it outlives the buckets being replaced and reaches every operator.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { API_PREFIX, RESTORE_HOLD_STREAM } from "../../../contracts/subjects.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import type { RestoreHold } from "../port.ts";
import { readStreamFacts } from "./stream_archive.ts";

export async function readRestoreHold(core: BusCore): Promise<RestoreHold> {
  const stream = await readStreamFacts(core, RESTORE_HOLD_STREAM);
  if (stream === null) return "none";
  const { description } = stream.config;
  return description === "restored" || description === "resuming" ? description : "restoring";
}

/** When the hold began, by the server's clock. Undefined if there is no hold. */
export async function restoreHoldSince(core: BusCore): Promise<string | undefined> {
  if (await readRestoreHold(core) === "none") return undefined;
  const { created } = await core.apiCall(`${API_PREFIX}.STREAM.INFO.${RESTORE_HOLD_STREAM}`, null, "look up the hold");
  return new Date(String(created)).toISOString();
}

export async function setRestoreHold(
  core: BusCore,
  hold: Exclude<RestoreHold, "none">,
  replicas: number,
): Promise<void> {
  const verb = await readRestoreHold(core) === "none" ? "CREATE" : "UPDATE";
  const config = { name: RESTORE_HOLD_STREAM, description: hold, storage: "file", num_replicas: replicas };
  await core.apiCall(`${API_PREFIX}.STREAM.${verb}.${RESTORE_HOLD_STREAM}`, config, "put the operators on hold");
}

export async function endRestoreHold(core: BusCore): Promise<void> {
  await core.apiCall(`${API_PREFIX}.STREAM.DELETE.${RESTORE_HOLD_STREAM}`, null, "resume the operators");
}

/** Stores a JSON document in the hold, where it outlives the process and the buckets. */
export async function addHoldNote(core: BusCore, note: object): Promise<void> {
  // A stream without subjects takes the messages that are sent to its name.
  await core.apiCall(RESTORE_HOLD_STREAM, note, "store a note in the hold");
}

/** Reads the documents that {@link addHoldNote} has stored, the oldest first. */
export async function readHoldNotes(core: BusCore): Promise<unknown[]> {
  const { first_seq: first, messages = 0 } = (await readStreamFacts(core, RESTORE_HOLD_STREAM))?.state ?? {};
  const notes: unknown[] = [];
  while (notes.length < Number(messages)) {
    const subject = `${API_PREFIX}.STREAM.MSG.GET.${RESTORE_HOLD_STREAM}`;
    const { message } = await core.apiCall(subject, { seq: Number(first) + notes.length }, "read a note in the hold");
    notes.push(decodeBytes((note) => note, Buffer.from((message as { data?: string }).data ?? "", "base64"), Infinity));
  }
  return notes;
}

export async function clearHoldNotes(core: BusCore): Promise<void> {
  await core.apiCall(`${API_PREFIX}.STREAM.PURGE.${RESTORE_HOLD_STREAM}`, null, "delete the notes in the hold");
}
