/**
 * Backs up and restores all buckets. A backup is a folder with one archive per bucket, a copy of the keys, and a
 * manifest that is written last.
 *
 * Each archive is a snapshot of a stream. Writing the values again would change the revisions and receive times on
 * which the operator relies.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { join } from "node:path";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { type Decoded, flag, list, map, object, oneOf, optional } from "../../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { instant, sha256Hex, shortText } from "../../../contracts/core/formats.ts";
import { certificate, MOVE_AUTHORITIES_MAX } from "../../../contracts/devices/server_move.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import { BACKUP_RECORD_KEY, writeBackupRecord } from "../../../fleet/access/backup_record.ts";
import { readServerSettings } from "../../../fleet/access/server_settings.ts";
import { counted, joined } from "../../../fleet/display/format.ts";
import { CALLOUT_HEARTBEAT_KEY } from "../../../fleet/logins/records.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { busError } from "../../../lib/bus/bus_error.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import { isFollowed } from "../../../lib/bus/buckets/republish.ts";
import { saveBucket } from "../../../lib/bus/admin/bucket_archive.ts";
import { heartbeatStorage } from "../../../lib/bus/admin/heartbeat_storage.ts";
import { readRestoreHold, setRestoreHold } from "../../../lib/bus/admin/restore_hold.ts";
import {
  BACKUP_CHUNK_BYTES,
  readStreamFacts,
  type StreamFacts,
  writeArchive,
} from "../../../lib/bus/admin/stream_archive.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { replaceFileWith } from "../../../lib/durable/replace_file.ts";
import { requireOwnPath } from "./backup_folder.ts";
import type { Folder } from "../folder/folder.ts";
import { holdWithLockouts, secureLogins } from "./kept_lockouts.ts";
import { findFormatProblem, rehearse, type RestoredStream } from "./rehearsal.ts";
import { suspendRules } from "./suspended_rules.ts";

export const MANIFEST_FILE = "backup.json";

/** Decodes a stream's configuration or state without checking the values, which only the NATS server interprets. */
const serverFields = map(shortText, (value) => value, Infinity);

const savedBucket = object({
  name: oneOf(Object.values(BUCKETS)),
  config: serverFields,
  state: serverFields,
  /** The digest of the bucket's archive. Absent for the heartbeat bucket, which has no archive. */
  sha256: optional(sha256Hex),
});
const manifest = object({
  schema: oneOf([1]),
  createdAt: instant,
  buckets: list(savedBucket, Infinity, 1),
  /** The buckets that 0.5.0 does not know. It ignores this field, but would refuse a backup with one in `buckets`. */
  laterBuckets: optional(list(savedBucket, Infinity)),
  /** The CAs of the server migration, which a restore must know before it unpacks anything. Absent before 0.6.0. */
  move: optional(object({ authorities: optional(list(certificate, MOVE_AUTHORITIES_MAX)), withdraw: optional(flag) })),
});

/** A backup's manifest, with all of its buckets in one list. */
type Manifest = Omit<Decoded<typeof manifest>, "laterBuckets">;
type OnBucket = (bucket: BucketName, outcome: string) => Promise<void>;

const archiveName = (bucket: BucketName) => `${bucket}.tar.s2`;
const entryCountText = (count: unknown) => `${count} ${count === 1 ? "entry" : "entries"}`;
const stateError = (message: string) => new FleetError(message, { code: "E_STATE" });

/**
 * Checks that no restore is in progress or was interrupted.
 *
 * @throws {FleetError} while a restore is incomplete
 */
export async function requireWholeData(core: BusCore, what: string): Promise<void> {
  if (await readRestoreHold(core) !== "restoring") return;
  throw stateError(`Cannot ${what}: a restore has not finished; run 'fleetctl nats restore --replace' again`);
}

interface BackupSteps {
  readonly onBucket: OnBucket;
  /** Called before each write. It throws to end the backup, as when there is no room for `bytes` more bytes. */
  readonly beforeWrite: (bytes: number) => Promise<void>;
  readonly saveKeys: () => Promise<void>;
}

export async function backUp(core: BusCore, folder: Folder, steps: BackupSteps): Promise<void> {
  const { beforeWrite, onBucket, saveKeys } = steps;
  if (folder.list("").length > 0) throw folder.unusableError("", "it is not empty; each backup needs a new folder");
  await requireWholeData(core, "back up");
  await Deno.mkdir(folder.path, { recursive: true, mode: 0o700 }).catch((error) =>
    Promise.reject(folder.unusableError("", error))
  );
  const createdAt = new Date().toISOString();
  const buckets: Decoded<typeof savedBucket>[] = [];
  // The fleet keeps changing during the backup, so each bucket is saved before the buckets that it depends on:
  // 1. Logins. If a device's key is in the backup, its Device resource and groups will then be in it too.
  // 2. Resources. If a TaskRun is in the backup, for example, the plan that it refers to will then be in it too.
  // 3. The other buckets.
  for (const name of new Set([BUCKETS.logins, BUCKETS.resources, ...BUCKET_SPECS.map((spec) => spec.name)])) {
    const found = await readStreamFacts(core, streamName(name));
    if (found?.config.storage !== "file" || name === BUCKETS.deviceHeartbeat) {
      // Record the storage as `memory` even if the bucket is on disk, so that an older Harmony Fleet can use the
      // backup. Otherwise it would restore the heartbeat bucket to disk, and then refuse to use it there.
      if (found !== null) buckets.push({ name, ...found, config: { ...found.config, storage: "memory" } });
      await onBucket(name, found === null ? "does not exist" : "settings only: devices send new heartbeats");
      continue;
    }
    await beforeWrite(0);
    const hash = createHash("sha256");
    const facts = await replaceFileWith(
      osFileSystem,
      join(folder.path, archiveName(name)),
      { mode: 0o600 },
      (file) =>
        saveBucket(core, name, async (chunk) => {
          await beforeWrite(chunk.length);
          hash.update(chunk);
          return await file.write(chunk);
        }),
    );
    // The list of deleted revisions is left out, because it could make the restore request too large for NATS. The
    // archive contains the list anyway.
    const { deleted: _deleted, ...state } = facts.state;
    buckets.push({ name, config: facts.config, state, sha256: hash.digest("hex") });
    await onBucket(name, entryCountText(state.messages));
  }
  if (buckets.length === 0) throw busError("E_BUS_NO_BUCKET", "Cannot back up: the server has no buckets");
  await beforeWrite(0);
  await saveKeys();
  const move = await readMovedAuthorities(core);
  const lists = Object.groupBy(buckets, ({ name }) => name === BUCKETS.accessRules ? "laterBuckets" : "buckets");
  folder.write(MANIFEST_FILE, `${JSON.stringify({ schema: 1, createdAt, ...lists, move }, null, 2)}\n`);
  await folder.save(0o600);
}

/** Reads the CAs of the server migration. Undefined if they cannot be read, which must not fail a backup. */
async function readMovedAuthorities(core: BusCore) {
  try {
    const { move } = await readServerSettings(await new NatsBus(core).bucket(BUCKETS.settings));
    return { authorities: move?.authorities, withdraw: move?.withdraw };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return undefined;
  }
}

/**
 * Tells whether the server lost its data between two backups. Both of these must be true:
 *
 * - Some bucket has a lower revision number in the later backup.
 * - In each bucket, the later backup has only messages that are newer than those in the earlier backup. This rules out
 *   a restore, which also lowers revisions but keeps the old timestamps.
 */
export function isDataLostBetween(earlier: Folder, later: Folder): boolean {
  const laterStates = archivedStates(later);
  let hasGoneBack = false;
  for (const [name, before] of archivedStates(earlier)) {
    const after = laterStates.get(name);
    if (after === undefined) continue;
    const startsEarlier = Date.parse(String(after.first_ts)) <= Date.parse(String(before.last_ts));
    if (after.messages !== 0 && startsEarlier) return false;
    hasGoneBack ||= Number(after.last_seq) < Number(before.last_seq);
  }
  return hasGoneBack;
}

/**
 * Reads the state of each archived bucket from a backup's manifest. Returns an empty map if the manifest is damaged, so
 * that a damaged backup cannot prevent new ones.
 */
function archivedStates(folder: Folder): Map<BucketName, StreamFacts["state"]> {
  try {
    const archived = readManifest(folder)?.buckets.filter(({ sha256 }) => sha256 !== undefined);
    return new Map(archived?.map(({ name, state }) => [name, state]));
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return new Map();
  }
}

export interface RestoreOptions {
  /** Allows the restore to delete buckets that contain data. */
  readonly replace?: boolean;
  /**
   * Also restores intents (the documents that ask devices to upgrade) and desired state. Devices act on those even when
   * no operator process is running.
   */
  readonly withIntents?: boolean;
}

/**
 * Describes what a restore would destroy, to complete "This would …". Undefined if it replaces no bucket and
 * `--with-intents` is not given.
 */
export async function restoreEffect(core: BusCore, folder: Folder, options: RestoreOptions) {
  const { createdAt } = await verifiedManifest(folder);
  const existing = await bucketsToDelete(core, options);
  const reporting = Number(existing.get(BUCKETS.deviceInfo)?.state.messages ?? 0);
  const devices = reporting > 0 ? `up to ${counted(reporting, "device")}` : "every device";
  const deletion = `delete the server's data and lock out the devices that have joined since ${createdAt}`;
  const removal = `remove the containers that are newer than the backup from ${devices}`;
  const isDeleting = options.replace && existing.size > 0;
  return joined([isDeleting ? deletion : undefined, options.withIntents ? removal : undefined], ", and ");
}

/** Says why a server of this version is too old to restore a backup. Undefined if it is not. */
export async function whyServerIsTooOld(version: string | undefined, folder: Folder): Promise<string | undefined> {
  for (const { name, sha256 } of readManifest(folder)?.buckets ?? []) {
    if (sha256 === undefined) continue;
    const problem = await findFormatProblem(version, () => chunksOf(folder, name));
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** How a restore tells the user what happens. */
interface RestoreReports {
  readonly onBucket: OnBucket;
  /** Called often with the current step, such as `rehearsing device-info, 320 of 1000 entries`. */
  readonly onProgress: (step: string) => void;
  readonly warn: (text: string) => Promise<void>;
}

/**
 * Restores a backup. The restore is rehearsed before any data is deleted. Afterwards the operator processes only
 * observe the fleet, until a user resumes them.
 */
export async function restore(
  core: BusCore,
  folder: Folder,
  options: RestoreOptions,
  reports: RestoreReports,
): Promise<string> {
  const { onBucket, onProgress, warn } = reports;
  const { createdAt, buckets } = await verifiedManifest(folder);
  const replicas = core.clustered ? 3 : 1;
  const streams = buckets.map(({ config, name, sha256, state }) => ({
    bucket: name,
    config: {
      ...config,
      name: streamName(name),
      num_replicas: replicas,
      ...name === BUCKETS.deviceHeartbeat && { storage: heartbeatStorage(replicas) },
    },
    state,
    archive: sha256 === undefined || (isFollowed(name) && !options.withIntents)
      ? undefined
      : () => chunksOf(folder, name),
    filledWhen: sha256 === undefined ? "devices report" : "the operators resume",
  }));
  const hasRules = streams.some(({ bucket }) => bucket === BUCKETS.accessRules);
  const findReplaced = async () => {
    const found = await bucketsToDelete(core, options);
    // A backup from before access rules has no bucket to put the current rules into, so their bucket stays.
    if (!hasRules && found.get(BUCKETS.accessRules)?.state.messages) found.delete(BUCKETS.accessRules);
    return found;
  };
  const replaced = await findReplaced();
  await requireNobodyWatching(core);
  await using rehearsal = await rehearse(core, streams, [...replaced.values()], {
    replicas,
    withArchives: options.replace ?? false,
    onProgress: (stream, sent) => onProgress(`rehearsing ${progressText(stream, sent)}`),
  });
  if (rehearsal === null) {
    await warn("restoring without a rehearsal, because this login may not use streams named FLEET_RESTORE_TRIAL_…");
  }
  // Repeat these two checks, because an operator process might have started during the rehearsal.
  const existing = await findReplaced();
  await requireNobodyWatching(core);
  const lockouts = await holdWithLockouts(core, replicas, warn);
  for (const name of existing.keys()) {
    await core.apiCall(`${API_PREFIX}.STREAM.DELETE.${streamName(name)}`, null, `delete bucket ${name}`);
  }
  // The logins come first, in case the hold could not store the lockouts.
  const logins = streams.filter(({ bucket }) => bucket === BUCKETS.logins);
  // The access rules follow, so that they are suspended before a dashboard could find any device to show.
  const rules = streams.filter(({ bucket }) => bucket === BUCKETS.accessRules);
  if (!hasRules) await suspendRules(core, lockouts.rules ?? [], warn);
  for (const stream of new Set([...logins, ...rules, ...streams])) {
    const { archive, bucket, config, filledWhen } = stream;
    let outcome = `empty until ${filledWhen}`;
    if (archive === undefined) {
      await core.apiCall(`${API_PREFIX}.STREAM.CREATE.${config.name}`, config, `create bucket ${bucket}`);
    } else {
      outcome = entryCountText(await restoreArchive(core, stream, archive(), reports));
    }
    if (bucket === BUCKETS.logins) await secureLogins(core, lockouts, warn);
    if (bucket === BUCKETS.accessRules) await suspendRules(core, lockouts.rules ?? [], warn);
    await onBucket(bucket, outcome);
  }
  const { revoked } = lockouts;
  if (logins.length === 0 && revoked.length > 0) {
    await warn(`this backup forgets all revocations; revoke again: ${revoked.map(({ name }) => name).join(" ")}`);
  }
  // The record is about the old server's backup timer. If this server has a timer, that timer writes a new record.
  await writeBackupRecord(new NatsBus(core), null).catch((error) =>
    warn(`'fleetctl status' may report the old server's last backup: ${errorText(error)}`)
  );
  await setRestoreHold(core, "restored", replicas);
  return createdAt;
}

function progressText({ bucket, state }: RestoredStream, sent: number): string {
  return sent === 0 ? bucket : `${bucket}, ${sent} of ${entryCountText(state.messages)}`;
}

/** Restores one bucket from its archive, and returns the number of entries that the bucket then has. */
async function restoreArchive(
  core: BusCore,
  stream: RestoredStream,
  chunks: AsyncIterable<Uint8Array>,
  { onProgress, warn }: RestoreReports,
): Promise<number> {
  const { bucket, config, state } = stream;
  const restored = await writeArchive(core, { config, state }, chunks, {
    what: `restore ${bucket}`,
    onProgress: (sent) => onProgress(`writing ${progressText(stream, sent)}`),
  });
  // A backup that Harmony Fleet 0.4.0 took on nats-server 2.15 can lack keys. In a bucket with a maximum age, the
  // count cannot show that, because the restore drops the entries that have expired since the backup.
  const missing = Number(state.messages) - restored;
  if (missing > 0 && !config.max_age) {
    await warn(`${bucket} lacks ${entryCountText(missing)} that changed while the backup was taken`);
  }
  return restored;
}

async function* chunksOf(folder: Folder, bucket: BucketName): AsyncIterable<Uint8Array> {
  requireOwnPath(folder, archiveName(bucket));
  try {
    yield* createReadStream(join(folder.path, archiveName(bucket)), { highWaterMark: BACKUP_CHUNK_BYTES });
  } catch (error) {
    throw folder.unusableError(archiveName(bucket), error);
  }
}

/** Explains why a folder without a manifest cannot be restored. */
export function whyNotABackup(folder: Folder): string {
  const backup = folder.list("").findLast((name) => existsSync(join(folder.path, name, MANIFEST_FILE)));
  if (backup === undefined) return `it has no ${MANIFEST_FILE}, so it is not a complete backup`;
  return `it is a folder of backups; pick one of them, such as ${join(folder.path, backup)}`;
}

/** Reads a backup's manifest. Null if the folder has none. */
export function readManifest(folder: Folder): Manifest | null {
  requireOwnPath(folder, MANIFEST_FILE);
  const stored = folder.readJson(MANIFEST_FILE, manifest);
  return stored && { ...stored, buckets: [...stored.buckets, ...stored.laterBuckets ?? []] };
}

/** Reads a backup's manifest, and checks every archive against its checksum. */
export async function verifiedManifest(folder: Folder): Promise<Manifest> {
  const backup = readManifest(folder);
  if (backup === null) throw folder.unusableError("", whyNotABackup(folder));
  const names = new Set<BucketName>();
  for (const { name, sha256 } of backup.buckets) {
    if (names.has(name)) throw folder.unusableError(MANIFEST_FILE, `it lists ${name} twice`);
    names.add(name);
    if (sha256 === undefined) continue;
    const hash = createHash("sha256");
    for await (const chunk of chunksOf(folder, name)) hash.update(chunk);
    if (hash.digest("hex") !== sha256) throw folder.unusableError(archiveName(name), "it does not match its checksum");
  }
  return backup;
}

async function bucketsToDelete(core: BusCore, { replace }: RestoreOptions): Promise<Map<BucketName, StreamFacts>> {
  const existing = new Map<BucketName, StreamFacts>();
  for (const { name } of BUCKET_SPECS) {
    const found = await readStreamFacts(core, streamName(name));
    if (found === null) continue;
    if (found.state.messages !== await signsOfLife(core, name) && !replace) {
      // An operator that has reconnected to an empty server writes to it, so name that cause first.
      await requireNobodyWatching(core);
      const advice = "'fleetctl nats restore --replace' deletes all current data";
      throw stateError(`Cannot restore: ${name} has ${entryCountText(found.state.messages)}; ${advice}`);
    }
    existing.set(name, found);
  }
  return existing;
}

export const STILL_CONNECTED = "an operator or dashboard is connected, or fleetctl is watching";

export async function isAnybodyWatching(core: BusCore): Promise<boolean> {
  // Look for watchers on both buckets. An operator process on Kubernetes watches only `deviceInfo`, and a dashboard
  // only `resources`.
  for (const name of [BUCKETS.deviceInfo, BUCKETS.resources]) {
    if (await readStreamFacts(core, streamName(name)) !== null && await isWatched(core, name)) return true;
  }
  return false;
}

export async function requireNobodyWatching(core: BusCore): Promise<void> {
  if (await isAnybodyWatching(core)) throw stateError(`Cannot restore: ${STILL_CONNECTED}; stop them first`);
}

/**
 * Keys that exist even on a new server: the operator's version, the backup timer's record and the auth callout's
 * heartbeat. They are not user data, so a restore deletes them without requiring `--replace`.
 */
const SIGNS_OF_LIFE: Partial<Record<BucketName, readonly string[]>> = {
  [BUCKETS.resources]: [OPERATOR_INFO_KEY, BACKUP_RECORD_KEY],
  [BUCKETS.logins]: [CALLOUT_HEARTBEAT_KEY],
};

async function signsOfLife(core: BusCore, bucket: BucketName): Promise<number> {
  let count = 0;
  for (const key of SIGNS_OF_LIFE[bucket] ?? []) {
    const filter = { subjects_filter: keySubject(bucket, key) };
    const { state } = await core.apiCall(`${API_PREFIX}.STREAM.INFO.${streamName(bucket)}`, filter, `read ${bucket}`);
    count += Object.keys((state as { subjects?: object }).subjects ?? {}).length;
  }
  return count;
}

/** Whether a program watches or lists the bucket right now. */
export async function isWatched(core: BusCore, bucket: BucketName): Promise<boolean> {
  const { consumers } = await core.apiCall(
    `${API_PREFIX}.CONSUMER.LIST.${streamName(bucket)}`,
    null,
    "look for operators",
  );
  return Array.isArray(consumers) && consumers.some(({ push_bound }) => push_bound);
}
