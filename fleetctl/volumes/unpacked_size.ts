/**
 * Measures how much of a disk a tar takes once it is unpacked. An archive's index cannot tell, because it keeps its old
 * numbers when somebody packs the archive again with other files.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { BLOCK_BYTES, parseHeader, TYPE } from "../images/layer_archive.ts";

/** The unit in which ext4, XFS and Btrfs allocate space by default, in bytes. */
const DISK_BLOCK_BYTES = 4_096;
/** How much of a pax header is searched for the size of its member, in bytes. */
const PAX_MAX_BYTES = 1_024 * 1_024;
/** The types of the headers that only describe other members. */
const DESCRIBING_TYPES: readonly string[] = [TYPE.pax, TYPE.longName, TYPE.longLink, "g"];
const HARD_LINK = "1";
/** In GNU's own format, the header of a sparse file, and each block that extends it, has a flag if another follows. */
const GNU_SPARSE = { type: "S", flagInHeader: 482, flagInExtension: 504 };

export interface UnpackedSize {
  readonly sizeBytes: number;
  /** The number of files and folders. */
  readonly files: number;
}

/** Adds up the members of a tar as its bytes go by. The holes of a file that is stored as sparse take no space. */
export class UnpackedSizeMeter {
  #sizeBytes = 0;
  #files = 0;
  /** The bytes that have arrived of the next header. */
  #pending = Buffer.alloc(0);
  /** How many bytes of a member's content come before the next header. */
  #contentBytes = 0;
  #isSparseExtended = false;
  /** The pax header of the next member. */
  #pax = "";
  #isInPax = false;

  get size(): UnpackedSize {
    return { sizeBytes: this.#sizeBytes, files: this.#files };
  }

  add(chunk: Buffer): void {
    let rest = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    while (true) {
      if (!this.#isSparseExtended) rest = this.#skipContent(rest);
      if (rest.length < BLOCK_BYTES) break;
      if (this.#isSparseExtended) this.#isSparseExtended = rest[GNU_SPARSE.flagInExtension] !== 0;
      else this.#readHeader(rest.subarray(0, BLOCK_BYTES));
      rest = rest.subarray(BLOCK_BYTES);
    }
    this.#pending = Buffer.from(rest);
  }

  #skipContent(bytes: Buffer): Buffer {
    const count = Math.min(this.#contentBytes, bytes.length);
    if (this.#isInPax && this.#pax.length < PAX_MAX_BYTES) this.#pax += bytes.toString("latin1", 0, count);
    this.#contentBytes -= count;
    return bytes.subarray(count);
  }

  #readHeader(header: Buffer): void {
    const { sizeBytes: octalSize, type } = parseHeader(header, 0);
    // From 8 GiB on, the size is in the pax header, or else a binary number whose first byte is 0x80.
    const ownSize = header[124] === 0x80 ? header.readUIntBE(130, 6) : octalSize;
    // The blocks of zeros that end a tar have no size.
    if (!(ownSize >= 0)) return;
    this.#isInPax = type === TYPE.pax;
    if (DESCRIBING_TYPES.includes(type)) {
      this.#contentBytes = roundUp(ownSize, BLOCK_BYTES);
      return;
    }
    const sizeBytes = Number(/^\d+ size=(\d+)$/m.exec(this.#pax)?.[1] ?? ownSize);
    this.#pax = "";
    this.#contentBytes = roundUp(sizeBytes, BLOCK_BYTES);
    this.#isSparseExtended = type === GNU_SPARSE.type && header[GNU_SPARSE.flagInHeader] !== 0;
    this.#sizeBytes += type === TYPE.folder ? DISK_BLOCK_BYTES : roundUp(sizeBytes, DISK_BLOCK_BYTES);
    if (type !== HARD_LINK) this.#files++;
  }
}

function roundUp(bytes: number, unitBytes: number): number {
  return Math.ceil(bytes / unitBytes) * unitBytes;
}
