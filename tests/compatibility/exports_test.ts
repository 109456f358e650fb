/**
 * Programs that import `mod.ts` compile and run as they did with the earlier release: no export is gone or of another
 * kind, today's values fit where the earlier ones were expected, and the earlier types hold what today's do.
 */
import { assertEquals } from "@std/assert";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import * as today from "../../mod.ts";
import { productNumbers } from "../architecture/product_numbers.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { availableReleases, testWithRelease } from "./kept_releases.ts";
import { PUBLISHED_RELEASES, StoredRelease } from "./stored_release.ts";
import { runProgram } from "../../testing/run_program.ts";
import { numberedTempDir } from "../../testing/temp_files.ts";

/** Types with parameters, with arguments that show them. */
const TYPE_ARGUMENTS: Readonly<Record<string, string>> = {
  ChangeRecord: "<string>",
  Decoder: "<string>",
  JournalContent: "<string>",
  JournalReader: "<string>",
  StoredResource: '<"Device", string, number>',
};

/**
 * What cannot be compared between two copies of the module, which no program has: TypeScript takes a unique symbol and a
 * private member of each copy for another one. The program in `written_before_test.ts` uses those of the first release.
 */
const ONE_COPY_ONLY = new Set([
  ...["OPTIONAL", "Decoded", "ObjectOf", "OptionalDecoder", "OptionalKeys", "Simplify", "object", "optional"],
  "observedGeneration",
  "Sha256Stream",
]);

/**
 * Reasons are words that people read, and new ones may come: a program needs a default for them. So may error codes of the updater,
 * of which readers take one that they do not know for `E_INTERNAL`.
 */
const MAY_GROW = /Reason$|_REASONS$|^UPDATER_ERROR_CODES$|^Updater(?:ErrorCode|Refusal|Response)$/;

/** The lists of buckets and of kinds gain members. Every earlier one must stay. */
const LISTS_THAT_GROW = new Set(["BUCKET_SPECS", "BucketName", "BucketSpec", "RESOURCE_KINDS", "ResourceKind"]);

/** Decoders of what has such a code: their results differ by the new ones alone. */
const DECODE_WHAT_MAY_GROW = new Set(["updaterRefusal", "updaterResponse"]);

/** What programs get from a function and never make themselves, with that function: it may have more members. */
const MADE_BY: Readonly<Record<string, string>> = { ManagedPaths: "managedPaths", OsFileSystem: "osFileSystem" };

/** Limits of documents that were lowered, each with why it breaks nobody. */
const LOWERED: Readonly<Record<string, string>> = {};

interface Export {
  readonly name: string;
  readonly kind: string;
}

async function earlierExports(release: StoredRelease): Promise<Export[]> {
  return (await release.lines("exports.txt")).map((line) => {
    const [name = "", kind = ""] = line.split(" ");
    return { name, kind };
  });
}

async function deno(...args: string[]): Promise<string> {
  return await runProgram(Deno.execPath(), args, { cwd: REPOSITORY_ROOT, env: { NO_COLOR: "1" } });
}

Deno.test("every export of the earlier releases still exists, with the same kind", async () => {
  const { nodes }: {
    nodes: Record<string, { symbols: { name: string; declarations: { kind: string }[] }[] }>;
  } = JSON.parse(await deno("doc", "--json", "mod.ts"));
  const found = new Set(
    Object.values(nodes).flatMap(({ symbols }) =>
      symbols.flatMap(({ declarations, name }) => declarations.map(({ kind }) => `${name} ${kind}`))
    ),
  );
  // `deno doc` leaves out the deprecated numbers.
  for (const [name, value] of Object.entries(today)) if (typeof value === "number") found.add(`${name} variable`);
  const earlier = (await Promise.all(PUBLISHED_RELEASES.map(earlierExports))).flat();
  const gone = earlier.map(({ kind, name }) => `${name} ${kind}`).filter((item) => !found.has(item));
  assertEquals(gone, []);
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

/** Checks a file for each release, named after it. In one run, because most of the work is the same for all. */
async function checkTypes(): Promise<void> {
  // At a path that it knows, deno reuses its verdict until a file changes. It would ignore files below `.tools`.
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await numberedTempDir("exports"), (folder) => Deno.remove(folder, { recursive: true }));
  const files = [];
  for (const { name, source } of await availableReleases()) {
    const lines = [
      `import * as earlier from ${JSON.stringify(pathToFileURL(join(source, "mod.ts")).href)};`,
      `import * as today from ${JSON.stringify(pathToFileURL(join(REPOSITORY_ROOT, "mod.ts")).href)};`,
      // A number may be another one: TypeScript need not know which.
      "type Value<T> = T extends number ? number : T;",
      ...(await earlierExports(new StoredRelease(name))).flatMap(checksOf),
    ];
    const file = join(folder, `${name}.ts`);
    await Deno.writeTextFile(file, lines.join("\n"));
    files.push(file);
  }
  await deno("check", "--quiet", "--config", "deno.json", ...files);
}

let checked: Promise<void> | undefined;
testWithRelease("code written against the earlier mod.ts type-checks with today's", () => checked ??= checkTypes());

testWithRelease("no document that the earlier release accepted has become too large", async (release) => {
  const earlier: Record<string, unknown> = await importFrom(release, "contracts/limits.ts", "contracts/core/limits.ts");
  // The deprecated exports are frozen, so what counts is the value that the programs use.
  const limits: Record<string, unknown> = { ...today, ...Object.fromEntries(await productNumbers()) };
  const lowered = Object.entries(earlier).filter(([name, value]) =>
    /_MAX_(?:BYTES|CHARS)$/.test(name) && typeof value === "number" &&
    Number(limits[name]) < value
  );
  assertEquals(lowered.map(([name]) => name).filter((name) => !Object.hasOwn(LOWERED, name)), []);
});
