/** The wire documents of both releases, each read by the other one: a fleet is of two releases for as long as it takes. */
import { assert, assertObjectMatch } from "@std/assert";
import { join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { WIRE_SAMPLES, type WireSample } from "../../testing/samples/wire_samples.ts";
import type { EarlierRelease } from "../../testing/builds/earlier_release.ts";
import { ALL_RELEASES, testWithRelease } from "./kept_releases.ts";
import { importTestSupport } from "./earlier_test_support.ts";

async function samplesOf(release: EarlierRelease): Promise<ReadonlyMap<string, WireSample>> {
  const { WIRE_SAMPLES: samples }: { readonly WIRE_SAMPLES: readonly WireSample[] } = await importTestSupport(
    release,
    "wire_samples.ts",
  );
  return new Map(samples.map((sample) => [sample.name, sample]));
}

/** What a reader makes of a document as its writer has it in its golden files. */
async function read(reader: WireSample, writersSource: string): Promise<Record<string, unknown>> {
  const path = join(writersSource, "tests/golden/wire", `${reader.name}.json`);
  return decodeBytes(reader.decoder, await Deno.readFile(path), reader.maxBytes) as Record<string, unknown>;
}

testWithRelease(
  "today's programs read every document that the earlier release sends, and miss nothing in it",
  async (release) => {
    const today = new Map(WIRE_SAMPLES.map((sample) => [sample.name, sample]));
    for (const [name, earlier] of await samplesOf(release)) {
      const reader = today.get(name);
      assert(reader !== undefined, `${name} has no sample any more`);
      assertObjectMatch(await read(reader, release.source), await read(earlier, release.source), name);
    }
  },
  { only: ALL_RELEASES },
);

testWithRelease("it reads every document that today's programs send", async (release) => {
  const earlier = await samplesOf(release);
  for (const { name } of WIRE_SAMPLES) {
    const reader = earlier.get(name);
    // A document that is new has no reader there.
    if (reader !== undefined) assert(Object.keys(await read(reader, REPOSITORY_ROOT)).length > 0, name);
  }
});
