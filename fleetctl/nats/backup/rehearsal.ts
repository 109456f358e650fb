/**
 * Proves that this server and this login can restore a backup, while the current buckets are still there. Wherever
 * possible, it tries the real operations on temporary streams.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, RESTORE_HOLD_STREAM } from "../../../contracts/subjects.ts";
import { hasEntries } from "../../../lib/bus/admin/archive/entries.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import {
  BACKUP_CHUNK_BYTES,
  BACKUP_STALL_MS,
  type StreamFacts,
  writeArchive,
} from "../../../lib/bus/admin/stream_archive.ts";

const TRIAL_PREFIX = "FLEET_RESTORE_TRIAL_";

const api = (verb: string, stream: unknown) => `${API_PREFIX}.STREAM.${verb}.${stream}`;

/**
 * Generates a unique name for a temporary stream. Names are not reused, because a NATS cluster keeps a name occupied
 * for a while after a failed restore.
 */
const trialName = () => TRIAL_PREFIX + randomBytes(4).toString("hex");

/** A NATS stream from the backup, described as the restore will create it. */
export interface RestoredStream extends StreamFacts {
  readonly bucket: string;
  /** Reads the stream's archive. Absent if the stream starts empty. */
  readonly archive?: (() => AsyncIterable<Uint8Array>) | undefined;
}

interface Rehearsal {
  readonly replicas: number;
  /**
   * Whether the archives are tried too, and not only the streams' settings. That takes as long as the restore itself,
   * and is worth it only if the restore may delete data.
   */
  readonly withArchives: boolean;
  /** Reports how many of a stream's messages the server has got so far. */
  readonly onProgress: (stream: RestoredStream, messages: number) => void;
}

/**
 * Rehearses a restore on temporary streams, to check the permissions, the free space and the archives.
 *
 * If the NATS user is not allowed to create temporary streams, checks only the permissions and the archive format, and
 * returns null.
 *
 * @param current The existing streams, which the real restore will delete
 * @returns a disposable that deletes the temporary streams; dispose of it after the real restore
 * @throws {FleetError} with the code of the step that failed
 */
export async function rehearse(
  core: BusCore,
  streams: readonly RestoredStream[],
  current: readonly StreamFacts[],
  { onProgress, replicas, withArchives }: Rehearsal,
): Promise<AsyncDisposable | null> {
  const cleanUp = () => removeLeftovers(core).catch(() => {});
  try {
    await tryPermissions(core, restoreSubjects(streams, current));
    for (const stream of streams) await requireKnownFormat(core, stream);
    if (!await mayUseTrials(core)) return null;
    await removeLeftovers(core);
    // Create a placeholder, so that the fleet's NATS account always has a stream during the restore. When an account's
    // last stream is deleted, the server removes the account's folder in the background, even if a new stream is
    // already using it.
    await create(
      core,
      { storage: "file", num_replicas: replicas },
      `create a stream${where(replicas)} for the rehearsal`,
    );
    const filler = await tryRoom(core, streams, current, replicas);
    for (const stream of streams) {
      await tryStream(core, withArchives ? stream : { ...stream, archive: undefined }, onProgress);
    }
    if (filler !== undefined) await remove(core, filler);
    return { [Symbol.asyncDispose]: cleanUp };
  } catch (error) {
    await cleanUp();
    if (!isFleetError(error)) throw error;
    // `E_BUS_FULL` normally tells the user to raise `fleetSize`, which enlarges the buckets. Here the server itself is
    // out of space, so give different advice and a different code.
    const isFull = error.code === "E_BUS_FULL";
    const advice = isFull
      ? "; raise JetStream's limits, as 'fleetctl nats init --fleet-size' does, or free the disk"
      : "";
    const code = isFull ? "E_BUS_REJECTED" : error.code;
    throw new FleetError(`${errorText(error)}; nothing was deleted${advice}`, { code });
  }
}

const where = (replicas: number) => replicas > 1 ? ` on ${replicas} servers` : "";

async function create(core: BusCore, config: object, what: string): Promise<string> {
  const name = trialName();
  await core.apiCall(api("CREATE", name), { name, ...config }, what);
  return name;
}

async function remove(core: BusCore, stream: string): Promise<void> {
  await core.apiCall(api("DELETE", stream), null, `delete ${stream}`);
}

/**
 * Deletes all temporary (trial) streams, including old ones. An interrupted rehearsal leaves streams behind. A NATS
 * cluster can also keep an empty stream for each archive that it refused.
 */
async function removeLeftovers(core: BusCore): Promise<void> {
  const { streams } = await core.apiCall(`${API_PREFIX}.STREAM.NAMES`, null, "list the streams");
  for (const name of Array.isArray(streams) ? streams : []) {
    // Ignore a failed deletion, because the server might already be removing the stream.
    if (String(name).startsWith(TRIAL_PREFIX)) await remove(core, name).catch(() => {});
  }
}

/**
 * Checks that the server has room for the backup. The restore will reuse the space of the current buckets, so this
 * tests only the additional space. It first reserves that space, and then writes filler data.
 *
 * @returns the name of the stream with the filler data, if any. Keep it until the archives have been tested
 */
async function tryRoom(
  core: BusCore,
  streams: readonly RestoredStream[],
  current: readonly StreamFacts[],
  replicas: number,
): Promise<string | undefined> {
  const mib = (bytes: number) => `${Math.ceil(bytes / 2 ** 20)} MiB`;
  const sum = (sizes: readonly number[]) => sizes.reduce((total, size) => total + Math.max(0, size), 0);
  const stored = ({ state }: StreamFacts) => Number(state.bytes);
  // The restore deletes the current buckets, which frees their space. Count only the buckets with at least `replicas`
  // copies, because the others do not free space on every server.
  const freed = current.filter(({ config }) => Number(config.num_replicas) >= replicas);
  const filled = streams.filter(({ archive }) => archive !== undefined).map(stored);

  for (const storage of ["file", "memory"]) {
    const reserved = (some: readonly StreamFacts[]) =>
      sum(some.filter(({ config }) => config.storage === storage).map(({ config }) => Number(config.max_bytes)));
    // Each bucket reserves its `max_bytes` out of the server's storage limit. While NATS unpacks an archive, it counts
    // the archive's data on top of that reservation. So add room for the largest archive.
    const more = reserved(streams) - reserved(freed) + (storage === "file" ? Math.max(0, ...filled) : 0);
    const what = `reserve ${mib(Math.max(1, more))} more of ${storage} storage${where(replicas)} for the backup`;
    await remove(core, await create(core, { storage, num_replicas: replicas, max_bytes: Math.max(1, more) }, what));
  }

  // Free disk space is tested by really writing data. NATS grants a reservation without checking the disk, and does not
  // report how much of the disk is free.
  const growth = sum(filled) - sum(freed.map(stored));
  if (growth <= 0) return undefined;
  const what = `store the ${mib(growth)} by which the backup exceeds the current data`;
  const name = await create(core, { storage: "file", num_replicas: replicas }, what);
  // The filler is random, so that a file system cannot compress it away.
  const filler = randomBytes(BACKUP_CHUNK_BYTES / 2).toString("hex");
  for (let left = growth; left > 0; left -= filler.length) {
    await core.apiCall(name, filler.slice(0, left), what, BACKUP_STALL_MS);
  }
  return name;
}

/**
 * Tests one stream of the backup by restoring a temporary copy and then deleting it. The copy must not disturb the live
 * stream, so it has its own name and subject, and republishes nothing. It has no size limit, so it reserves no storage.
 */
async function tryStream(core: BusCore, stream: RestoredStream, onProgress: Rehearsal["onProgress"]): Promise<void> {
  const { archive, bucket, config: real, state } = stream;
  const name = trialName();
  const config = { ...real, name, subjects: [name], republish: undefined, max_bytes: -1 };
  const what = `restore ${bucket}`;
  const steps = { what, onProgress: (sent: number) => onProgress(stream, sent) };
  try {
    if (archive === undefined) await core.apiCall(api("CREATE", name), config, what);
    else await writeArchive(core, { config, state }, archive(), steps);
  } catch (error) {
    // Treat a name mismatch as success. An archive from before nats-server 2.15 contains its stream's name, which
    // differs from the temporary name. The server compares the names only after unpacking everything, so the archive is
    // intact.
    if (isFleetError(error, "E_BUS_REJECTED") && error.message.includes("stream names do not match")) return;
    throw error;
  }
  await remove(core, name);
}

async function requireKnownFormat(core: BusCore, { archive, bucket }: RestoredStream): Promise<void> {
  const problem = archive && await findFormatProblem(core.serverInfo?.version, archive);
  if (problem !== undefined) throw new FleetError(`Cannot restore ${bucket}: ${problem}`, { code: "E_BUS_REJECTED" });
}

/** Says why a server of this version is too old for an archive. Undefined if it knows the archive's format. */
export async function findFormatProblem(
  version: string | undefined,
  archive: () => AsyncIterable<Uint8Array>,
): Promise<string | undefined> {
  if (!/^2\.1[0-4]\./.test(version ?? "")) return undefined;
  for await (const chunk of archive()) {
    if (!hasEntries(chunk)) return undefined;
    return `the backup needs nats-server 2.15 or newer, and this server is ${version}`;
  }
  return undefined;
}

const archiveSubjects = (stream: unknown) => [api("RESTORE", stream), `$JS.SNAPSHOT.RESTORE.${stream}.trial`];

function restoreSubjects(streams: readonly RestoredStream[], current: readonly StreamFacts[]): string[] {
  return [
    api("UPDATE", RESTORE_HOLD_STREAM),
    ...streams.flatMap(({ archive, config: { name } }) => archive ? archiveSubjects(name) : api("CREATE", name)),
    ...current.map(({ config }) => api("DELETE", config.name)),
  ];
}

/**
 * Whether this NATS user is allowed to create temporary streams for testing the restore. A manually configured user
 * might have access only to the fleet's own streams, and that must not prevent the restore.
 */
async function mayUseTrials(core: BusCore): Promise<boolean> {
  const name = trialName();
  const subjects = [`${API_PREFIX}.STREAM.NAMES`, api("CREATE", name), api("DELETE", name), name];
  try {
    await tryPermissions(core, [...subjects, ...archiveSubjects(name)]);
    return true;
  } catch (error) {
    if (!isFleetError(error, "E_BUS_AUTH")) throw error;
    return false;
  }
}

/** Checks that the login may publish to each subject, with a malformed request that changes nothing. */
async function tryPermissions(core: BusCore, subjects: readonly string[]): Promise<void> {
  for (const subject of subjects) {
    await core.request({ subject, what: `publish to ${subject}`, data: "?" }).catch((error) => {
      // Accept `E_BUS_NO_BUCKET`: here it means that publishing was allowed but nobody listened. The server listens on
      // an archive's upload subject only once the restore has started.
      if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    });
  }
}
