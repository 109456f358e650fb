/**
 * Saves a bucket that is being written to, as an archive that has every key.
 *
 * Up to version 2.14, a server archives the bucket's files. From 2.15 on, it reads the live bucket up to the revision at
 * which it started. A key that is rewritten or deleted before the server reaches it is then missing altogether: its old
 * value is gone, and its new value is beyond that revision. So we add what was written meanwhile, with its revisions
 * and receive times. The result is the bucket at one later moment, in the server's own format.
 *
 * @module
 */
import type { BucketName } from "../../../contracts/buckets.ts";
import { keySubject, streamName } from "../../../contracts/subjects.ts";
import { OPERATION_HEADER, readNewest } from "../buckets/newest.ts";
import { readSnapshot } from "../buckets/snapshot.ts";
import { busError } from "../bus_error.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import type { BusEntry } from "../port.ts";
import { hasEntries, type Message } from "./archive/entries.ts";
import { ArchiveExtender } from "./archive/extender.ts";
import { DamagedArchiveError } from "./archive/records.ts";
import { readArchive, readStreamFacts, type StreamFacts } from "./stream_archive.ts";

const DELETION_HEADERS = `NATS/1.0\r\n${OPERATION_HEADER}: DEL\r\n\r\n`;

/**
 * Downloads a bucket's archive, and passes each chunk to `write`.
 *
 * @returns the configuration of the bucket's stream, and the state that the archive holds
 */
export async function saveBucket(
  core: BusCore,
  bucket: BucketName,
  write: (chunk: Uint8Array) => Promise<void>,
): Promise<StreamFacts> {
  const archive = new ArchiveExtender();
  let isExtensible: boolean | undefined;
  try {
    const { config, state } = await readArchive(core, streamName(bucket), async (chunk) => {
      isExtensible ??= hasEntries(chunk);
      for (const bytes of isExtensible ? archive.push(chunk) : [chunk]) await write(bytes);
    });
    if (!isExtensible) return { config, state };

    const { subjects } = archive;
    const isWhole = subjects.size === state.messages;
    const added = isWhole ? [] : await readWritesAfter(core, bucket, Number(state.last_seq), subjects);
    for (const bytes of archive.finish(added)) await write(bytes);
    const last = added.at(-1);
    const end = last && { last_seq: last.revision, last_ts: new Date(last.receivedAtMs).toISOString() };
    return { config, state: { ...state, ...end, messages: subjects.size } };
  } catch (error) {
    if (!(error instanceof DamagedArchiveError)) throw error;
    const problem = `the server's archive is damaged: ${error.message}`;
    throw busError("E_BUS_SNAPSHOT_INCOMPLETE", `Cannot back up ${bucket}: ${problem}`, error);
  }
}

/**
 * Reads the newest write of each key that was written after `revision`, in the order of their revisions.
 *
 * @param subjects The subjects that are saved already. This function adds those that it reads
 */
async function readWritesAfter(
  core: BusCore,
  bucket: BucketName,
  revision: number,
  subjects: Set<string>,
): Promise<Message[]> {
  const writes = new Map<string, Message>();
  let lastRevision = revision;
  const keep = (entry: BusEntry) => {
    const message = messageOf(bucket, entry);
    writes.set(message.subject, message);
    subjects.add(message.subject);
    lastRevision = entry.revision;
  };
  // A snapshot that starts beyond the newest message would wait in vain.
  while (((await readNewest(core, bucket))?.revision ?? 0) > lastRevision) {
    const before = await readStreamFacts(core, streamName(bucket));
    await readSnapshot(core, { bucket, filter: ">", omitsValues: false, from: lastRevision + 1 }, keep);
    // A key that is rewritten again and again can stay just ahead of a snapshot. The count of keys then falls short.
    if (subjects.size >= Number(before?.state.messages ?? 0)) break;
  }
  return [...writes.values()].sort((a, b) => a.revision - b.revision);
}

function messageOf(bucket: BucketName, { deleted, key, receivedAtMs, revision, value }: BusEntry): Message {
  return { subject: keySubject(bucket, key), revision, receivedAtMs, headers: deleted ? DELETION_HEADERS : "", value };
}
