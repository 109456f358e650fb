import { assert, assertEquals, assertLess, assertRejects } from "@std/assert";
import { Buffer } from "node:buffer";
import { brotliCompressSync, constants } from "node:zlib";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { bytes } from "../../../testing/bytes.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { writeFiles } from "../../../testing/samples/layer_samples.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { rebuildLayer } from "./apply.ts";

const open = (path: string) => [1, path.length, ...bytes(path)];
/** All five operations, by their numbers. Published deltas depend on these bytes. */
const VALID = [0, 2, ...bytes("> "), ...open("etc/motd"), 4, 0x82, 1, 2, 5, 3, 3, 0, 1, 255];
const RESULT = "> hello ba";

function compressed(operations: ArrayLike<number>): Uint8Array {
  return brotliCompressSync(Uint8Array.from(operations), { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });
}

async function oldLayer() {
  const temp = await tempFolder();
  await writeFiles(temp.dir, { "old/etc/motd": bytes(`${".".repeat(130)}hello ab`), "secret": bytes(RESULT) });
  await runProgram("sh", ["-ec", "ln -s ../secret link; ln -s .. up; mkfifo pipe"], { cwd: `${temp.dir}/old` });
  const rebuild = {
    deltaPath: `${temp.dir}/delta`,
    oldFolder: `${temp.dir}/old`,
    archiveBytes: RESULT.length,
    to: `sha256:${sha256Hex(RESULT)}`,
  };
  async function apply(delta: Uint8Array): Promise<string> {
    await Deno.writeFile(rebuild.deltaPath, delta);
    return Buffer.concat(await Array.fromAsync(rebuildLayer(rebuild, new AbortController().signal))).toString();
  }
  return Object.assign(temp, { apply });
}

Deno.test("a delta's five operations rebuild a layer", async () => {
  await using old = await oldLayer();
  assertEquals(await old.apply(compressed(VALID)), RESULT);
});

Deno.test("a delta can read nothing but the regular files of its old layer", async () => {
  await using old = await oldLayer();
  for (const path of ["../secret", "etc/../../secret", "/etc/motd", "link", "up/secret", "pipe", "etc", ""]) {
    await assertRejects(() => old.apply(compressed([...open(path), 2, 10])), FleetError, "not a regular file");
  }
});

Deno.test("a malformed delta is refused with its fault", async () => {
  await using old = await oldLayer();
  const faults: readonly (readonly [ArrayLike<number>, string])[] = [
    [VALID.slice(0, -1), "ends early"],
    [[...VALID, 0], "goes on after the layer's 10 bytes"],
    [[0, 255, 255, 255, 255, 127, ...new Uint8Array(100_000)], "goes on after"],
    [[...VALID.slice(0, -1), 0], "wrong digest"],
    [[5, 0], "unknown operation 5"],
    [[2, 1], "before it opens one"],
    [[...open("gone"), 2, 1], "No such file"],
    [[...open("etc/motd"), 4, 0x82, 1, 2, 10], "past the end"],
    [[1, 0x81, 0x10], "path of 2049 bytes, at most 2048"],
    [[0, ...Array(8).fill(255)], "number of more than 7 bytes"],
    [new Uint8Array(100_000), "write nothing"],
  ];
  for (const [operations, fault] of faults) {
    await assertRejects(() => old.apply(compressed(operations)), FleetError, fault);
  }
});

Deno.test("a delta is refused if its Brotli window would take more than 4 MiB", async () => {
  await using old = await oldLayer();
  const withWindow = (bits: number) => {
    const params = { [constants.BROTLI_PARAM_LGWIN]: bits, [constants.BROTLI_PARAM_LARGE_WINDOW]: Number(bits > 24) };
    return old.apply(brotliCompressSync(Uint8Array.from(VALID), { params }));
  };
  for (const bits of [10, 16, 17, 21, 22]) assertEquals(await withWindow(bits), RESULT);
  for (const bits of [23, 24, 25]) await assertRejects(() => withWindow(bits), FleetError, "more than 22 bits");
});

Deno.test("a fuzzed delta gives the right layer or a clean refusal", async () => {
  await using old = await oldLayer();
  const seed = freshSeed();
  const random = seededRandom(seed);
  const below = (limit: number) => Math.floor(random() * limit);
  const mutated = (original: Iterable<number>) => {
    const values = [...original];
    const inserted = Array.from({ length: below(4) }, () => below(random() < 0.5 ? 6 : 256));
    return Uint8Array.from(values.toSpliced(below(values.length), below(4), ...inserted));
  };
  let refusals = 0;
  for (let round = 0; round < 400; round++) {
    const delta = round % 3 === 0 ? mutated(compressed(VALID)) : compressed(mutated(VALID));
    const trailer = Buffer.alloc(round % 20 === 0 ? 200_000 : 0, below(256));
    const outcome = await old.apply(Buffer.concat([delta, trailer])).catch((error: unknown) => error);
    assert(outcome === RESULT || isFleetError(outcome, "E_LAYER_DELTA"), `seed ${seed}, round ${round}: ${outcome}`);
    if (outcome !== RESULT) refusals++;
  }
  assertLess(200, refusals, `seed ${seed}`);
});
