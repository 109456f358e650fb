import { assertEquals, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { pure } from "../../../../testing/pure.ts";
import { archiveData, framed, sampleMessage, slices, unframed } from "../../../../testing/samples/stream_archives.ts";
import type { Message } from "./entries.ts";
import { ArchiveExtender } from "./extender.ts";
import { DamagedArchiveError } from "./records.ts";
import { FIRST_FRAME } from "./s2.ts";

const SAVED = [sampleMessage(1), sampleMessage(4, 0), sampleMessage(200, 300)];
const ADDED = [sampleMessage(201, 10, "k1"), sampleMessage(205)];

function extended(archive: Uint8Array, added: readonly Message[]) {
  const extender = new ArchiveExtender();
  const passed = slices(archive, 7).flatMap((chunk) => extender.push(chunk));
  return { bytes: Buffer.concat([...passed, ...extender.finish(added)]), subjects: [...extender.subjects] };
}

pure("messages are added before the end of an archive, wherever its frames end", () => {
  const data = archiveData(SAVED);
  for (let frameBytes = 5; frameBytes <= data.length; frameBytes++) {
    const { bytes, subjects } = extended(framed(data, frameBytes), ADDED);
    assertEquals(bytes.subarray(0, FIRST_FRAME.length), FIRST_FRAME);
    assertEquals(unframed(bytes), archiveData([...SAVED, ...ADDED]), `frames of ${frameBytes} bytes`);
    assertEquals(subjects, SAVED.map(({ subject }) => subject));
  }
});

pure("an archive to which nothing is added stays the same", () => {
  const archive = framed(archiveData(SAVED), 100);
  assertEquals(extended(archive, []).bytes, archive);
});

pure("more data than one frame may hold can be added", () => {
  const added = Array.from({ length: 5 }, (_, index) => sampleMessage(201 + index, 2 ** 20));
  const { bytes } = extended(framed(archiveData(SAVED), 100), added);
  assertEquals(unframed(bytes).compare(archiveData([...SAVED, ...added])), 0);
});

pure("an archive that is cut off anywhere is refused", () => {
  const archive = framed(archiveData(SAVED), 50);
  for (let length = 0; length < archive.length; length++) {
    assertThrows(() => extended(archive.subarray(0, length), []), DamagedArchiveError);
  }
});
