import { assert, assertEquals } from "@std/assert";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { OMISSIONS, runsByDefault, WHOLE_UPGRADE_TEST } from "./default_tests.ts";
import { sourcePaths } from "./source_tree.ts";
import { LONG_TESTS, testSuites } from "./test_suites.ts";

const PATHS = await sourcePaths(REPOSITORY_ROOT);

Deno.test("the default run has every test that is not listed, and one whole upgrade", () => {
  const included = [
    "lib/new_test.ts",
    "tests/integration/new/new_test.ts",
    "tests/new/new_test.ts",
    WHOLE_UPGRADE_TEST,
  ];
  const omitted = ["tests/integration/podman/new_test.ts", "tests/e2e/upgrade/new_test.ts", "tests/vm/new_test.ts"];
  assertEquals([...included, ...omitted].filter(runsByDefault), included);
});

Deno.test("the lists of omitted and long tests name no file or folder that has moved", () => {
  const listed = [WHOLE_UPGRADE_TEST, ...OMISSIONS.flatMap(({ paths }) => paths), ...LONG_TESTS];
  assertEquals(listed.filter((prefix) => !PATHS.some((path) => path.startsWith(prefix))), []);
});

Deno.test("each omitted test is in the suite that the default run names for it", () => {
  for (const { paths, suite } of OMISSIONS) {
    const omitted = PATHS.filter((path) => paths.some((prefix) => path.startsWith(prefix)));
    assertEquals(testSuites(omitted, []).map(({ name }) => name), [suite]);
  }
});

Deno.test("the suites together run each test file of this tree once", () => {
  const run = testSuites(PATHS, []).flatMap(({ shards }) => shards).flatMap(({ files }) => files);
  assert(run.includes(WHOLE_UPGRADE_TEST));
  assertEquals(run.toSorted(), PATHS.filter((path) => path.endsWith("_test.ts")).toSorted());
});
