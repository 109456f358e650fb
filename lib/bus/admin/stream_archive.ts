/**
 * Copies a stream out of a server and back, as the server's own archive. Unlike a copy of the values, it keeps
 * revisions, receive times and delete markers. The NATS packages do not offer this API.
 *
 * @module
 */
import type { Msg } from "@nats-io/nats-core";
import { API_PREFIX } from "../../../contracts/subjects.ts";
import { withDeadline } from "../../deadline.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { API_ERROR, apiError, busError } from "../bus_error.ts";
import { createInbox } from "../nats_core.ts";
import { portionsOf } from "./archive/portions.ts";
import { DamagedArchiveError } from "./archive/records.ts";

/** Size of one message of a backup or restore, in bytes; well below the default `max_payload`. */
export const BACKUP_CHUNK_BYTES = 131_072;
/** Longest silence in a backup or restore, in ms. The server unpacks a whole bucket before its last answer. */
export const BACKUP_STALL_MS = 300_000;

/** A stream's configuration and state, in the server's own format. */
export interface StreamFacts {
  readonly config: Readonly<Record<string, unknown>>;
  readonly state: Readonly<Record<string, unknown>>;
}

/** Reads a stream's configuration and state. Returns null if there is no such stream. */
export async function readStreamFacts(core: BusCore, stream: string): Promise<StreamFacts | null> {
  const what = `look up ${stream}`;
  const { error, config, state } = parseJsonAnswer(
    await core.request({ subject: `${API_PREFIX}.STREAM.INFO.${stream}`, what }),
    what,
  );
  if (error?.err_code === API_ERROR.streamNotFound) return null;
  if (error) throw apiError(error, what);
  return { config, state } as StreamFacts;
}

/** Downloads a stream's archive, and passes each chunk to `write`. The server sends no faster than `write` accepts. */
export async function readArchive(
  core: BusCore,
  stream: string,
  write: (chunk: Uint8Array) => Promise<void>,
): Promise<StreamFacts> {
  const what = `back up ${stream}`;
  const inbox = createInbox(core.options.inboxPrefix);
  core.requireConnected(what);
  const subscription = core.connection.subscribe(inbox);
  const messages = subscription[Symbol.asyncIterator]();
  // Stop reading at a disconnect. The server sends no chunk twice, so going on after a reconnect would leave a gap.
  const unlisten = core.onStatus(({ kind }) => kind === "disconnected" && subscription.unsubscribe());
  try {
    const request = { deliver_subject: inbox, no_consumers: true, chunk_size: BACKUP_CHUNK_BYTES };
    const { config, state } = await core.apiCall(`${API_PREFIX}.STREAM.SNAPSHOT.${stream}`, request, what);
    while (true) {
      const next = await withDeadline(BACKUP_STALL_MS, what, () => messages.next(), { code: "E_BUS_TIMEOUT" });
      if (next.done) throw busError("E_BUS_UNREACHABLE", `Cannot ${what}: the connection was lost`);
      const message: Msg = next.value;
      if ((message.headers?.code ?? 0) >= 300) {
        throw busError("E_BUS_SNAPSHOT_INCOMPLETE", `Cannot ${what}: ${message.headers?.status}`);
      }
      if (message.data.length === 0) return { config, state } as StreamFacts;
      await write(message.data);
      message.respond();
    }
  } finally {
    unlisten();
    subscription.unsubscribe();
  }
}

interface RestoreSteps {
  /** The action, for error messages: "restore device-info". */
  readonly what: string;
  /** Called with the number of messages that the server has got so far. It stays zero for an older server's archive. */
  readonly onProgress: (messages: number) => void;
}

/**
 * Restores a stream from its archive. The stream must not exist. No chunk may be empty or exceed
 * {@link BACKUP_CHUNK_BYTES}.
 *
 * @returns the number of messages in the restored stream
 */
export async function writeArchive(
  core: BusCore,
  facts: StreamFacts,
  chunks: AsyncIterable<Uint8Array>,
  { onProgress, what }: RestoreSteps,
): Promise<number> {
  const answer = await core.apiCall(`${API_PREFIX}.STREAM.RESTORE.${facts.config.name}`, facts, what, BACKUP_STALL_MS);
  const subject = String(answer.deliver_subject);
  const finish = () => core.apiCall(subject, null, what, BACKUP_STALL_MS);
  let sent = 0;
  try {
    for await (const { bytes, messages } of portionsOf(chunks)) {
      const refusal = (await core.request({ subject, what, data: bytes, timeoutMs: BACKUP_STALL_MS })).string();
      if (refusal !== "") throw busError("E_BUS_REJECTED", `Cannot ${what}: ${refusal}`);
      sent += messages;
      onProgress(sent);
    }
  } catch (error) {
    if (!(error instanceof DamagedArchiveError)) throw error;
    // End the upload, so that the server gives up now, and the caller can delete the partial stream.
    await finish().catch(() => {});
    throw busError("E_BUS_REJECTED", `Cannot ${what}: the archive is damaged: ${error.message}`, error);
  }
  const { state } = await finish();
  return Number((state as StreamFacts["state"] | undefined)?.messages);
}
