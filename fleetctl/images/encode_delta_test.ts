import { assert, assertEquals, assertLess } from "@std/assert";
import { Buffer } from "node:buffer";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { rebuildLayer } from "../../lib/oci/delta/apply.ts";
import { runProgram } from "../../testing/run_program.ts";
import { type Files, writeFiles } from "../../testing/samples/layer_samples.ts";
import { freshSeed, seededRandom } from "../../testing/seeded_random.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { encodeDelta } from "./encode_delta.ts";
import { listArchive } from "./layer_archive.ts";
import { isLarge, whyLeftOut } from "./publish_deltas.ts";

const { signal } = new AbortController();
const FORMATS = ["gnu", "pax", "ustar"];
const LONG = `${"long".repeat(20)}/${"name".repeat(15)}`;

class Dice {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  pick<T>(values: readonly T[]): T {
    return values[this.below(values.length)] as T;
  }

  bytes(length: number, alphabet = 256): Uint8Array {
    return new Uint8Array(length).map(() => this.below(alphabet));
  }

  content(): Uint8Array {
    return this.bytes(this.pick([0, 1, 7, 8, 9, 512, 65_536, this.below(40_000)]), this.pick([1, 3, 256]));
  }

  edited(old: Uint8Array): Uint8Array {
    const at = this.below(old.length);
    const [head, tail] = [old.subarray(0, at), old.subarray(at)];
    return this.pick<() => Uint8Array>([
      () => old,
      () => head,
      () => tail,
      () => Buffer.concat([tail, head]),
      () => Buffer.concat([head, this.content(), tail]),
      () => old.map((byte) => this.below(30) === 0 ? byte + 200 : byte),
      () => this.content(),
    ])();
  }
}

/** Encodes a delta, checks that it rebuilds the new archive, and returns the delta's size. */
async function roundTrip(oldFiles: Files, newFiles: Files, format = "pax", partBytes = 2 ** 20): Promise<number> {
  await using temp = await tempFolder();
  const pack = async (name: string, files: Files) => {
    await writeFiles(`${temp.dir}/${name}`, files);
    await Deno.symlink("elsewhere", `${temp.dir}/${name}/link`);
    await runProgram("tar", [`--format=${format}`, "--owner=0", "-C", name, "-cf", `${name}.tar`, "."], {
      cwd: temp.dir,
    });
    return await listArchive(`${temp.dir}/${name}.tar`, signal);
  };
  const deltaPath = `${temp.dir}/delta`;
  await encodeDelta(await pack("old", oldFiles), await pack("new", newFiles), deltaPath, { partBytes, signal });
  const expected = await Deno.readFile(`${temp.dir}/new.tar`);
  const rebuild = {
    deltaPath,
    oldFolder: `${temp.dir}/old`,
    archiveBytes: expected.length,
    to: `sha256:${sha256Hex(expected)}`,
  };
  assert(Buffer.concat(await Array.fromAsync(rebuildLayer(rebuild, signal))).equals(expected));
  return (await Deno.stat(deltaPath)).size;
}

Deno.test("a delta between random layers rebuilds the new archive exactly", async (t) => {
  for (const seed of [...Array(12).keys(), freshSeed()]) {
    await t.step(`seed ${seed}`, async () => {
      const dice = new Dice(seed);
      const name = () => `${dice.pick(["", "usr/lib/", "größe 1/", "a\nb/", LONG])}f${dice.below(20)}`;
      const olds = Array.from({ length: dice.below(12) }, () => [name(), dice.content()] as const);
      const news = olds.map(([old, content]) => [dice.pick([old, old, name()]), dice.edited(dice.edited(content))]);
      const newFiles = { ...Object.fromEntries(news), [name()]: dice.content() };
      await roundTrip(Object.fromEntries(olds), newFiles, dice.pick(FORMATS), dice.pick([4_099, 2 ** 20]));
    });
  }
});

Deno.test("a delta stays small if a file is moved, gets a new version in its name, or has shifted addresses", async () => {
  const old = new Dice(1).bytes(200_000);
  const shifted = Buffer.concat([new Uint8Array(33), old.map((byte, at) => at % 40 === 0 ? byte + 33 : byte)]);
  assertLess(await roundTrip({ a: old }, { "b/c": old }), 1_000);
  assertLess(await roundTrip({ "main-4f2a.js": old }, { "main-c91e.js": shifted }), 1_000);
  for (const format of FORMATS) assertLess(await roundTrip({ [LONG]: old }, { [LONG]: shifted }, format), 1_000);
  assertLess(await roundTrip({ large: old }, { large: shifted }, "gnu", 16_384), 1_000);
});

Deno.test("a delta stays small if a bundler renames its scripts", async () => {
  const dice = new Dice(2);
  const renames = [["Help-guK9KdHg", "Help-BbJ_mlxp"], ["Reports-Dyy1PWs2", "Reports-B-OYAXpK"], [
    "chunk-4HXQ2LNA",
    "chunk-W2JFU7QS",
  ], ["chunk-KD7TWB3C", "chunk-B6NVI4GO"]];
  const scripts = renames.map(([before, after]) => ({ before, after, content: dice.bytes(30_000) }));
  const olds = scripts.map(({ before, content }) => [`${before}.js`, content]);
  const news = scripts.map(({ after, content }) => [`${after}.js`, Buffer.concat([dice.bytes(8), content])]);
  assertLess(await roundTrip(Object.fromEntries(olds), Object.fromEntries(news)), 1_000);
});

Deno.test("a delta starts only from files that the agent can read after rootless Podman has unpacked them", async () => {
  await using temp = await tempFolder();
  const script = `mkdir closed real; ln -s real link
    for name in public private roots twice closed/file real/file; do echo "$name" >"$name"; done
    add() { owner=$1 mode=$2; shift 2; tar --format=pax --no-recursion --owner="$owner" --mode="$mode" -rf layer.tar "$@"; }
    add 999 644 public closed/file link link/file twice
    add 3000000 700 private closed
    add 0 600 roots
    ln -sf public twice; add 0 777 twice`;
  await runProgram("sh", ["-ec", script], { cwd: temp.dir });
  const { files } = await listArchive(`${temp.dir}/layer.tar`, signal);
  assertEquals(files.length, 6);
  assertEquals(files.filter(({ isReadable }) => isReadable).map(({ name }) => name), ["public", "roots"]);
  assertEquals(files.flatMap(({ privatePaths }) => privatePaths), [
    { name: "closed", isFolder: true, mode: 0o700 },
    { name: "private", isFolder: false, mode: 0o700 },
  ]);
});

Deno.test("a delta is published if it saves a fifth and 4 KiB, and has at most 256 MiB", () => {
  const limits = [[80_000, 100_000, "saves-little"], [904, 5_000, "saves-little"], [
    2 ** 28,
    2 ** 32,
    "too-large",
  ]] as const;
  for (const [limit, layerBytes, reason] of limits) {
    assertEquals([-1, 0, 1].map((more) => whyLeftOut(limit + more, layerBytes)), [undefined, undefined, reason]);
  }
});

Deno.test("a delta is large above a tenth of its layer and 4 KiB", () => {
  for (const [limit, layerBytes] of [[10_000, 100_000], [4_096, 10_000]] as const) {
    assertEquals([-1, 0, 1].map((more) => isLarge(limit + more, layerBytes)), [false, false, true]);
  }
});
