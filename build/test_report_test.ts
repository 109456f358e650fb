import { assertEquals } from "@std/assert";
import { addResults, failuresIn, NO_TESTS, readReport, skippedLines, summaryLine } from "./test_report.ts";

const REPORT = `<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="deno test" tests="6" failures="2" errors="0" time="0.036">
    <testsuite name="./a_test.ts" tests="6" disabled="1" errors="0" failures="2">
        <testcase name="ok" classname="./a_test.ts" time="0.026" line="1" col="6">
        </testcase>
        <testcase name="ignored (skipped: needs &quot;root&quot;)" classname="./a_test.ts" time="0.000" line="3" col="6">
            <skipped/>
        </testcase>
        <testcase name="steps" classname="./a_test.ts" time="0.002" line="4" col="6">
            <failure message="1 test step failed">1 test step failed.</failure>
        </testcase>
        <testcase name="one &gt; two" classname="./a_test.ts" time="0.000" line="4" col="43">
        </testcase>
        <testcase name="steps &gt; a" classname="./a_test.ts" time="0.000" line="4" col="43">
        </testcase>
        <testcase name="steps &gt; a &gt; b" classname="./a_test.ts" time="0.000" line="4" col="72">
            <failure message="Uncaught Error: x
&lt;/testcase&gt;">Error: x</failure>
        </testcase>
    </testsuite>
</testsuites>
`;

Deno.test("readReport() counts tests and not their steps", () => {
  assertEquals(readReport(REPORT), { passed: 2, failed: 1, skipped: ['ignored (skipped: needs "root")'] });
});

Deno.test("readReport() returns null for a report that was cut off", () => {
  assertEquals(readReport(""), null);
  assertEquals(readReport(REPORT.slice(0, -20)), null);
});

Deno.test("summaryLine() names skipped tests only when there are any", () => {
  assertEquals(summaryLine({ passed: 2, failed: 0, skipped: [] }), "2 passed, 0 failed");
  assertEquals(
    summaryLine(addResults({ passed: 2, failed: 0, skipped: ["a"] }, { passed: 3, failed: 4, skipped: ["b"] })),
    "5 passed, 4 failed, 2 skipped",
  );
});

Deno.test("skippedLines() groups skipped tests by their reason", () => {
  const skipped = [
    "a() works (skipped: needs ip (apt install iproute2))",
    "b",
    "c (skipped: needs ip (apt install iproute2))",
  ];
  assertEquals(skippedLines({ ...NO_TESTS, skipped }), [
    "skipped 2 tests: needs ip (apt install iproute2)",
    "skipped 1 test: b",
  ]);
});

Deno.test("failuresIn() drops the titles before the errors, and keeps the end of a run that crashed", () => {
  assertEquals(failuresIn("a ... ok\nb ... FAILED\n\n\x1b[1m ERRORS \x1b[0m\nb => x_test.ts\n"), "b => x_test.ts");
  assertEquals(failuresIn("a ... ok\nSegmentation fault\n"), "a ... ok\nSegmentation fault");
});
