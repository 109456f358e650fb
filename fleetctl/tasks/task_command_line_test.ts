import { assert, assertEquals } from "@std/assert";
import { parseCommandLine } from "../command_line.ts";

Deno.test("the command line of tasks: what it takes, and what it refuses", () => {
  const parse = (line: string) => parseCommandLine(line.split(" "), "", null);
  const ran = parse("task run up --group a --group b -l site=lab --deadline 90m --yes");
  assert(ran.kind === "run" && ran.invocation.command === "task-run");
  assertEquals([ran.invocation.spec, ran.invocation.yes], [{
    allowedGroups: ["a", "b"],
    targetSelector: { matchLabels: { site: "lab" } },
    deadlineSeconds: 5_400,
    systemUpgradeV1: {},
  }, true]);
  const plain = parse("task run up --group a");
  assert(plain.kind === "run" && plain.invocation.command === "task-run");
  assertEquals([plain.invocation.spec.deadlineSeconds, plain.invocation.spec.targetSelector], [21_600, {}]);
  for (const [line, name] of [["task get", "get"], ["task watch up", "watch"]] as const) {
    const { kind, ...rest } = parse(line);
    assert(kind === "run" && "invocation" in rest && rest.invocation.command === name);
  }
  const past = parse("task history up");
  assert(past.kind === "run" && past.invocation.command === "task-history");
  assertEquals(past.invocation.names, ["up"]);
  const listed = parse("task devices up --phase failed --reason DiskFull");
  assert(listed.kind === "run" && listed.invocation.command === "task-devices");
  assertEquals([listed.invocation.phase, listed.invocation.reason], ["failed", "DiskFull"]);
  const wrong = [
    "task run up",
    "task run Up --group a",
    "task run up --group a --deadline 8d",
    "task run up --group a --deadline 59s",
    "task run up --group a --deadline soon",
    "task run up --group a --group a",
    "task devices up --reason no-reason",
    "task devices up --phase cancelled",
    "task cancel up",
    "task history Not_A_Name",
  ];
  for (const line of wrong) assertEquals(parse(line).kind, "usage", line);
});
