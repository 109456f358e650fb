/**
 * Brings a candidate's bytes durably to its managed path, or verifies the ones that are there.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/agent_upgrade.ts";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import {
  ARTIFACT_MAX_BYTES,
  FETCH_RESUME_MIN_MS,
  FETCH_STARTS_MAX,
  HTTPS_REQUEST_TIMEOUT_MS,
  INSTALL_RESERVE_BYTES,
} from "../../contracts/limits.ts";
import { backoffMs, type Clock } from "../../lib/deadline.ts";
import type { FileSystem, WritableFile } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably, syncDirectory } from "../../lib/durable/fsync.ts";
import { removeStaleTemps, replaceFileWith, splitPath } from "../../lib/durable/replace_file.ts";
import { digestFile, Sha256Stream } from "../../lib/sha256_stream.ts";
import { isWorthKeeping, keepPartial, partialPath, removePartials } from "./partial_artifact.ts";
import type { Fetcher, FetchRequest } from "./ports.ts";

const BINARY_MODE = 0o755;
const DIRECTORY_MODE = 0o755;

/** What {@link prepareCandidate} works with. */
export interface CandidateContext {
  readonly fs: FileSystem;
  readonly fetcher: Fetcher;
  readonly clock: Clock;
}

/** What was done, and with how many bytes. */
export interface PreparedCandidate {
  readonly how: "fetched" | "resumed" | "reused";
  readonly sizeBytes: number;
}

/**
 * SHA-256 of an installed binary, or null when there is no file at the path.
 *
 * @param fs The file system
 * @param path A managed binary's path
 * @param signal Ends the reading
 */
export async function installedDigest(
  fs: FileSystem,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly sha256: string; readonly sizeBytes: number } | null> {
  const info = await fs.stat(path);
  if (info?.kind !== "file") return null;
  // What is larger than any artifact may be is no artifact: it is replaced, not read.
  if (info.sizeBytes > ARTIFACT_MAX_BYTES) return { sha256: "", sizeBytes: info.sizeBytes };
  return await digestFile(fs, path, { maxBytes: ARTIFACT_MAX_BYTES, signal });
}

/**
 * Installs the candidate of an attempt. Bytes with another digest at the path are replaced by rename; admission has
 * refused an attempt whose path the link selects.
 *
 * @param context File system and fetcher
 * @param attempt The attempt
 * @param targetPath The managed path of its version
 * @param signal Ends the transfer
 * @throws {FleetError} `E_DISK_SPACE`, `E_DIGEST_MISMATCH`, `E_FSYNC` (fatal), or what the fetcher and the files throw;
 * the path is then as it was, and what came of a transfer that broke is kept for the next attempt
 */
export async function prepareCandidate(
  context: CandidateContext,
  attempt: AgentUpgradeAttempt,
  targetPath: string,
  signal: AbortSignal,
): Promise<PreparedCandidate> {
  const { fs } = context;
  const { artifact } = attempt;
  const { directory } = splitPath(targetPath);
  await makeDirectoryDurably(fs, directory, DIRECTORY_MODE);
  await removeStaleTemps(fs, directory);
  const present = await installedDigest(fs, targetPath, signal);
  if (present?.sha256 === artifact.sha256) {
    // An updater that was killed right after the rename left a name in memory only; the link must not outlive it.
    await syncDirectory(fs, directory);
    return { how: "reused", sizeBytes: present.sizeBytes };
  }
  const partial = partialPath(directory, artifact.sha256);
  await removePartials(fs, directory, partial);
  await requireSpace(fs, directory, artifact.maxBytes);
  const install = (timeoutMs: number) =>
    replaceFileWith(
      fs,
      targetPath,
      { mode: BINARY_MODE },
      (file, temp) => transfer(context, { ...artifact, timeoutMs }, { file, temp, partial }, signal),
    );
  const prepared = await started(context.clock, signal, install, () => fs.remove(partial));
  await removePartials(fs, directory);
  return prepared;
}

/**
 * Begins a fetch until it succeeds or its end is final. Parts that are not of one artifact are given up, and it is begun from
 * the start. A refusal is the release's fault only when the same one comes twice: a single answer may be that of a proxy, or
 * of a mirror that is just being written.
 */
async function started<T>(
  clock: Clock,
  signal: AbortSignal,
  start: (timeoutMs: number) => Promise<T>,
  dropParts: () => Promise<unknown>,
): Promise<T> {
  // All tries together have the time of one request.
  const endMs = clock.monotonicMs() + HTTPS_REQUEST_TIMEOUT_MS;
  let refusal: string | undefined;
  for (let starts = 1;; starts++) {
    try {
      return await start(Math.max(1, Math.round(endMs - clock.monotonicMs())));
    } catch (error) {
      if (!isFleetError(error) || starts >= FETCH_STARTS_MAX || clock.monotonicMs() >= endMs) throw error;
      if (error.code === "E_FETCH_RANGE") {
        await dropParts();
        continue;
      }
      if (!isRefusal(error) || error.message === refusal) throw error;
      refusal = error.message;
      // A signal that ends the pause ends the next start.
      await clock.sleep(backoffMs(0, { minMs: FETCH_RESUME_MIN_MS, maxMs: FETCH_RESUME_MIN_MS }), signal).catch(
        () => {},
      );
    }
  }
}

/** Whether a server's answer ended a fetch, and not the way to it or a rule that needs none. */
function isRefusal({ code, failureClass }: FleetError): boolean {
  return failureClass === "policy" && code !== "E_FETCH_URL";
}

/** A partial file is given up before an attempt is. */
async function requireSpace(fs: FileSystem, directory: string, maxBytes: number): Promise<void> {
  const needed = maxBytes + INSTALL_RESERVE_BYTES;
  if (await fs.freeBytes(directory) >= needed) return;
  await removePartials(fs, directory);
  const free = await fs.freeBytes(directory);
  if (free >= needed) return;
  throw new FleetError(
    `Cannot install below ${directory}: ${free} bytes are free, the artifact and a reserve need ${needed}`,
    { code: "E_DISK_SPACE", retry: "transient", failureClass: "environment" },
  );
}

/** Where the bytes go, and where they are kept when the way to the rest of them breaks. */
interface Destination {
  readonly file: WritableFile;
  readonly temp: string;
  readonly partial: string;
}

/** One pass: every chunk is counted, hashed and written; what a wrong digest left is removed by the caller. */
async function transfer(
  { fs, fetcher }: CandidateContext,
  request: FetchRequest,
  { file, temp, partial }: Destination,
  signal: AbortSignal,
): Promise<PreparedCandidate> {
  const digest = new Sha256Stream(Math.min(request.maxBytes, ARTIFACT_MAX_BYTES));
  const isWhole = () => digest.hex() === request.sha256;
  try {
    await take(digest, file, await fs.readChunks(partial) ?? []);
  } catch (error) {
    // It is a convenience: one that is too large or cannot be read must not stand in the way.
    if (!isFleetError(error) || error.retry === "fatal") throw error;
    throw unusableRemainder(error);
  }
  const offsetBytes = digest.sizeBytes;
  // A transfer may have broken after the last byte.
  if (!isWhole()) {
    try {
      await take(digest, file, fetcher.fetch({ ...request, offsetBytes, isWhole }, signal));
    } catch (error) {
      if (isWorthKeeping(error) && digest.sizeBytes > 0) await keepPartial(fs, temp, partial);
      throw error;
    }
  }
  if (isWhole()) return { how: offsetBytes > 0 ? "resumed" : "fetched", sizeBytes: digest.sizeBytes };
  if (offsetBytes > 0) throw unusableRemainder();
  throw new FleetError(`The artifact's SHA-256 is ${digest.hex()}, the attempt wants ${request.sha256}`, {
    code: "E_DIGEST_MISMATCH",
    failureClass: "policy",
    field: "artifact.sha256",
  });
}

function unusableRemainder(cause?: unknown): FleetError {
  return new FleetError("What an earlier attempt has left is not the beginning of the artifact", {
    code: "E_FETCH_RANGE",
    retry: "transient",
    failureClass: "environment",
    cause,
  });
}

async function take(
  digest: Sha256Stream,
  file: WritableFile,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<void> {
  for await (const chunk of chunks) {
    // The disk takes the chunk while it is hashed.
    const written = file.write(chunk);
    try {
      digest.update(chunk);
    } finally {
      await written;
    }
  }
}
