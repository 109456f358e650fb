/**
 * Recognizes compressed contents in a layer's files. Compression spreads a small change over all later bytes, so a delta
 * finds nothing there to reuse.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type ArchivedFile, type Extent, readExtent } from "./layer_archive.ts";

export type CompressedContent = "compressed-archive" | "go-debug-data";

/** The first bytes of zip, gzip, zstd, xz, bzip2 and 7z, in hexadecimal. */
const ARCHIVE_MAGIC_REGEXP = /^(?:504b0304|1f8b08|28b52ffd|fd377a585a00|425a683|377abcaf271c)/;
/** Brotli has no magic number, and an executable jar begins with a shell script. */
const ARCHIVE_NAME_REGEXP = /\.(?:br|jar|war)$/;
/** The first bytes of a 64-bit, little-endian ELF file, which is what both of our architectures run. */
const ELF_MAGIC = "7f454c460201";
const ELF_HEADER_BYTES = 64;
const SECTION_HEADER_BYTES = 64;
const SECTION_NAMES_MAX_BYTES = 64 * 1_024;
const SHF_COMPRESSED = 0x800;

interface Section {
  readonly name: string;
  readonly isCompressed: boolean;
}

/** Reads a range of a file, or as much of the range as the file has. */
type ReadRange = (range: Extent) => Promise<Buffer>;

export async function compressedContentOf(
  archive: Deno.FsFile,
  file: ArchivedFile,
): Promise<CompressedContent | undefined> {
  const read: ReadRange = ({ offset, sizeBytes }) => {
    const start = Math.min(offset, file.sizeBytes);
    return readExtent(archive, { offset: file.offset + start, sizeBytes: Math.min(sizeBytes, file.sizeBytes - start) });
  };
  const head = await read({ offset: 0, sizeBytes: ELF_HEADER_BYTES });
  const magic = head.toString("hex");
  if (ARCHIVE_MAGIC_REGEXP.test(magic) || ARCHIVE_NAME_REGEXP.test(file.name)) return "compressed-archive";
  if (!magic.startsWith(ELF_MAGIC) || head.length < ELF_HEADER_BYTES) return undefined;
  const sections = await elfSections(head, read);
  const isGo = sections.some(({ name }) => name === ".go.buildinfo");
  return isGo && sections.some(({ isCompressed }) => isCompressed) ? "go-debug-data" : undefined;
}

/** Lists the sections of an ELF file, with the field names of elf(5). A malformed file has none. */
async function elfSections(header: Buffer, read: ReadRange): Promise<Section[]> {
  const shoff = Number(header.readBigUInt64LE(40));
  const shnum = header.readUInt16LE(60);
  const shstrndx = header.readUInt16LE(62);
  const table = await read({ offset: shoff, sizeBytes: shnum * SECTION_HEADER_BYTES });
  if (table.length < shnum * SECTION_HEADER_BYTES || shstrndx >= shnum) return [];
  const namesOffset = Number(table.readBigUInt64LE(shstrndx * SECTION_HEADER_BYTES + 24));
  const names = await read({ offset: namesOffset, sizeBytes: SECTION_NAMES_MAX_BYTES });
  return Array.from({ length: shnum }, (_, index) => {
    const nameAt = table.readUInt32LE(index * SECTION_HEADER_BYTES);
    const flags = table.readUInt32LE(index * SECTION_HEADER_BYTES + 8);
    const name = names.toString("latin1", nameAt, names.indexOf(0, nameAt));
    // Before version 1.19, Go marked a compressed section only by its name.
    return { name, isCompressed: (flags & SHF_COMPRESSED) !== 0 || name.startsWith(".zdebug_") };
  });
}
