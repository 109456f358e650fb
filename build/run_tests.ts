/**
 * Runs test suites, several shards at a time, and ends with the plain line `N passed, N failed`.
 *
 * @module
 */

import { cpus } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { LAB_VARIABLE } from "../tests/lab/lab_machine.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { omissionLines, runsByDefault } from "./default_tests.ts";
import { isHung } from "./hung_shard.ts";
import { sourcePaths } from "./source_tree.ts";
import {
  addResults,
  failuresIn,
  NO_TESTS,
  readReport,
  skippedLines,
  summaryLine,
  type TestResults,
} from "./test_report.ts";
import { inStartOrder, isDocumented, type Shard, type TestSuite, testSuites } from "./test_suites.ts";

const USAGE =
  `usage: ./dev test [--all | --quick | --outside | SUITE...] [--jobs=N] [--list] [-- ARGUMENTS OF deno test]

Without a choice of suites, it leaves out the tests that take longest or need large programs, and names them.

  --all       run every test
  --quick     run the suites of ./dev ok
  --outside   run all the other suites
  SUITE...    run these suites, with all their tests
  --jobs=N    run N processes at a time, not as many as keep the processors busy; with 1, show each test as it runs
  --list      name the suites and run none
`;

/** How long a shard that hangs may take to stop. */
const KILL_AFTER_MS = 10_000;
/** Most shards at a time, which bounds memory. */
const JOBS_MAX = 12;
/** Many tests mostly wait for servers and timers. While this share of the processors is idle, another shard starts. */
const IDLE_SHARE_MIN = 0.05;
/** How long idleness is measured before each such start: long enough for the last shard to have begun its work. */
const IDLE_SAMPLE_MS = 700;
/** The shards fill every processor already, so the spare threads of nats-server and other Go programs only cost time. */
const GO_SETTINGS = { GOMAXPROCS: "1", GOGC: "400" };
/**
 * The programs read the system's CA store for every TLS connection and HTTP client. The tests of these folders make
 * many, and bring their own CAs, so they get an empty store. Others install packages, and need the real one.
 */
const OWN_AUTHORITIES_REGEXP = /^tests\/(?:conformance|simulation|integration|e2e\/(?:dashboard|demo|upgrade))\b/;

/** The files of the repository, as {@link testSuites} takes them. */
interface Tree {
  readonly paths: readonly string[];
  readonly withExamples: readonly string[];
}

interface Selection {
  readonly suites: readonly TestSuite[];
  /** Whether the arguments choose no tests, so that the suites have only those of the default run. */
  readonly isDefault: boolean;
  readonly denoArgs: readonly string[];
  readonly jobs: number | undefined;
  readonly listOnly: boolean;
}

/** Picks the suites that the arguments ask for; a text is what is wrong with them. */
export function selectSuites({ paths, withExamples }: Tree, args: readonly string[]): Selection | string {
  const separator = args.indexOf("--");
  const own = separator < 0 ? args : args.slice(0, separator);
  const denoArgs = separator < 0 ? [] : args.slice(separator + 1);
  const names = own.filter((arg) => !arg.startsWith("-"));
  const isJobs = (arg: string) => arg.startsWith("--jobs=");
  const flags = own.filter((arg) => arg.startsWith("-") && !isJobs(arg));
  const jobs = own.filter(isJobs).map((arg) => Number(arg.split("=")[1])).at(-1);
  if (jobs !== undefined && (!Number.isInteger(jobs) || jobs < 1)) return "--jobs must be a whole number of at least 1";
  const unknownFlag = flags.find((flag) => !["--all", "--quick", "--outside", "--list"].includes(flag));
  if (unknownFlag !== undefined) return `unknown option: ${unknownFlag}`;
  const isDefault = names.length === 0 && flags.length === 0;
  const all = testSuites(isDefault ? paths.filter(runsByDefault) : paths, withExamples);
  const unknownName = names.find((name) => !all.some((suite) => suite.name === name));
  if (unknownName !== undefined) {
    return `no suite "${unknownName}"; there are: ${all.map((suite) => suite.name).join(", ")}`;
  }
  const suites = all.filter((suite) =>
    (names.length === 0 || names.includes(suite.name)) &&
    (!flags.includes("--quick") || suite.quick) && (!flags.includes("--outside") || !suite.quick)
  );
  return { suites, isDefault, denoArgs, jobs, listOnly: flags.includes("--list") };
}

interface Load {
  readonly running: number;
  readonly jobs: number | undefined;
  readonly processors: number;
  readonly idleShare: number;
}

export function mayStartShard({ running, jobs, processors, idleShare }: Load): boolean {
  if (jobs !== undefined) return running < jobs;
  return running < Math.min(JOBS_MAX, 4 * processors) && (running <= processors || idleShare >= IDLE_SHARE_MIN);
}

async function measureIdleShare(): Promise<number> {
  // In a container with a quota, the idle processors may be somebody else's.
  const areOurs = cpus().length === navigator.hardwareConcurrency;
  const idleMs = () => cpus().reduce((sum, cpu) => sum + cpu.times.idle, 0);
  const before = idleMs();
  await sleep(IDLE_SAMPLE_MS);
  return areOurs ? (idleMs() - before) / (IDLE_SAMPLE_MS * cpus().length) : 0;
}

/** Runs the shards in their order, as many at a time as {@link mayStartShard} allows. */
async function runAll(shards: readonly Shard[], jobs: number | undefined, run: (shard: Shard) => Promise<void>) {
  const running = new Set<Promise<unknown>>();
  const processors = navigator.hardwareConcurrency;
  for (const shard of shards) {
    let idleShare = 0;
    while (!mayStartShard({ running: running.size, jobs, processors, idleShare })) {
      const ended = Promise.race(running).then(() => 0);
      idleShare = await Promise.race([measureIdleShare(), ended]);
    }
    const done: Promise<unknown> = run(shard).then(() => running.delete(done));
    running.add(done);
  }
  await Promise.all(running);
}

/** The variables that replace the system's CA store with an empty one. */
async function emptyAuthorities(parent: string): Promise<Record<string, string>> {
  const folder = await Deno.makeTempDir({ dir: parent });
  return { SSL_CERT_DIR: folder, SSL_CERT_FILE: await Deno.makeTempFile({ dir: folder }) };
}

/**
 * Waits for a shard's end, and stops it if it hangs: a run must end by itself. With `--jobs=1` the log stays empty, so
 * the time limit applies to the whole shard, which then has the machine to itself.
 *
 * @returns whether it was stopped
 */
async function stopIfHung(child: Deno.ChildProcess, logPath: string): Promise<boolean> {
  const ended = new AbortController();
  child.status.then(() => ended.abort());
  if (!await isHung(() => Deno.readTextFile(logPath), ended.signal)) return false;
  child.kill("SIGTERM");
  const timer = setTimeout(() => child.kill("SIGKILL"), KILL_AFTER_MS);
  await child.status;
  clearTimeout(timer);
  return true;
}

async function runShard(shard: Shard, { denoArgs, jobs }: Selection, reportDir: string): Promise<TestResults> {
  const logPath = await Deno.makeTempFile({ dir: reportDir });
  const reportPath = `${logPath}.xml`;
  const test = [Deno.execPath(), "test", "--quiet", "--allow-all", "--permit-no-files", `--junit-path=${reportPath}`];
  let files = shard.files;
  if (shard.asOneModule) {
    const imports = files.map((file) => `import ${JSON.stringify(pathToFileURL(join(REPOSITORY_ROOT, file)))};\n`);
    await Deno.writeTextFile(`${logPath}.ts`, imports.join(""));
    files = [`${logPath}.ts`];
  }
  // Output is held back so that shards do not interleave. A pipe would stay open for as long as a leaked server lives.
  const script = jobs === 1 ? 'exec "$@"' : 'exec "$@" >"$0" 2>&1';
  const child = new Deno.Command("sh", {
    args: ["-c", script, logPath, ...test, ...denoArgs, "--config=deno.json", ...shard.flags, ...files],
    cwd: REPOSITORY_ROOT,
    env: { ...GO_SETTINGS, ...OWN_AUTHORITIES_REGEXP.test(shard.folder) ? await emptyAuthorities(reportDir) : {} },
    stdin: "null",
  }).spawn();
  const wasStopped = await stopIfHung(child, logPath);
  const status = await child.status;
  const results = readReport(await Deno.readTextFile(reportPath).catch(() => "")) ?? NO_TESTS;
  if (status.success) return results;
  write(
    `\n${shard.name} ${wasStopped ? "hung and was stopped" : "failed"}:\n${
      failuresIn(await Deno.readTextFile(logPath))
    }\n`,
  );
  // A module that does not load or a run that was cut off fails no test by name; it must not pass for that.
  return { ...results, failed: Math.max(results.failed, 1) };
}

async function readTree(): Promise<Tree> {
  const paths = await sourcePaths(REPOSITORY_ROOT);
  const withExamples: string[] = [];
  for (const path of paths.filter(isDocumented)) {
    if ((await Deno.readTextFile(join(REPOSITORY_ROOT, path))).includes("```")) withExamples.push(path);
  }
  return { paths, withExamples };
}

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) return write(USAGE), 0;
  const selection = selectSuites(await readTree(), args);
  if (typeof selection === "string") return write(`${selection}\n${USAGE}`), 64;
  if (selection.listOnly) return write(selection.suites.map((suite) => suite.name).join("\n")), 0;

  const shards = inStartOrder(selection.suites);
  const folders = Map.groupBy(shards, (shard) => shard.folder);
  const ended = new Map<Shard, TestResults>();
  const sum = (some: readonly Shard[]) =>
    some.map((shard) => ended.get(shard) ?? NO_TESTS).reduce(addResults, NO_TESTS);
  const reportDir = await Deno.makeTempDir();
  write(`running ${selection.suites.map((suite) => suite.name).join(", ")}`);
  try {
    await runAll(shards, selection.jobs, async (shard) => {
      ended.set(shard, await runShard(shard, selection, reportDir));
      const folder = folders.get(shard.folder) ?? [];
      if (!folder.every((other) => ended.has(other))) return;
      const progress = `${Math.floor(100 * ended.size / shards.length)}%`.padStart(4);
      write(
        `${progress} ${`${Math.round(performance.now() / 1000)} s`.padStart(6)}  ${shard.folder}: ${
          summaryLine(sum(folder))
        }`,
      );
    });
  } finally {
    await Deno.remove(reportDir, { recursive: true });
  }
  const total = sum(shards);
  write("");
  for (const line of skippedLines(total)) write(line);
  if (selection.isDefault) write(omissionLines().join("\n"));
  if (folders.has("lab")) write(`not run: ${notRunOfLab()}`);
  for (const shard of shards) if (sum([shard]).failed > 0) write(`failed: ${shard.name}`);
  write(summaryLine(total));
  return total.failed === 0 ? 0 : 1;
}

function notRunOfLab(): string {
  const wanted = Deno.env.get(LAB_VARIABLE);
  if (wanted === "1") return "the scenarios on virtual machines, which take an hour (./dev vm)";
  return `${
    wanted === "short" ? "most" : "the"
  } scenarios on booted devices, which need root and hours (./dev lab, ./dev vm)`;
}

function write(line: string): void {
  const bytes = new TextEncoder().encode(`${line}\n`);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}

if (import.meta.main) Deno.exit(await main(Deno.args));
