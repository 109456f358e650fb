/**
 * `./dev coverage`: runs tests, and reports which branches of the product they take.
 *
 * @module
 */

import { rm } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { stderr, stdout } from "node:process";
import { pathToFileURL } from "node:url";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { formatCoverage, hasCode, readLcov } from "./coverage_report.ts";
import { sourcePaths } from "./source_tree.ts";
import { isTest } from "./test_suites.ts";

const USAGE = `usage: ./dev coverage [FOLDER] [--unit | --all]

Runs the tests of ./dev test, and reports the branches and lines that they cover, and the files that none of them loads.
It also writes coverage/lcov.info, from which an editor shows the missed lines. Code that runs only in a built program
does not count, and Deno counts branches only in functions that ran.

  FOLDER   report on this folder, such as operator/tasks; default: the whole product
  --unit   run only the unit tests; with a folder, only the tests in that folder, which is much quicker
  --all    run every test
`;

const PRODUCT_REGEXP = /^(?:agent|contracts|dashboard|fleet|fleetctl|lib|operator|updater)\//;
/** What each option passes to `./dev test`. */
const SUITES_BY_OPTION: Readonly<Record<string, readonly string[]>> = { "--unit": ["unit"], "--all": ["--all"] };
const OUTPUT_FOLDER = join(REPOSITORY_ROOT, "coverage");
const PROFILES_FOLDER = join(OUTPUT_FOLDER, "profiles");
const LCOV_FILE = join(OUTPUT_FOLDER, "lcov.info");

/** Runs this Deno in the repository, and returns whether it succeeded. */
async function runDeno(args: string[]): Promise<boolean> {
  const child = new Deno.Command(Deno.execPath(), { args, cwd: REPOSITORY_ROOT, stdin: "null" }).spawn();
  return (await child.status).success;
}

/** The arguments with which Deno runs the chosen tests and records their coverage. */
function testArgs(folder: string, option: string | undefined): string[] {
  const recording = [`--coverage=${PROFILES_FOLDER}`, "--coverage-raw-data-only"];
  if (option === "--unit" && folder !== "") {
    return ["test", "--allow-all", "--no-check", "--reporter=dot", ...recording, folder];
  }
  const suites = SUITES_BY_OPTION[option ?? ""] ?? [];
  return ["run", "--allow-all", "build/run_tests.ts", ...suites, "--", ...recording];
}

/** Whether a file belongs to the product, and has code to cover. */
function isProductCode(path: string): boolean {
  if (!PRODUCT_REGEXP.test(path) || !path.endsWith(".ts") || isTest(path)) return false;
  return hasCode(Deno.readTextFileSync(join(REPOSITORY_ROOT, path)));
}

/** Merges the recorded profiles of these files into an LCOV report, and removes the profiles, which are large. */
async function mergeProfiles(paths: readonly string[]): Promise<string | null> {
  const root = RegExp.escape(pathToFileURL(join(REPOSITORY_ROOT, "/")).href);
  const include = `--include=^${root}(?:${paths.join("|")})$`;
  const isMerged = await runDeno(["coverage", "--quiet", "--lcov", `--output=${LCOV_FILE}`, include, PROFILES_FOLDER]);
  await rm(PROFILES_FOLDER, { recursive: true, force: true });
  return isMerged ? await Deno.readTextFile(LCOV_FILE) : null;
}

function refuse(problem: string): number {
  stderr.write(`coverage: ${problem}; see ./dev coverage --help\n`);
  return 64;
}

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) {
    stdout.write(USAGE);
    return 0;
  }
  const { options = [], folders = [] } = Object.groupBy(args, (arg) => arg.startsWith("-") ? "options" : "folders");
  const unknown = options.find((option) => !(option in SUITES_BY_OPTION));
  if (unknown !== undefined) return refuse(`unknown option ${unknown}`);
  if (options.length > 1 || folders.length > 1) return refuse("give at most one folder and one option");
  const name = relative(REPOSITORY_ROOT, resolve(REPOSITORY_ROOT, ...folders));
  const folder = name === "" ? "" : `${name}/`;
  const inFolder = (await sourcePaths(REPOSITORY_ROOT)).filter((path) => path.startsWith(folder));
  const paths = inFolder.filter(isProductCode);
  if (paths.length === 0) return refuse(`${name} is not a folder with product code`);
  if (options.includes("--unit") && !inFolder.some(isTest)) return refuse(`${name} has no unit tests`);

  await rm(OUTPUT_FOLDER, { recursive: true, force: true });
  const hasPassed = await runDeno(testArgs(folder, options[0]));
  const lcov = await mergeProfiles(paths);
  if (lcov === null) return 1;
  stdout.write(`\n${formatCoverage(folder, paths, readLcov(lcov, REPOSITORY_ROOT))}\n`);
  return hasPassed ? 0 : 1;
}

if (import.meta.main) Deno.exitCode = await main(Deno.args);
