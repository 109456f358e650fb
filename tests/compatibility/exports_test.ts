/**
 * Programs that use the names in the previous release's `exports.txt` still compile: today's values fit where the
 * earlier ones were expected, and the earlier types hold what today's do. `tests/architecture/public_types_test.ts`
 * checks that no name is missing.
 */
import { assertEquals } from "@std/assert";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { productNumbers } from "../architecture/product_numbers.ts";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { testWithRelease } from "./kept_releases.ts";
import { PREVIOUS_RECORDING } from "./stored_release.ts";
import { runProgram } from "../../testing/run_program.ts";
import { numberedTempDir } from "../../testing/temp_files.ts";

/** Types with parameters, with arguments that show them. */
const TYPE_ARGUMENTS: Readonly<Record<string, string>> = {
  Decoder: "<string>",
  JournalContent: "<string>",
  JournalReader: "<string>",
  StoredResource: '<"Device", string, number>',
};

/**
 * The names that cannot be compared between two copies of the module, because TypeScript takes the unique symbols and
 * private members of the copies for different ones. {@link programUsing} uses these names instead.
 */
const ONE_COPY_ONLY = new Set([
  ...["OPTIONAL", "Decoded", "ObjectOf", "OptionalDecoder", "OptionalKeys", "Simplify", "object", "optional"],
  "Sha256Stream",
]);

/** A program that uses the names of {@link ONE_COPY_ONLY} from one copy of the module. */
function programUsing(copy: "earlier" | "today"): string {
  return `{
    const heated: ${copy}.OptionalDecoder<boolean> = ${copy}.optional(${copy}.flag);
    heated[${copy}.OPTIONAL] satisfies true;
    const shape = { seats: ${copy}.integer(1, 9), heated };
    const decoder = ${copy}.object(shape);
    const van: ${copy}.Decoded<typeof decoder> = { seats: 2 };
    const same: ${copy}.ObjectOf<typeof shape> = van;
    const key: ${copy}.OptionalKeys<typeof shape> = "heated";
    const merged: ${copy}.Simplify<typeof same & { wheels: number }> = { ...same, [key]: true, wheels: 4 };
    const digest: ${copy}.Sha256Stream = new ${copy}.Sha256Stream(merged.seats);
    digest.update(new Uint8Array(digest.sizeBytes));
    digest.hex() satisfies string;
  }`;
}

/**
 * Reasons are words that people read, and new ones may come: a program needs a default for them. So may error codes of the updater,
 * of which readers take one that they do not know for `E_INTERNAL`.
 */
const MAY_GROW = /Reason$|_REASONS$|^UPDATER_ERROR_CODES$|^Updater(?:ErrorCode|Refusal|Response)$/;

/** The lists of buckets and of kinds gain members. Every earlier one must stay. */
const LISTS_THAT_GROW = new Set(["BucketName", "RESOURCE_KINDS", "ResourceKind"]);

/** Decoders of what has such a code: their results differ by the new ones alone. */
const DECODE_WHAT_MAY_GROW = new Set(["updaterResponse"]);

/** What programs get from a function and never make themselves, with that function: it may have more members. */
const MADE_BY: Readonly<Record<string, string>> = { ManagedPaths: "managedPaths" };

/** Limits of documents that were lowered, each with why it breaks nobody. */
const LOWERED: Readonly<Record<string, string>> = {};

interface Export {
  readonly name: string;
  readonly kind: string;
}

const PROMISED: readonly Export[] = (await PREVIOUS_RECORDING.lines("exports.txt")).map((line) => {
  const [name = "", kind = ""] = line.split(" ");
  return { name, kind };
});

/** Lines that TypeScript refuses when a program could not go on with today's export. */
function checksOf({ kind, name }: Export): string[] {
  if (ONE_COPY_ONLY.has(name) || DECODE_WHAT_MAY_GROW.has(name)) return [];
  const type = `${name}${TYPE_ARGUMENTS[name] ?? ""}`;
  const written = `export const written_${name} = (value: earlier.${type}): today.${type} => value;`;
  const read = `export const read_${name} = (value: today.${type}): earlier.${type} => value;`;
  if (MAY_GROW.test(name) || LISTS_THAT_GROW.has(name)) {
    return kind === "variable"
      ? [`export const value_${name}: readonly (typeof today.${name})[number][] = earlier.${name};`]
      : [written];
  }
  const value = `export const value_${name}: Value<typeof earlier.${name}> = today.${name};`;
  const isValue = kind !== "interface" && kind !== "typeAlias";
  const isType = kind !== "variable" && kind !== "function";
  return [
    ...(isValue ? [value] : []),
    ...(isType ? [read] : []),
    ...(isType && !Object.hasOwn(MADE_BY, name) ? [written] : []),
  ];
}

async function checkTypes({ source }: EarlierRelease): Promise<void> {
  // At a path that it knows, deno reuses its verdict until a file changes. It would ignore files below `.tools`.
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await numberedTempDir("exports"), (folder) => Deno.remove(folder, { recursive: true }));
  const lines = [
    `import * as earlier from ${JSON.stringify(pathToFileURL(join(source, "mod.ts")).href)};`,
    `import * as today from ${JSON.stringify(pathToFileURL(join(REPOSITORY_ROOT, "mod.ts")).href)};`,
    // A number may be another one: TypeScript need not know which.
    "type Value<T> = T extends number ? number : T;",
    ...PROMISED.flatMap(checksOf),
    programUsing("earlier"),
    programUsing("today"),
  ];
  const file = join(folder, "program.ts");
  await Deno.writeTextFile(file, lines.join("\n"));
  const args = ["check", "--quiet", "--config", "deno.json", file];
  await runProgram(Deno.execPath(), args, { cwd: REPOSITORY_ROOT, env: { NO_COLOR: "1" } });
}

testWithRelease("code written against the earlier mod.ts type-checks with today's", checkTypes);

testWithRelease("no document that the earlier release accepted has become too large", async (release) => {
  const earlier: Record<string, unknown> = await importFrom(release, "contracts/core/limits.ts");
  const limits = new Map(await productNumbers());
  const lowered = Object.entries(earlier).filter(([name, value]) =>
    /_MAX_(?:BYTES|CHARS)$/.test(name) && typeof value === "number" && (limits.get(name) ?? value) < value
  );
  assertEquals(lowered.map(([name]) => name).filter((name) => !Object.hasOwn(LOWERED, name)), []);
});
