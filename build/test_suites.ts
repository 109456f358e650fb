/**
 * Sorts the tests of a source tree into the suites of `./dev test`.
 *
 * @module
 */

import { basename, dirname } from "node:path";

/** One `deno test` process. Shards run side by side, and some tests change their process's environment or umask. */
export interface Shard {
  /** What it runs: some files, a folder or a suite. */
  readonly name: string;
  /** The shards of one folder share a line of progress. */
  readonly folder: string;
  /** Flags of `deno test` after the common ones. */
  readonly flags: readonly string[];
  readonly files: readonly string[];
  /** Whether the files run as one module. Deno otherwise loads their imports anew for each, which outlasts many tests. */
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

/**
 * Files and folders with tests that take half a minute or more, longest first. Each file has a process of its own, and
 * they start first. A file that keeps an API server between its tests belongs here, or the next file would see leaks.
 */
export const LONG_TESTS: readonly string[] = [
  "tests/e2e/demo/pages/",
  "tests/e2e/package/package_test.ts",
  "tests/simulation/fleet/every_episode_test.ts",
  "tests/integration/kubernetes/with_policy_test.ts",
  "tests/integration/kubernetes/without_policy_test.ts",
  "tests/integration/podman/agent_podman_test.ts",
  "tests/e2e/demo/demo_test.ts",
  "tests/e2e/build/least_permissions_test.ts",
  "tests/e2e/dashboard/buttons_test.ts",
  "tests/integration/kubernetes/",
  "tests/integration/cluster/cluster_test.ts",
  "tests/e2e/demo/secured_test.ts",
  "tests/e2e/demo/endings_test.ts",
  "tests/e2e/install/killed_test.ts",
  "tests/e2e/upgrade_trial/",
  "tests/integration/fleetctl/help_examples_test.ts",
  "tests/e2e/build/compiled_programs_test.ts",
  "tests/integration/updater/settings_run_test.ts",
  "tests/e2e/upgrade/server_snapshot_test.ts",
  "tests/e2e/upgrade/outage_test.ts",
  "tests/e2e/upgrade/kill_test.ts",
  "tests/e2e/upgrade/repair_test.ts",
  "tests/compatibility/operator_test.ts",
  "tests/compatibility/devices_test.ts",
  "tests/conformance/resource_store_kubernetes_test.ts",
  "tests/conformance/oldest_nats_test.ts",
  "tests/conformance/bus_nats_test.ts",
  "tests/integration/nats/cut_points_test.ts",
  "tests/integration/cluster/cut_off_test.ts",
  "tests/integration/cluster/frozen_replica_test.ts",
  "tests/integration/control_plane/busy_backup_test.ts",
  "tests/simulation/fleet/stack_crashes_test.ts",
  "tests/simulation/fleet/fleet_model_test.ts",
  "tests/simulation/fleet/window_model_test.ts",
  "tests/simulation/crash/power_cut_test.ts",
  "tests/integration/podman/image_deltas_test.ts",
  "tests/integration/podman/volume_transfers_test.ts",
  "tests/simulation/pulls/pull_faults_test.ts",
  "tests/simulation/system_upgrade/upgrade_crash_test.ts",
];

/** How many other files of a folder share a process at most. More would leave one shard running alone at the end. */
const FILES_PER_SHARD = 6;

/** The order in which the suites start after the long files. Those that never wait fill the processors at the end. */
const START_ORDER = ["lab", "e2e", "compatibility", "integration", "conformance", "unit", "simulation", "doc"];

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

/** The shards of these suites, so ordered that no long one runs alone at the end. */
export function inStartOrder(suites: readonly TestSuite[]): Shard[] {
  const shards = suites.toSorted((a, b) => START_ORDER.indexOf(a.name) - START_ORDER.indexOf(b.name))
    .flatMap((suite) => suite.shards);
  const long = LONG_TESTS.flatMap((path) => shards.filter(({ name }) => name.startsWith(path)));
  return [...new Set([...long, ...shards])];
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

/** A process for each long file, and for every few others of a folder. The lab boots one device at a time. */
function slowShards(suite: string, files: readonly string[] = []): Shard[] {
  if (suite === "lab") return shard(suite, ["--no-check"], files);
  return [...Map.groupBy(files, (file) => dirname(file))].flatMap(([folder, inFolder]) => {
    const alone = inFolder.filter((file) => LONG_TESTS.some((path) => file.startsWith(path)));
    const others = inFolder.filter((file) => !alone.includes(file));
    const count = Math.ceil(others.length / FILES_PER_SHARD);
    const groups = Map.groupBy(others, (_, index) => index % count).values();
    return [...alone.map((file) => [file]), ...groups].map((group) => ({
      name: group.length === 1 ? group.join() : `${folder}/{${group.map((file) => basename(file)).join()}}`,
      folder,
      flags: ["--no-check"],
      files: group,
      asOneModule: group.length > 1,
    }));
  });
}

function shard(name: string, flags: readonly string[], files: readonly string[] = []): Shard[] {
  return files.length === 0 ? [] : [{ name, folder: name, flags, files, asOneModule: false }];
}

export function isTest(path: string): boolean {
  return path.endsWith("_test.ts");
}

function suiteOf(path: string): string {
  const contains = (folder: string) => path.startsWith(`tests/${folder}/`);
  return Object.entries(SLOW_SUITES).find(([, folders]) => folders.some(contains))?.[0] ?? "unit";
}
