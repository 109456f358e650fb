/**
 * Reads and writes what administrators tell all devices about the servers: a migration, and the mark of the resumes.
 *
 * @module
 */
import { documentMaxBytes, SERVER_MOVE_KEY } from "../../contracts/buckets.ts";
import { type ServerSettings, serverSettings, serverSettingsDocument } from "../../contracts/devices/resume_mark.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { decodeEntry, reportedValue } from "../ports/fleet_access.ts";

export interface StoredServerSettings extends ServerSettings {
  /** Undefined if the bucket has no such document. */
  readonly revision: number | undefined;
}

/** Reads the settings from the bucket `device-settings`. An unreadable document counts as empty. */
export async function readServerSettings(bucket: KvBucket): Promise<StoredServerSettings> {
  const entry = await bucket.get(SERVER_MOVE_KEY);
  const settings = reportedValue(decodeEntry(entry, serverSettings, documentMaxBytes(bucket.name)));
  return { resumes: [], ...settings, revision: entry?.revision };
}

/** Stores changed settings. Returns false if somebody else has written since `revision` was read. */
export async function writeServerSettings(bucket: KvBucket, settings: StoredServerSettings): Promise<boolean> {
  const { revision } = settings;
  const document = serverSettingsDocument(settings);
  if (document === null) return (await bucket.delete(SERVER_MOVE_KEY, revision)).ok;
  const bytes = new TextEncoder().encode(JSON.stringify(document));
  const written = revision === undefined
    ? await bucket.create(SERVER_MOVE_KEY, bytes)
    : await bucket.update(SERVER_MOVE_KEY, bytes, revision);
  return written.ok;
}

/** Adds a resume to the mark. This frees the devices that have seen the server go back. */
export async function leaveResumeMark(bucket: KvBucket): Promise<void> {
  while (true) {
    const stored = await readServerSettings(bucket);
    if (await writeServerSettings(bucket, { ...stored, resumes: [...stored.resumes, crypto.randomUUID()] })) return;
  }
}
