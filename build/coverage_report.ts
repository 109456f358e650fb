/**
 * Turns Deno's coverage data into the report of `./dev coverage`.
 *
 * @module
 */

import { relative } from "node:path";

/** How many branches or lines some code has, and how many of them the tests ran. */
interface Count {
  readonly covered: number;
  readonly total: number;
}

interface FileCoverage {
  readonly branches: Count;
  readonly lines: Count;
}

const STATEMENT_REGEXP = /^(?:export )?(?:abstract |async )?(?:await|class|const|function|if|let)\b/m;

/** Whether a module has code to run. A module with only types or re-exports has nothing to cover. */
export function hasCode(source: string): boolean {
  return STATEMENT_REGEXP.test(source);
}

/** Reads the coverage of each loaded file from an LCOV report. The keys are paths relative to `root`. */
export function readLcov(lcov: string, root: string): Map<string, FileCoverage> {
  const files = new Map<string, FileCoverage>();
  for (const record of lcov.split("end_of_record")) {
    const field = (name: string) => new RegExp(`^${name}:(.*)$`, "m").exec(record)?.[1];
    const path = field("SF");
    if (path === undefined) continue;
    files.set(relative(root, path), {
      branches: { covered: Number(field("BRH")), total: Number(field("BRF")) },
      lines: { covered: Number(field("LH")), total: Number(field("LF")) },
    });
  }
  return files;
}

function formatShare(counts: readonly Count[]): string {
  const covered = counts.reduce((sum, count) => sum + count.covered, 0);
  const total = counts.reduce((sum, count) => sum + count.total, 0);
  const share = total === 0 ? "-" : `${(100 * covered / total).toFixed(1)}%`;
  return share.padStart(8);
}

/**
 * Formats a row for each file and subfolder of `folder`, their sum, and the files that no test loaded. Deno counts
 * branches only in functions that ran, so the branches would flatter the tests without the lines and that list.
 *
 * @param folder A folder with its final slash, or an empty text for the root
 * @param paths The files to report on, all within the folder
 */
export function formatCoverage(
  folder: string,
  paths: readonly string[],
  loaded: ReadonlyMap<string, FileCoverage>,
): string {
  const entryOf = (path: string) => folder + path.slice(folder.length).replace(/\/.*/, "/");
  const measured = paths.filter((path) => loaded.has(path));
  const unloaded = paths.filter((path) => !loaded.has(path));
  const groups = Map.groupBy(measured, entryOf).set("all loaded files", measured);
  const rows = [...groups].map(([name, group]) => {
    const files = group.flatMap((path) => loaded.get(path) ?? []);
    const branches = formatShare(files.map((file) => file.branches));
    const lines = formatShare(files.map((file) => file.lines));
    return `${branches}${lines}  ${name}`;
  });
  return [
    "BRANCHES   LINES",
    ...rows,
    "",
    `Files that no test loaded: ${unloaded.length} of ${paths.length}`,
    ...unloaded.map((path) => `  ${path}`),
  ].join("\n");
}
