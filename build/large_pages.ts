/**
 * Makes compiled programs load on aarch64 kernels with pages larger than 4 KiB, such as a Raspberry Pi 5's.
 *
 * Deno 2.9 puts the program in a new segment at the first 4 KiB boundary after the base runtime. With larger pages, that
 * read-only segment is mapped over the end of the runtime's `.bss`, and the process dies with SIGSEGV
 * (https://github.com/denoland/deno/issues/36282).
 *
 * @module
 */

import { elfArchitectureOf } from "../fleetctl/artifacts/inspect_artifact.ts";

/** The largest page of an aarch64 kernel. A layout that suits it also suits 4 and 16 KiB. */
const PAGE_BYTES = 64 * 1024;

/** The file that tells install.sh that a release's programs passed {@link largePageProblem}. */
export const LARGE_PAGES_MARK = {
  path: "bin/aarch64/LARGE-PAGES",
  text: "These programs are laid out for pages of up to 64 KiB.\n",
} as const;

/* Sizes and field offsets from elf(5). */
const FILE_HEADER = { bytes: 64, phoff: 32, phnum: 56 } as const;
const PROGRAM_HEADER = { bytes: 56, offset: 8, vaddr: 16, memsz: 40 } as const;
const PT_LOAD = 1;

interface Segment {
  /** Position of its program header in the file. */
  readonly headerAt: number;
  readonly fileOffset: number;
  readonly start: number;
  readonly end: number;
}

/** Returns a copy of a base runtime whose last segment ends on a page boundary, or null if its headers are damaged. */
export function padForLargePages(runtime: Uint8Array): Uint8Array | null {
  const last = loadSegments(runtime).at(-1);
  if (last === undefined) return null;
  const padded = new Uint8Array(runtime);
  const sizeBytes = BigInt(roundUpToPage(last.end) - last.start);
  new DataView(padded.buffer).setBigUint64(last.headerAt + PROGRAM_HEADER.memsz, sizeBytes, true);
  return padded;
}

/** Says why a program would not load with large pages, or returns null if it would. */
export function largePageProblem(program: Uint8Array): string | null {
  const segments = loadSegments(program);
  if (segments.length === 0) return "its ELF headers are damaged";
  let firstFreePage = 0;
  for (const { fileOffset, start, end } of segments) {
    const segment = `its segment at 0x${start.toString(16)}`;
    if (start < firstFreePage) return `${segment} shares a 64 KiB page with the previous one`;
    if ((start - fileOffset) % PAGE_BYTES !== 0) return `${segment} is not aligned for 64 KiB pages`;
    firstFreePage = roundUpToPage(end);
  }
  return null;
}

function roundUpToPage(address: number): number {
  return Math.ceil(address / PAGE_BYTES) * PAGE_BYTES;
}

/** Sorted by address; empty if the headers cannot be read. */
function loadSegments(file: Uint8Array): Segment[] {
  if (file.length < FILE_HEADER.bytes || elfArchitectureOf(file) === null) return [];
  const view = new DataView(file.buffer, file.byteOffset, file.length);
  const uint64 = (at: number) => Number(view.getBigUint64(at, true));
  const tableAt = uint64(FILE_HEADER.phoff);
  const count = view.getUint16(FILE_HEADER.phnum, true);
  if (tableAt + count * PROGRAM_HEADER.bytes > file.length) return [];
  return Array.from({ length: count }, (_, index) => tableAt + index * PROGRAM_HEADER.bytes)
    .filter((headerAt) => view.getUint32(headerAt, true) === PT_LOAD)
    .map((headerAt) => {
      const start = uint64(headerAt + PROGRAM_HEADER.vaddr);
      const end = start + uint64(headerAt + PROGRAM_HEADER.memsz);
      return { headerAt, fileOffset: uint64(headerAt + PROGRAM_HEADER.offset), start, end };
    })
    .sort((a, b) => a.start - b.start);
}
