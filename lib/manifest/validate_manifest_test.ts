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

Deno.test("validateManifest() reports every wrong label, annotation and group, and trims every group", () => {
  const document = changed("TaskRun", "spec.allowedGroups", ["a b", "c d", "e ", "f "]);
  document.metadata.labels = { "-a": "x", "-b": "x", c: "-" };
  document.metadata.annotations = { "-a": "x", b: {}, "fleet.nationtech.io/identity": "x" };
  assertEquals(problemsOf(document).map(({ path }) => path), [
    ...["metadata.labels.-a", "metadata.labels.-b", "metadata.labels.c"],
    // Other annotations never make a manifest invalid.
    "metadata.annotations.fleet.nationtech.io/identity",
    ...["spec.allowedGroups[0]", "spec.allowedGroups[1]"],
  ]);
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

Deno.test("validateManifest() takes an undefined member for absent, so the result resumes nothing", () => {
  const release = changed("AgentRelease", "spec.paused", undefined);
  const result = validateManifest({ ...release, spec: { ...release.spec, paused: undefined, other: undefined } });
  assert(result.ok);
  assertEquals("paused" in result.resource.spec, false);
});

Deno.test("validateManifest() accepts the Date that some YAML parsers make of a time", () => {
  const device = sampleOf("Device");
  const until = new Date(device.spec.hold.until);
  const result = validateManifest({ ...device, spec: { ...device.spec, hold: { ...device.spec.hold, until } } });
  assert(result.ok);
  assertEquals(result, validateManifest(device));
});

Deno.test("validateManifest() refuses a Map, which as a selector would select every device", () => {
  const task = sampleOf("TaskRun");
  task.spec.targetSelector = { matchLabels: new Map([["site", "lab"]]) };
  assertStringIncludes(problemsOf(task)[0]?.message ?? "", "a Map");
});
