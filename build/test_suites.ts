/**
 * Sorts the tests of a source tree into the suites of `./dev test`.
 *
 * @module
 */

import { dirname } from "node:path";

/** One `deno test` process. Shards run side by side, and some tests change their process's environment or umask. */
export interface Shard {
  /** What it runs: a file, a folder or a suite. */
  readonly name: string;
  /** The shards of one folder share a line of progress. */
  readonly folder: string;
  /** Flags of `deno test` after the common ones. */
  readonly flags: readonly string[];
  readonly files: readonly string[];
  /** Whether the files run as one module. Deno otherwise loads their imports anew for each, which outlasts a unit test. */
  readonly asOneModule: boolean;
}

export interface TestSuite {
  readonly name: string;
  readonly shards: readonly Shard[];
  /** Whether `./dev ok` runs it. */
  readonly quick: boolean;
}

/** The slow suites with their folders under `tests/`. Every other test is a unit test, so none can be left out. */
const SLOW_SUITES: Readonly<Record<string, readonly string[]>> = {
  conformance: ["conformance"],
  simulation: ["simulation"],
  integration: ["integration"],
  e2e: ["e2e"],
  compatibility: ["compatibility"],
  lab: ["lab", "vm"],
};

const PUBLIC_REGEXP = /^(?:mod\.ts|contracts\/|lib\/)/;

/** Whether the examples in a file's docstrings are public, and therefore run as tests. */
export function isDocumented(path: string): boolean {
  return PUBLIC_REGEXP.test(path) && path.endsWith(".ts") && !isTest(path);
}

/**
 * The suites that have tests, quick ones first.
 *
 * @param paths Every file, relative to the root of the tree
 * @param withExamples Those that have a code block in a docstring
 */
export function testSuites(paths: readonly string[], withExamples: readonly string[]): TestSuite[] {
  const tests = Object.groupBy(paths.filter(isTest), suiteOf);
  const suites: TestSuite[] = [
    { name: "unit", shards: unitShards(tests.unit), quick: true },
    // `./dev check` covers every file, but not the examples.
    { name: "doc", shards: shard("doc", ["--doc"], withExamples.filter(isDocumented)), quick: true },
    ...Object.keys(SLOW_SUITES).map((name) => ({ name, shards: slowShards(name, tests[name]), quick: false })),
  ];
  return suites.filter((suite) => suite.shards.length > 0);
}

/** A process for each top folder. */
function unitShards(files: readonly string[] = []): Shard[] {
  return [...Map.groupBy(files, (file) => file.replace(/\/.*/, ""))].flatMap(([top, inTop]) =>
    shard(`unit tests of ${top}`, ["--no-check"], inTop).map((shard) => ({
      ...shard,
      folder: "unit",
      asOneModule: true,
    }))
  );
}

/** A process for each file, so that no folder runs alone at the end. The lab boots one device at a time. */
function slowShards(suite: string, files: readonly string[] = []): Shard[] {
  if (suite === "lab") return shard(suite, ["--no-check"], files);
  return files.map((file) => ({
    name: file,
    folder: dirname(file),
    flags: ["--no-check"],
    files: [file],
    asOneModule: false,
  }));
}

function shard(name: string, flags: readonly string[], files: readonly string[] = []): Shard[] {
  return files.length === 0 ? [] : [{ name, folder: name, flags, files, asOneModule: false }];
}

function isTest(path: string): boolean {
  return path.endsWith("_test.ts");
}

function suiteOf(path: string): string {
  const contains = (folder: string) => path.startsWith(`tests/${folder}/`);
  return Object.entries(SLOW_SUITES).find(([, folders]) => folders.some(contains))?.[0] ?? "unit";
}
