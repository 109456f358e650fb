/**
 * Runs test suites, several shards at a time, and ends with the plain line `N passed, N failed`.
 *
 * @module
 */

import { join } from "node:path";
import { addCounts, countTests, NO_TESTS, summaryLine, type TestCounts } from "./junit_counts.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { sourcePaths } from "./source_tree.ts";
import { isDocumented, type Shard, type TestSuite, testSuites } from "./test_suites.ts";

const USAGE = `usage: ./dev test [--quick | --outside | SUITE...] [--jobs=N] [--list] [-- ARGUMENTS OF deno test]

  --quick     only the suites of ./dev ok
  --outside   only the other ones
  --jobs=N    run N folders at a time; with 1, show each test as it runs
  --list      name the suites and run none
`;

/** A shard that hangs is stopped and has failed: a run must end by itself. */
const SHARD_TIMEOUT_MS = 20 * 60_000;
const KILL_AFTER_MS = 10_000;
/** Tests spend about half their time waiting for servers and timers. The cap bounds memory. */
const DEFAULT_JOBS = Math.min(navigator.hardwareConcurrency + 1, 6);

interface Selection {
  readonly suites: readonly TestSuite[];
  readonly denoArgs: readonly string[];
  readonly jobs: number;
  readonly listOnly: boolean;
}

/** Picks the suites that the arguments ask for; a text is what is wrong with them. */
export function selectSuites(all: readonly TestSuite[], args: readonly string[]): Selection | string {
  const separator = args.indexOf("--");
  const own = separator < 0 ? args : args.slice(0, separator);
  const denoArgs = separator < 0 ? [] : args.slice(separator + 1);
  const names = own.filter((arg) => !arg.startsWith("-"));
  const isJobs = (arg: string) => arg.startsWith("--jobs=");
  const flags = own.filter((arg) => arg.startsWith("-") && !isJobs(arg));
  const jobs = Number(own.findLast(isJobs)?.split("=")[1] ?? DEFAULT_JOBS);
  if (!Number.isInteger(jobs) || jobs < 1) return "--jobs must be a whole number of at least 1";
  const unknownFlag = flags.find((flag) => !["--quick", "--outside", "--list"].includes(flag));
  if (unknownFlag !== undefined) return `unknown option: ${unknownFlag}`;
  const unknownName = names.find((name) => !all.some((suite) => suite.name === name));
  if (unknownName !== undefined) {
    return `no suite "${unknownName}"; there are: ${all.map((suite) => suite.name).join(", ")}`;
  }
  const suites = all.filter((suite) =>
    (names.length === 0 || names.includes(suite.name)) &&
    (!flags.includes("--quick") || suite.quick) && (!flags.includes("--outside") || !suite.quick)
  );
  return { suites, denoArgs, jobs, listOnly: flags.includes("--list") };
}

async function runShard(shard: Shard, { denoArgs, jobs }: Selection, reportDir: string): Promise<TestCounts> {
  const startedMs = performance.now();
  const logPath = await Deno.makeTempFile({ dir: reportDir });
  const reportPath = `${logPath}.xml`;
  const test = [Deno.execPath(), "test", "--quiet", "--allow-all", "--permit-no-files", `--junit-path=${reportPath}`];
  // Output is held back so that shards do not interleave. A pipe would stay open for as long as a leaked server lives.
  const script = jobs === 1 ? 'exec "$@"' : 'exec "$@" >"$0" 2>&1';
  const child = new Deno.Command("sh", {
    args: ["-c", script, logPath, ...test, ...denoArgs, ...shard.args],
    cwd: REPOSITORY_ROOT,
    stdin: "null",
  }).spawn();
  let timedOut = false;
  const timers = [
    setTimeout(() => {
      timedOut = true;
      child.kill("SIGTERM");
    }, SHARD_TIMEOUT_MS),
    setTimeout(() => child.kill("SIGKILL"), SHARD_TIMEOUT_MS + KILL_AFTER_MS),
  ];
  const status = await child.status;
  timers.forEach(clearTimeout);
  const counts = countTests(await Deno.readTextFile(reportPath).catch(() => "")) ?? NO_TESTS;
  const seconds = Math.round((performance.now() - startedMs) / 1000);
  write(`${await Deno.readTextFile(logPath)}${shard.name} ${timedOut ? "was stopped after" : "took"} ${seconds} s\n`);
  // A module that does not load or a run that was cut off fails no test by name; it must not pass for that.
  return !status.success && counts.failed === 0 ? addCounts(counts, { ...NO_TESTS, failed: 1 }) : counts;
}

async function suitesOfTree(): Promise<TestSuite[]> {
  const paths = await sourcePaths(REPOSITORY_ROOT);
  const withExamples: string[] = [];
  for (const path of paths.filter(isDocumented)) {
    if ((await Deno.readTextFile(join(REPOSITORY_ROOT, path))).includes("```")) withExamples.push(path);
  }
  return testSuites(paths, withExamples);
}

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) return write(USAGE), 0;
  const selection = selectSuites(await suitesOfTree(), args);
  if (typeof selection === "string") return write(`${selection}\n${USAGE}`), 64;
  if (selection.listOnly) return write(selection.suites.map((suite) => suite.name).join("\n")), 0;

  const reportDir = await Deno.makeTempDir();
  const bySuite = new Map(selection.suites.map((suite) => [suite, NO_TESTS]));
  // The last suites have the longest shards. Started first, none of them runs alone at the end.
  const queue = selection.suites.flatMap((suite) => suite.shards.map((shard) => ({ suite, shard })));
  const work = async () => {
    for (let next = queue.pop(); next !== undefined; next = queue.pop()) {
      const counts = await runShard(next.shard, selection, reportDir);
      bySuite.set(next.suite, addCounts(bySuite.get(next.suite) ?? NO_TESTS, counts));
    }
  };
  try {
    await Promise.all(Array.from({ length: Math.min(selection.jobs, queue.length) }, work));
  } finally {
    await Deno.remove(reportDir, { recursive: true });
  }
  for (const [suite, counts] of bySuite) write(`${suite.name}: ${summaryLine(counts)}`);
  const total = bySuite.values().reduce(addCounts, NO_TESTS);
  write(summaryLine(total));
  return total.failed === 0 ? 0 : 1;
}

function write(line: string): void {
  const bytes = new TextEncoder().encode(`${line}\n`);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}

if (import.meta.main) Deno.exit(await main(Deno.args));
