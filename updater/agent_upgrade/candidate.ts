/**
 * Downloads the new agent binary (the candidate) to the binaries directory, or verifies the copy that is already there.
 *
 * It first tries a delta download (`delta.ts`), and otherwise downloads the whole file.
 *
 * A broken download leaves at most one partial file, which the next attempt for the same SHA-256 resumes. That file is
 * next to the binaries, so keeping it takes one rename. It is never synced or trusted: only the finished file's digest
 * shows whether the download is good.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import {
  ARTIFACT_MAX_BYTES,
  DELTA_MIN_BYTES,
  HTTPS_REQUEST_TIMEOUT_MS,
  INSTALL_RESERVE_BYTES,
} from "../../contracts/core/limits.ts";
import { pause } from "../../lib/async.ts";
import { backoffMs, type Clock } from "../../lib/deadline.ts";
import type { FileSystem, WritableFile } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably, syncDirectory } from "../../lib/durable/fsync.ts";
import { joinPath, splitPath } from "../../lib/durable/path.ts";
import { removeStaleTemps, replaceFileWith } from "../../lib/durable/replace_file.ts";
import type { Fetcher, FetchRequest, IndexedArtifact } from "../../lib/fetch/fetcher.ts";
import { BusyError } from "../../lib/http/fetch_error.ts";
import { FETCH_RESUME_MIN_MS } from "../../lib/http/fetch_run.ts";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { readableDigest } from "./binaries.ts";
import { assemble, deltaError, findSeeds, locateBlocks, planSegments } from "./delta.ts";

/**
 * Maximum number of times that one agent upgrade starts its download. One start can fail because a partial download
 * cannot be resumed. Two more are needed to see whether a wrong response repeats.
 */
export const FETCH_STARTS_MAX = 3;

const BINARY_MODE = 0o755;
const DIRECTORY_MODE = 0o755;
const PARTIAL_NAME_REGEXP = /^\.partial-[0-9a-f]{64}$/;

interface CandidateContext {
  readonly fs: FileSystem;
  readonly fetcher: Fetcher;
  readonly clock: Clock;
}

interface PrepareOptions extends Pick<FetchRequest, "onReceived"> {
  /** The path of the running agent's binary. A delta download searches it first for blocks to reuse. */
  readonly runningPath?: string | undefined;
  /** Receives the reason why a delta download was given up. */
  readonly onFallback?: (why: string) => void;
}

export interface PreparedCandidate {
  readonly how: "fetched" | "resumed" | "assembled" | "reused";
  readonly sizeBytes: number;
}

/**
 * Installs the new agent binary at `targetPath`, and syncs it to disk. A damaged or different file at that path is
 * replaced by a rename. The updater checked that the file is not in use before it accepted the upgrade.
 *
 * @throws {FleetError} `E_DISK_SPACE`, `E_DIGEST_MISMATCH`, `E_FSYNC` (fatal), or a fetch or file system error
 */
export async function prepareCandidate(
  context: CandidateContext,
  attempt: AgentUpgradeAttempt,
  targetPath: string,
  signal: AbortSignal,
  options: PrepareOptions = {},
): Promise<PreparedCandidate> {
  const { fs, clock } = context;
  const { artifact } = attempt;
  const { directory } = splitPath(targetPath);
  await makeDirectoryDurably(fs, directory, DIRECTORY_MODE);
  await removeStaleTemps(fs, directory);
  const present = await readableDigest(fs, targetPath, signal);
  if (present?.sha256 === artifact.sha256) {
    // If the last updater was killed between rename and sync, the binary is not durable yet.
    await syncDirectory(fs, directory);
    return { how: "reused", sizeBytes: present.sizeBytes };
  }
  const partial = partialPath(directory, artifact.sha256);
  await removePartials(fs, directory, partial);
  await requireSpace(fs, directory, artifact.maxBytes);
  const request = { ...artifact, onReceived: options.onReceived };
  const install = () =>
    replaceFileWith(
      fs,
      targetPath,
      { mode: BINARY_MODE },
      (file, temp) => transfer(context, request, { file, temp, partial }, signal),
    );
  const prepared = await tryDelta(context, request, { ...options, targetPath, partial }, signal) ??
    await withRetries(clock, signal, install, () => fs.remove(partial));
  await removePartials(fs, directory);
  return prepared;
}

/**
 * Installs the new agent by downloading only the blocks that the device lacks. Returns null if the caller must download
 * the whole file instead. Any partial download is then left intact, so that a wrong block index does not discard what a
 * slow link has already fetched.
 */
async function tryDelta(
  { fs, fetcher, clock }: CandidateContext,
  request: FetchRequest,
  options: PrepareOptions & { readonly targetPath: string; readonly partial: string },
  signal: AbortSignal,
): Promise<PreparedCandidate | null> {
  if (fetcher.openIndexed === undefined || request.maxBytes < DELTA_MIN_BYTES) return null;
  const { targetPath, partial, runningPath, onFallback } = options;
  const endMs = clock.monotonicMs() + HTTPS_REQUEST_TIMEOUT_MS;
  let artifact: IndexedArtifact | undefined;
  // Once a range request has succeeded, the server is known to support ranges. A later network failure is then an
  // outage, and a full download would fail too.
  const isOutage = (error: unknown) =>
    artifact !== undefined && isWorthKeeping(error) &&
    (artifact.servesRanges() || artifact.hasEnded() || error instanceof BusyError);
  try {
    const seeds = await findSeeds(fs, splitPath(targetPath).directory, runningPath);
    if (seeds.length === 0) return null;
    artifact = await fetcher.openIndexed(request, signal);
    const { index, read, servesRanges } = artifact;
    const segments = planSegments(await locateBlocks(fs, index, { partial, seeds }, signal), index.sizeBytes);
    const keptBytes = (await fs.stat(partial))?.sizeBytes ?? 0;
    return await replaceFileWith(fs, targetPath, { mode: BINARY_MODE }, async (file, temp) => {
      const digest = new Sha256Stream(index.sizeBytes);
      try {
        await append(digest, file, assemble(fs, segments, read));
      } catch (error) {
        if (isOutage(error) && servesRanges() && digest.sizeBytes > keptBytes) await keepPartial(fs, temp, partial);
        throw error;
      }
      if (digest.hex() !== request.sha256) throw deltaError("the blocks do not add up to the artifact");
      return { how: "assembled", sizeBytes: digest.sizeBytes };
    });
  } catch (error) {
    if (!isFleetError(error) || error.retry === "fatal" || isOutage(error)) throw error;
    // If the network failure has used up the request timeout, fail. A full download would need the same unreachable
    // host.
    if (isWorthKeeping(error) && clock.monotonicMs() >= endMs) throw error;
    onFallback?.(error.message);
    return null;
  } finally {
    artifact?.close();
  }
}

/**
 * Retries a download, from the first byte if it cannot be resumed. It gives up when the same wrong response repeats, or
 * after {@link FETCH_STARTS_MAX} starts. A single wrong response might come from a proxy or a syncing mirror, and not
 * from a faulty agent release.
 */
async function withRetries<T>(
  clock: Clock,
  signal: AbortSignal,
  start: () => Promise<T>,
  dropPartial: () => Promise<unknown>,
): Promise<T> {
  let refusal: string | undefined;
  for (let starts = 1;; starts++) {
    try {
      return await start();
    } catch (error) {
      if (!isFleetError(error) || starts >= FETCH_STARTS_MAX) throw error;
      if (error.code === "E_FETCH_RANGE") {
        await dropPartial();
        continue;
      }
      if (!isRefusal(error) || error.message === refusal) throw error;
      refusal = error.message;
      await pause(clock, backoffMs(0, { minMs: FETCH_RESUME_MIN_MS, maxMs: FETCH_RESUME_MIN_MS }), signal);
    }
  }
}

/** Whether the server's response ended the download, as opposed to the network or a local rule. */
function isRefusal({ code, failureClass }: FleetError): boolean {
  return failureClass === "policy" && code !== "E_FETCH_URL";
}

/**
 * Throws `E_DISK_SPACE` unless the directory has room for the download plus a reserve. If space is short, it first
 * deletes any partial download.
 */
async function requireSpace(fs: FileSystem, directory: string, maxBytes: number): Promise<void> {
  const needed = maxBytes + INSTALL_RESERVE_BYTES;
  if (await fs.freeBytes(directory) >= needed) return;
  await removePartials(fs, directory);
  const free = await fs.freeBytes(directory);
  if (free >= needed) return;
  throw new FleetError(
    `Cannot install in ${directory}: ${free} bytes are free, but the artifact and a reserve need ${needed}`,
    { code: "E_DISK_SPACE", retry: "transient", failureClass: "environment" },
  );
}

interface Destination {
  readonly file: WritableFile;
  readonly temp: string;
  readonly partial: string;
}

/**
 * Downloads the binary into the temporary file, resuming from the partial download if there is one. Each chunk is
 * counted, hashed and written in one pass. On failure, the caller removes the temporary file.
 */
async function transfer(
  { fs, fetcher }: CandidateContext,
  request: FetchRequest,
  { file, temp, partial }: Destination,
  signal: AbortSignal,
): Promise<PreparedCandidate> {
  const digest = new Sha256Stream(Math.min(request.maxBytes, ARTIFACT_MAX_BYTES));
  const isWhole = () => digest.hex() === request.sha256;
  try {
    await append(digest, file, await fs.readChunks(partial) ?? []);
  } catch (error) {
    // An oversized or unreadable partial file must not block the upgrade.
    if (!isFleetError(error) || error.retry === "fatal") throw error;
    throw unusablePartial(error);
  }
  const offsetBytes = digest.sizeBytes;
  // Skip the download if the partial file is already complete, as when the connection broke after the last byte.
  if (!isWhole()) {
    try {
      await append(digest, file, fetcher.fetch({ ...request, offsetBytes, isWhole }, signal));
    } catch (error) {
      if (isWorthKeeping(error) && digest.sizeBytes > 0) await keepPartial(fs, temp, partial);
      throw error;
    }
  }
  if (isWhole()) return { how: offsetBytes > 0 ? "resumed" : "fetched", sizeBytes: digest.sizeBytes };
  if (offsetBytes > 0) throw unusablePartial();
  throw new FleetError(`The artifact's SHA-256 is ${digest.hex()}, expected ${request.sha256}`, {
    code: "E_DIGEST_MISMATCH",
    failureClass: "policy",
    field: "artifact.sha256",
  });
}

async function append(
  digest: Sha256Stream,
  file: WritableFile,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<void> {
  for await (const chunk of chunks) {
    // Hash the chunk while it is being written.
    const written = file.write(chunk);
    try {
      digest.update(chunk);
    } finally {
      await written;
    }
  }
}

export function partialPath(directory: string, sha256: string): string {
  return joinPath(directory, `.partial-${sha256}`);
}

function unusablePartial(cause?: unknown): FleetError {
  return new FleetError("The partial download from an earlier attempt does not match the artifact", {
    code: "E_FETCH_RANGE",
    retry: "transient",
    failureClass: "environment",
    cause,
  });
}

/** Whether only the connection failed, so that the bytes received so far may be good. */
function isWorthKeeping(error: unknown): boolean {
  return isFleetError(error) && error.failureClass === "environment" && error.code.startsWith("E_FETCH_") &&
    error.code !== "E_FETCH_RANGE";
}

/**
 * Saves an unfinished download, so that the next upgrade attempt can resume it. If saving fails, that attempt starts
 * from the beginning.
 */
async function keepPartial(fs: FileSystem, temp: string, path: string): Promise<void> {
  try {
    await fs.rename(temp, path);
  } catch (error) {
    if (!isFleetError(error)) throw error;
  }
}

async function removePartials(fs: FileSystem, directory: string, except?: string): Promise<void> {
  for (const name of await fs.list(directory)) {
    const path = joinPath(directory, name);
    if (PARTIAL_NAME_REGEXP.test(name) && path !== except) await fs.remove(path);
  }
}
