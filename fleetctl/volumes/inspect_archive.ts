/**
 * Checks an archive of volumes as its bytes go by, in constant memory. The device checks the archive's members.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import {
  ARCHIVE_END_NAME,
  ARCHIVE_INDEX_MAX_BYTES,
  ARCHIVE_INDEX_NAME,
  type ArchiveIndex,
  archiveIndex,
} from "../../contracts/support/volume_archive.ts";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { BLOCK_BYTES, parseHeader, TYPE } from "../images/layer_archive.ts";
import { type UnpackedSize, UnpackedSizeMeter } from "./unpacked_size.ts";

/** How much of a tar's start and end is kept, besides the index, in bytes. GNU tar pads a tar by up to 10 KiB. */
const MARGIN_BYTES = 64 * 1_024;
const HEAD_BYTES = ARCHIVE_INDEX_MAX_BYTES + MARGIN_BYTES;

const FOREIGN = "it was not made by 'fleetctl volume export'";
const CUT = "it is cut short";

export interface InspectedArchive {
  readonly index: ArchiveIndex;
  readonly sha256: string;
  readonly sizeBytes: number;
  readonly unpacked: UnpackedSize;
}

interface Inspection {
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
  /** Gets the number of bytes that have been decompressed so far. */
  readonly onProgress: (tarBytes: number) => void;
}

/**
 * Reads an archive to its end, and returns its index, digest and sizes.
 *
 * @throws {FleetError} `E_ARCHIVE` if it is cut, damaged or no archive of volumes; also whatever `chunks` throws
 */
export async function inspectArchive(
  chunks: AsyncIterable<Uint8Array>,
  { onProgress, what }: Inspection,
): Promise<InspectedArchive> {
  const refusal = (problem: string) => new FleetError(`Cannot ${what}: ${problem}`, { code: "E_ARCHIVE" });
  // The imports are dynamic so that other commands start without these modules.
  const { pipeline } = await import("node:stream/promises");
  const { createGunzip } = await import("node:zlib");
  const digest = new Sha256Stream(Infinity);
  const ends = new TarEnds();
  const meter = new UnpackedSizeMeter();
  let index: ArchiveIndex | undefined;

  async function* hashed() {
    for await (const chunk of chunks) {
      digest.update(chunk);
      // The chunk is copied, because its source may reuse the buffer while the chunk waits for decompression.
      yield Buffer.from(chunk);
    }
  }
  async function readTar(tar: AsyncIterable<Buffer>) {
    for await (const chunk of tar) {
      ends.add(chunk);
      meter.add(chunk);
      onProgress(ends.sizeBytes);
      // Read the index early, so that a large foreign file is refused at once.
      if (ends.sizeBytes >= HEAD_BYTES) index ??= readIndex(ends.head(), refusal);
    }
  }
  try {
    await pipeline(hashed, createGunzip(), readTar);
  } catch (error) {
    const problem = gzipProblem(error, ends.sizeBytes);
    throw problem === undefined ? error : refusal(problem);
  }
  index ??= readIndex(ends.head(), refusal);
  if (!hasEndMarker(ends.tail())) throw refusal(`${CUT} (its last member is not ${ARCHIVE_END_NAME})`);
  return { index, sha256: digest.hex(), sizeBytes: digest.sizeBytes, unpacked: meter.size };
}

/** Keeps the first and the last bytes of a tar. */
class TarEnds {
  readonly #head: Buffer[] = [];
  readonly #tail: Buffer[] = [];
  #tailBytes = 0;
  sizeBytes = 0;

  add(chunk: Buffer): void {
    if (this.sizeBytes < HEAD_BYTES) this.#head.push(chunk);
    this.sizeBytes += chunk.length;
    this.#tail.push(chunk);
    this.#tailBytes += chunk.length;
    while (this.#tailBytes - (this.#tail[0]?.length ?? 0) >= MARGIN_BYTES) {
      this.#tailBytes -= this.#tail.shift()?.length ?? 0;
    }
  }

  head(): Buffer {
    return Buffer.concat(this.#head);
  }

  tail(): Buffer {
    return Buffer.concat(this.#tail);
  }
}

/** Says what an error of zlib means for the archive. Undefined for any other error. */
function gzipProblem(error: unknown, tarBytes: number): string | undefined {
  const { code } = error as { code?: unknown };
  if (code === "Z_BUF_ERROR") return CUT;
  // If zeros follow the compressed data, zlib ends its output, and the pipeline aborts the rest of the input.
  if (code === "ABORT_ERR") return "it is damaged (other bytes follow its end)";
  if (code !== "Z_DATA_ERROR") return undefined;
  return tarBytes === 0 ? `it is damaged, or ${FOREIGN}` : `it is damaged (${errorText(error)})`;
}

function readIndex(head: Buffer, refusal: (problem: string) => FleetError): ArchiveIndex {
  let member = memberAt(head, 0);
  if (member.type === TYPE.pax) {
    member = memberAt(head, member.offset + Math.ceil(member.sizeBytes / BLOCK_BYTES) * BLOCK_BYTES);
  }
  if (member.name !== `/${ARCHIVE_INDEX_NAME}`) {
    throw refusal(`${FOREIGN} (its first member is not ${ARCHIVE_INDEX_NAME})`);
  }
  const body = head.subarray(member.offset, member.offset + member.sizeBytes);
  if (body.length < member.sizeBytes) throw refusal(CUT);
  try {
    return decodeBytes(archiveIndex, body, ARCHIVE_INDEX_MAX_BYTES);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    if (error.field === "schema") throw refusal("a newer agent has made it; upgrade fleetctl");
    throw refusal(`its ${ARCHIVE_INDEX_NAME} is invalid: ${error.message}`);
  }
}

/** Whether one of the last blocks of a tar is the header of the member that ends an archive. */
function hasEndMarker(tail: Buffer): boolean {
  for (let offset = tail.length - BLOCK_BYTES; offset >= 0; offset -= BLOCK_BYTES) {
    if (memberAt(tail, offset).name === `/${ARCHIVE_END_NAME}`) return true;
  }
  return false;
}

/** Reads a member's header. The name of a member in the tar's root begins with a slash. */
function memberAt(tar: Buffer, offset: number) {
  return parseHeader(tar.subarray(offset, offset + BLOCK_BYTES), offset);
}
