/**
 * Streaming SHA-256 with a size limit.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { FleetError } from "../../contracts/core/errors.ts";
import type { FileSystem } from "./file_system.ts";

/**
 * Hashes a stream of chunks, up to a total size.
 *
 * @example
 * ```ts
 * import { Sha256Stream } from "@nationtech/harmony-fleet/digest";
 * import { assertEquals } from "@std/assert";
 *
 * const digest = new Sha256Stream(3);
 * for await (const chunk of new Blob(["a", "bc"]).stream()) digest.update(chunk);
 * assertEquals(digest.hex(), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
 * ```
 */
export class Sha256Stream {
  // The runtime's fastest implementation: it matches OpenSSL on processors with SHA instructions.
  readonly #hash = createHash("sha256");
  readonly #maxBytes: number;
  #sizeBytes = 0;

  /**
   * Starts a digest.
   *
   * @param maxBytes Limit on the total size
   */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Bytes so far. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /**
   * Adds a chunk. 1 MiB blocks the event loop for about a millisecond, so split larger ones.
   *
   * @param chunk The chunk; not retained
   * @throws {FleetError} `E_BYTE_LIMIT` (`policy`) when it would exceed the limit; it is then not hashed
   */
  update(chunk: Uint8Array): void {
    const sizeBytes = this.#sizeBytes + chunk.byteLength;
    if (sizeBytes > this.#maxBytes) {
      throw new FleetError(`Cannot accept more than ${this.#maxBytes} bytes: received at least ${sizeBytes}`, {
        code: "E_BYTE_LIMIT",
        failureClass: "policy",
      });
    }
    this.#sizeBytes = sizeBytes;
    this.#hash.update(chunk);
  }

  /** The digest so far, in lower-case hexadecimal; more chunks may follow. */
  hex(): string {
    return this.#hash.copy().digest("hex");
  }
}

/** Bounds of {@link digestFile}. */
export interface DigestBounds {
  /** Maximum size of the file. */
  readonly maxBytes: number;
  /** Aborts the read; the call then rejects with its reason. */
  readonly signal?: AbortSignal;
}

/** A file's digest and size. */
export interface FileDigest {
  /** Lower-case hexadecimal. */
  readonly sha256: string;
  /** Bytes that were read. */
  readonly sizeBytes: number;
}

/**
 * Hashes a file in chunks of 1 MiB, yielding to other work in between.
 *
 * @param fs The file system
 * @param path The file; links are followed
 * @param bounds Size limit and abort signal
 * @returns null when there is no file
 * @throws {FleetError} `E_BYTE_LIMIT`, or `E_FS_*`
 */
export async function digestFile(fs: FileSystem, path: string, bounds: DigestBounds): Promise<FileDigest | null> {
  bounds.signal?.throwIfAborted();
  const chunks = await fs.readChunks(path);
  if (chunks === null) return null;
  const digest = new Sha256Stream(bounds.maxBytes);
  for await (const chunk of chunks) {
    bounds.signal?.throwIfAborted();
    digest.update(chunk);
  }
  return { sha256: digest.hex(), sizeBytes: digest.sizeBytes };
}
