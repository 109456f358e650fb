import { assertEquals, assertStringIncludes } from "@std/assert";
import { REPOSITORY_ROOT } from "../build/bundle.ts";
import { parseBenchReport } from "./measure/bench_report.ts";

Deno.test("deno bench needs no permission and no file name, and measures each subject beside a baseline", async () => {
  // Neither flag changes what runs: one skips the type check, and the other makes the output readable here.
  const args = ["bench", "--no-check", "--json"];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd: REPOSITORY_ROOT }).output();
  assertEquals(success, true, new TextDecoder().decode(stderr));
  const report = new TextDecoder().decode(stdout);
  assertStringIncludes(report, '"sha256-stream-16mib/ours"');
  const groups = Map.groupBy(parseBenchReport(report), ({ group }) => group);
  assertEquals([...groups.keys()].sort(), [
    "canonical-digest-attempt",
    "canonical-digest-status",
    "journal-codec-64-outcomes",
    "sha256-stream-16mib",
    "snapshot-replay-10k",
  ]);
  for (const [group, times] of groups) assertEquals(times.map(({ isBaseline }) => isBaseline), [false, true], group);
});
