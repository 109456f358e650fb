/**
 * The block index of a binary, which tells a device which parts it already has (`docs/reference/wire/documents.md#agent-upgrades`).
 *
 * CRC-32 is enough because the index is only a hint: the SHA-256 of the whole decides.
 *
 * Indexing an agent takes 21 ms of CPU with CRC-32 and 90 ms with SHA-256, on a processor with SHA instructions.
 *
 * In a registry, the index is a separate manifest that refers to the agent's, because older updaters reject an artifact
 * with a second layer.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { FleetError } from "../../contracts/core/errors.ts";
import { ARTIFACT_MAX_BYTES, DELTA_BLOCK_BYTES } from "../../contracts/core/limits.ts";

/** Appended to a binary's path or URL path to name its block index. */
export const BLOCK_INDEX_SUFFIX = ".blocks";
/** In a registry, both the artifact type of the index's manifest and the media type of its layer. */
export const BLOCK_INDEX_TYPE = "application/vnd.nationtech.harmony.fleet-agent.blocks.v1";

/**
 * The first bytes of a block index. They start like an executable, so that the index is not mistaken for a captive
 * portal's page when a host labels every file as HTML.
 */
const MAGIC = "\x7fBLOCKS1";
const SHA256_AT = 8;
const SIZE_AT = 40;
const CHECKSUMS_AT = 44;
const CHECKSUM_BYTES = 4;

export const BLOCK_INDEX_MAX_BYTES = indexBytes(ARTIFACT_MAX_BYTES);

export interface BlockIndex {
  readonly sizeBytes: number;
  readonly checksums: readonly number[];
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

function indexBytes(sizeBytes: number): number {
  return CHECKSUMS_AT + CHECKSUM_BYTES * Math.ceil(sizeBytes / DELTA_BLOCK_BYTES);
}

/** Indexes the first `maxBytes` of a file, which may come in chunks of any size. */
export async function indexBlocks(chunks: Chunks, maxBytes = ARTIFACT_MAX_BYTES): Promise<BlockIndex> {
  // The module is loaded only here, because it would add 0.5 MiB to an idle updater.
  const { crc32 } = await import("node:zlib");
  const checksums: number[] = [];
  let sizeBytes = 0;
  for await (const chunk of chunks) {
    for (let rest = chunk.subarray(0, maxBytes - sizeBytes); rest.length > 0;) {
      const block = Math.floor(sizeBytes / DELTA_BLOCK_BYTES);
      const piece = rest.subarray(0, (block + 1) * DELTA_BLOCK_BYTES - sizeBytes);
      checksums[block] = crc32(piece, checksums[block] ?? 0);
      sizeBytes += piece.length;
      rest = rest.subarray(piece.length);
    }
    if (sizeBytes === maxBytes) break;
  }
  return { sizeBytes, checksums };
}

/** The index file of a binary with this content and digest. */
export async function encodeBlockIndex(chunks: Chunks, sha256: string): Promise<Uint8Array<ArrayBuffer>> {
  const { sizeBytes, checksums } = await indexBlocks(chunks);
  const bytes = Buffer.alloc(indexBytes(sizeBytes));
  bytes.write(MAGIC, "latin1");
  bytes.write(sha256, SHA256_AT, "hex");
  bytes.writeUInt32BE(sizeBytes, SIZE_AT);
  checksums.forEach((checksum, block) => bytes.writeUInt32BE(checksum, CHECKSUMS_AT + block * CHECKSUM_BYTES));
  return new Uint8Array(bytes);
}

/**
 * Decodes an index file.
 *
 * @throws {FleetError} `E_DECODE` unless the file is well formed and claims to describe this artifact
 */
export function decodeBlockIndex(
  file: Uint8Array,
  artifact: { readonly sha256: string; readonly maxBytes: number },
): BlockIndex {
  const bytes = Buffer.from(file);
  const wrong = (problem: string) => new FleetError(`Cannot use the block index: ${problem}`, { code: "E_DECODE" });
  if (bytes.length < CHECKSUMS_AT || bytes.toString("latin1", 0, SHA256_AT) !== MAGIC) {
    throw wrong("its format is unknown");
  }
  const sha256 = bytes.toString("hex", SHA256_AT, SIZE_AT);
  if (sha256 !== artifact.sha256) throw wrong(`it describes another binary, ${sha256}`);
  const sizeBytes = bytes.readUInt32BE(SIZE_AT);
  const maxBytes = Math.min(artifact.maxBytes, ARTIFACT_MAX_BYTES);
  if (sizeBytes > maxBytes) throw wrong(`it describes ${sizeBytes} bytes, the limit is ${maxBytes}`);
  const expected = indexBytes(sizeBytes);
  if (bytes.length !== expected) throw wrong(`it has ${bytes.length} bytes, expected ${expected}`);
  const checksums: number[] = [];
  for (let at = CHECKSUMS_AT; at < bytes.length; at += CHECKSUM_BYTES) checksums.push(bytes.readUInt32BE(at));
  return { sizeBytes, checksums };
}
