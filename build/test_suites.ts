/**
 * Sorts the tests of a source tree into the suites of `./dev test`.
 *
 * @module
 */

/** One run of `deno test`. */
export interface TestSuite {
  readonly name: string;
  /** Arguments of `deno test` after the common ones: flags and files. */
  readonly args: readonly string[];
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
    { name: "unit", args: ["--parallel", ...tests.unit ?? []], quick: true },
    { name: "doc", args: ["--doc", ...withExamples.filter(isDocumented)], quick: true },
    ...Object.keys(SLOW_SUITES).map((name) => ({ name, args: tests[name] ?? [], quick: false })),
  ];
  return suites.filter((suite) => suite.args.some((arg) => !arg.startsWith("--")));
}

function isTest(path: string): boolean {
  return path.endsWith("_test.ts");
}

function suiteOf(path: string): string {
  const contains = (folder: string) => path.startsWith(`tests/${folder}/`);
  return Object.entries(SLOW_SUITES).find(([, folders]) => folders.some(contains))?.[0] ?? "unit";
}
