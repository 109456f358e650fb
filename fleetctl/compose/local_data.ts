/**
 * Finds the data that running a project on this machine has left in a writable checkout. If such a file shipped, it
 * would replace the file of the same name on every device.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { basename, dirname, join, posix } from "node:path";
import { readInput } from "../manifest/read_input.ts";
import type { Field } from "./field.ts";
import { ignoredByGit, trackedByGit } from "./git_files.ts";
import { statIfPresent } from "./local_files.ts";

/** How much of a file's start is compared with the signatures, in bytes. */
const HEAD_BYTES = 256;
/** The bytes that identify a binary format, as Latin-1, and their offset in the file. */
const BINARY_SIGNATURES = {
  sqlite: [0, "SQLite format 3\0"],
  sqliteJournal: [0, "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7"],
  sqliteWal: [0, "\x37\x7f\x06\x82"],
  mosquitto: [0, "\0\xb5\0mosquitto db"],
  duckDb: [8, "DUCK"],
  bolt: [16, "\xed\xda\x0c\xed"],
  lmdb: [16, "\xde\xc0\xef\xbe"],
} as const;
/** The formats that begin with text. */
const TEXT_SIGNATURES = {
  redisDump: /^(?:REDIS\d{4}|VALKEY\d{3})[\xf0-\xff]/,
  redisAppendOnlyFile: /^(?:#TS:\d+\r\n)?\*2\r\n\$6\r\nSELECT\r\n/,
  redisManifest: /^file \S+ seq \d+ type [bhi]\b/,
  h2: /^(?:H:2,block|H2encrypt\n)/,
};
/** SQLite and Redis leave a file empty until their first write, so only its name can identify it. */
const EMPTY_DATABASE_REGEXP = /\.(?:db|sqlite3?|aof)$/;
/** Matches what a journal adds to the name of its database. An idle journal has no signature. */
const JOURNAL_SUFFIX_REGEXP = /(?:-wal|-shm|-journal|\.wal)$/;

interface LocalPath {
  readonly field: Field;
  readonly source: string;
  /** The path as messages show it, such as `./data`. */
  readonly shown: string;
}

/**
 * Refuses the databases that Git does not track, and notes the other files that Git ignores. A database is not simply
 * left out, because a release that drops a shipped file takes it away from the devices.
 *
 * @param paths The files that would ship, relative to the folder
 * @param tooLarge The files that are too large to ship. A database among them may have shipped while it was smaller
 */
export async function reportLocalData(
  { field, shown, source }: LocalPath,
  paths: readonly string[],
  tooLarge: readonly string[],
): Promise<void> {
  const show = (path: string) => `${shown.replace(/\/$/, "")}/${path}`;
  const databases: string[] = [];
  for (const path of [...tooLarge, ...paths]) if (await isDatabaseOrJournal(join(source, path))) databases.push(path);
  const tracked = await trackedByGit(source, databases);
  const state = tracked === undefined ? "is in no repository that Git can read here" : "Git does not track";
  for (const path of databases.filter((path) => !tracked?.includes(path))) {
    field.fileLoss(
      show(path),
      `is a database file that ${state}, and would replace each device's own; move it out of the folder; if it has ` +
        "shipped before, dropping it removes it from the devices, so save their data first",
    );
  }
  const ignored = await ignoredByGit(source, paths.filter((path) => !databases.includes(path)));
  if (ignored.length > 0) field.note("ignoredFile", ignored.map(show).join(", "));
}

/**
 * Refuses a writable single file that is a SQLite database, whose journal would lie beside it in the container and be
 * lost with that. Any other file is checked like those of a folder, unless it is empty, and so waits for a device to
 * fill it. Unlike a folder's file, it cannot drop out of a later conversion unnoticed.
 */
export async function reportSingleDatabase({ field, shown, source }: LocalPath): Promise<void> {
  const head = await headOf(source);
  if (head === "" && !await isDatabaseOrJournal(source)) return;
  const isSqlite = head === "" ? /\.(?:db|sqlite3?)$/.test(source) : head?.startsWith(BINARY_SIGNATURES.sqlite[1]);
  if (!isSqlite) {
    return await reportLocalData(
      { field, source: dirname(source), shown: posix.dirname(shown) },
      [basename(source)],
      [],
    );
  }
  field.fileLoss(
    shown,
    `${head === "" ? "looks like" : "is"} a SQLite database, whose journal would lie beside it and be lost with the ` +
      "container; mount its folder instead",
  );
}

async function isDatabaseOrJournal(path: string): Promise<boolean> {
  if (await isDatabase(path)) return true;
  return JOURNAL_SUFFIX_REGEXP.test(path) && await isDatabase(path.replace(JOURNAL_SUFFIX_REGEXP, ""));
}

async function isDatabase(path: string): Promise<boolean> {
  const head = await headOf(path);
  if (head === undefined) return false;
  if (head === "") return EMPTY_DATABASE_REGEXP.test(path);
  return Object.values(BINARY_SIGNATURES).some(([offset, bytes]) => head.startsWith(bytes, offset)) ||
    Object.values(TEXT_SIGNATURES).some((signature) => signature.test(head));
}

/** The start of a file, as Latin-1. Undefined if there is no regular file. */
async function headOf(path: string): Promise<string | undefined> {
  const info = await statIfPresent(path);
  return info?.isFile ? Buffer.from(await readInput(path, HEAD_BYTES)).toString("latin1") : undefined;
}
