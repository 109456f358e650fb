/**
 * The format of a layer delta, which rebuilds a layer's archive from the unpacked files of an older layer.
 *
 * A delta is a Brotli stream of operations. Each operation is one byte, a number as a Protocol Buffers varint, and for
 * some operations that many bytes. The operations are those of https://github.com/containers/tar-diff, as its
 * `file-format.md` describes them. That format uses zstd, which older Deno runtimes lack.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";

export const LAYER_DELTA_TYPE = "application/vnd.nationtech.harmony.layer-delta.v1+brotli";

export const OPERATION = {
  /** Writes the bytes that follow. */
  data: 0,
  /** Opens the old file whose path follows, at its start. */
  open: 1,
  /** Writes the next bytes of the old file. */
  copy: 2,
  /** Like `copy`, but adds the bytes that follow to those of the old file, modulo 256. */
  add: 3,
  /** Moves to a position in the old file. */
  seek: 4,
} as const;

/** Maximum size of an old file's path, in bytes. Linux allows 4,096, which must also hold the layer's folder. */
export const DELTA_PATH_MAX_BYTES = 2_048;

/** Whether a delta may name this path: a relative one without `.` and `..`. */
export function isDeltaPath(path: string): boolean {
  return path.split("/").every((name) => name !== "" && name !== "." && name !== "..");
}

export function deltaError(problem: string, cause?: unknown): FleetError {
  return new FleetError(`Cannot apply a delta: ${problem}`, { code: "E_LAYER_DELTA", failureClass: "policy", cause });
}
