import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { WHOLE_UPGRADE_TEST } from "./default_tests.ts";
import { mayStartShard, selectSuites } from "./run_tests.ts";
import { inStartOrder, testSuites } from "./test_suites.ts";

const TREE = [
  "mod.ts",
  "contracts/ids.ts",
  "contracts/ids_test.ts",
  "lib/log.ts",
  "testing/fakes/clock_test.ts",
  "tests/simulation/crash/matrix_test.ts",
  "tests/simulation/crash/matrix.ts",
  "tests/simulation/tasks/model_test.ts",
  "tests/architecture/rules_test.ts",
  "tests/golden/wire.json",
  "docs/wire.md",
];
const EXAMPLES = ["mod.ts", "contracts/ids_test.ts", "lib/log.ts", "tests/simulation/crash/matrix.ts"];

Deno.test("testSuites() sorts every test into one suite, and finds the documented files", () => {
  const suites = testSuites(TREE, EXAMPLES);
  assertEquals(suites.map(({ name, quick, shards }) => [name, quick, shards.map((shard) => shard.files)]), [
    ["unit", true, [["contracts/ids_test.ts"], ["testing/fakes/clock_test.ts"], ["tests/architecture/rules_test.ts"]]],
    ["doc", true, [["mod.ts", "lib/log.ts"]]],
    ["simulation", false, [["tests/simulation/crash/matrix_test.ts"], ["tests/simulation/tasks/model_test.ts"]]],
  ]);
  assertEquals(
    suites.map(({ shards }) => shards.map(({ folder, flags, asOneModule }) => [folder, ...flags, asOneModule]).at(-1)),
    [
      ["unit", "--no-check", true],
      ["doc", "--doc", false],
      ["tests/simulation/tasks", "--no-check", false],
    ],
  );
});

Deno.test("testSuites() lets the short files of a folder share processes, and the long ones start first", () => {
  const short = [..."abcdefg"].map((name) => `tests/integration/podman/${name}_test.ts`);
  const long = "tests/integration/podman/agent_podman_test.ts";
  const suites = testSuites(["lib/log_test.ts", ...short, long, "tests/e2e/demo/a_test.ts"], []);
  assertEquals(inStartOrder(suites).map(({ asOneModule, files, name }) => [name, files.length, asOneModule]), [
    [long, 1, false],
    ["tests/e2e/demo/a_test.ts", 1, false],
    ["tests/integration/podman/{a_test.ts,c_test.ts,e_test.ts,g_test.ts}", 4, true],
    ["tests/integration/podman/{b_test.ts,d_test.ts,f_test.ts}", 3, true],
    ["unit tests of lib", 1, true],
  ]);
});

Deno.test("testSuites() leaves out suites without tests", () => {
  assertEquals(testSuites(["docs/wire.md", "agent/main.ts"], ["agent/main.ts"]), []);
});

Deno.test("selectSuites() picks by name and by kind, and passes the rest on", () => {
  const names = (...args: string[]) => {
    const selection = selectSuites({ paths: TREE, withExamples: EXAMPLES }, args);
    return typeof selection === "string" ? selection : selection.suites.map((suite) => suite.name);
  };
  assertEquals(names(), ["unit", "doc", "simulation"]);
  assertEquals(names("--quick"), ["unit", "doc"]);
  assertEquals(names("--outside"), ["simulation"]);
  assertEquals(names("simulation", "unit", "--", "--filter", "x"), ["unit", "simulation"]);
  assertStringIncludes(String(names("crush")), 'no suite "crush"');
  assertEquals(names("--jobs=1", "doc"), ["doc"]);
  assertStringIncludes(String(names("--jobs=0")), "at least 1");
  assertStringIncludes(String(names("--fast")), "unknown option: --fast");
});

Deno.test("selectSuites() leaves tests out only if the arguments choose none", () => {
  const omitted = "tests/e2e/upgrade/kill_test.ts";
  const filesOf = (...args: string[]) => {
    const selection = selectSuites({ paths: [WHOLE_UPGRADE_TEST, omitted], withExamples: [] }, args);
    assert(typeof selection !== "string");
    return inStartOrder(selection.suites).flatMap(({ files }) => files).toSorted();
  };
  for (const args of [[], ["--jobs=1"], ["--", "--filter", "x"]]) assertEquals(filesOf(...args), [WHOLE_UPGRADE_TEST]);
  for (const arg of ["--all", "--outside", "--list", "e2e"]) assertEquals(filesOf(arg), [WHOLE_UPGRADE_TEST, omitted]);
});

Deno.test("mayStartShard() fills idle processors, up to a cap, unless --jobs is given", () => {
  const twoCores = { processors: 2, jobs: undefined };
  assertEquals(mayStartShard({ ...twoCores, running: 2, idleShare: 0 }), true);
  assertEquals(mayStartShard({ ...twoCores, running: 3, idleShare: 0.02 }), false);
  assertEquals(mayStartShard({ ...twoCores, running: 3, idleShare: 0.5 }), true);
  assertEquals(mayStartShard({ ...twoCores, running: 8, idleShare: 1 }), false);
  assertEquals(mayStartShard({ ...twoCores, jobs: 1, running: 1, idleShare: 1 }), false);
  assertEquals(mayStartShard({ ...twoCores, jobs: 5, running: 4, idleShare: 0 }), true);
});
