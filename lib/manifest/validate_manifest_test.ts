import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { changed, sampleOf } from "../../testing/samples/resource_corpus.ts";
import { validateManifest } from "./validate_manifest.ts";

function problemsOf(document: unknown) {
  const result = validateManifest(document);
  return result.ok ? [] : result.problems;
}

Deno.test("validateManifest() reports a typo together with the rules that the spec breaks", () => {
  const document = changed("TaskSchedule", "spec.template.targetSelector", { matchLabel: { site: "lab" } });
  document.spec.schedule = { cron: "0 0 30 2 *" };
  document.metadata.name = "Weekly";
  const problems = problemsOf(document);
  const paths = ["spec.template.targetSelector.matchLabel", "metadata.name", "spec.schedule.cron"];
  assertEquals(problems.map(({ path }) => path), paths);
  assertEquals(problems[0]?.hint, "did you mean matchLabels?");
});

Deno.test("validateManifest() corrects a clear value in its result, and leaves the document alone", () => {
  const document = changed("AgentRelease", "spec.priority", "5");
  const result = validateManifest(document);
  assert(result.ok && result.resource.kind === "AgentRelease");
  assertEquals([result.resource.spec.priority, document.spec.priority], [5, "5"]);
});

Deno.test("a validated release that omits paused still omits it, so applying the result resumes nothing", () => {
  const result = validateManifest(changed("AgentRelease", "spec.paused", undefined));
  assert(result.ok);
  assertEquals("paused" in result.resource.spec, false);
  assertEquals(validateManifest(result.resource), result);
});

Deno.test("validateManifest() returns a problem for whatever a parser can produce that is no resource", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const document of [undefined, null, "text", [], cycle, { size: 1n }]) {
    assertEquals(problemsOf(document).map(({ path }) => path), [""]);
  }
  const list = { apiVersion: "v1", kind: "List", items: [sampleOf("Device")] };
  assertStringIncludes(problemsOf(list)[0]?.hint ?? "", "each of its items");
});
