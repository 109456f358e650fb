/**
 * Two releases of a program that are just large enough for a delta download.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import { DELTA_BLOCK_BYTES, DELTA_MIN_BYTES } from "../../contracts/core/limits.ts";
import { encodeBlockIndex } from "../../lib/fetch/block_index.ts";
import { programBytes } from "./artifact_bytes.ts";

/** A copy with one byte changed in each of these blocks. */
export function changed(bytes: Uint8Array, ...blocks: number[]): Uint8Array<ArrayBuffer> {
  const copy = bytes.slice();
  for (const at of blocks.map((block) => block * DELTA_BLOCK_BYTES + 50)) copy[at] = ~(copy[at] ?? 0);
  return copy;
}

export const NEW = programBytes(DELTA_MIN_BYTES + 2 * DELTA_BLOCK_BYTES + 100, Deno.build.arch);
/** Lacks blocks 3 and 4, and the last two. */
export const OLD = changed(NEW, 3, 4).subarray(0, -200);
export const MISSING_BYTES = 3 * DELTA_BLOCK_BYTES + 100;
export const SHA256 = sha256Hex(NEW);
export const INDEX = await encodeBlockIndex([NEW], SHA256);
/** Claims that the old block 3 is still right. */
export const LYING_INDEX = await encodeBlockIndex([changed(NEW, 3)], SHA256);
