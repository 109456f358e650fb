/** The wire documents of both releases, each read by the other one: a fleet is of two releases for as long as it takes. */
import { assert, assertObjectMatch } from "@std/assert";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { WIRE_SAMPLES, type WireSample } from "../../testing/samples/wire_samples.ts";
import { testWithRelease } from "./earlier_release.ts";

async function samplesOf(source: string): Promise<ReadonlyMap<string, WireSample>> {
  const { WIRE_SAMPLES: samples }: { readonly WIRE_SAMPLES: readonly WireSample[] } = await import(
    pathToFileURL(join(source, "tests/golden/wire_samples.ts")).href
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
  async ({ source }) => {
    const today = new Map(WIRE_SAMPLES.map((sample) => [sample.name, sample]));
    for (const [name, earlier] of await samplesOf(source)) {
      const reader = today.get(name);
      assert(reader !== undefined, `${name} has no sample any more`);
      assertObjectMatch(await read(reader, source), await read(earlier, source), name);
    }
  },
);

testWithRelease("the earlier release reads every document that today's programs send", async ({ source }) => {
  const earlier = await samplesOf(source);
  for (const { name } of WIRE_SAMPLES) {
    const reader = earlier.get(name);
    // A document that is new has no reader there.
    if (reader !== undefined) assert(Object.keys(await read(reader, REPOSITORY_ROOT)).length > 0, name);
  }
});
