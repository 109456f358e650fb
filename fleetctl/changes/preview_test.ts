import { assertEquals } from "@std/assert";
import { FLEETCTL_PROBLEMS_MAX } from "../manifest/read_manifest.ts";
import { plainPaint } from "../render/terminal.ts";
import { renderProblems } from "../commands/apply.ts";
import type { FleetImpact } from "./impact.ts";
import { FIELD_CHANGE_MAX_CHARS, renderPreview } from "./preview.ts";

const NO_IMPACT: FleetImpact = {
  groupsFrom: "Device.spec.groups",
  releases: [],
  deployments: [],
  devices: [],
  newAttempts: 0,
  workloadsChanged: 0,
};

Deno.test("renderPreview() shows a changed field whole up to its limit", () => {
  const line = (chars: number) => {
    const to = "x".repeat(chars - '+ spec.a: ""'.length);
    const result = {
      kind: "Device",
      name: "d",
      action: "configured",
      changes: [{ path: "spec.a", to }],
      warnings: [],
    } as const;
    return renderPreview([result], NO_IMPACT, plainPaint).split("\n")[1]?.slice(2) ?? "";
  };
  for (const chars of [FIELD_CHANGE_MAX_CHARS - 1, FIELD_CHANGE_MAX_CHARS]) {
    assertEquals(line(chars).endsWith('x"'), true);
  }
  assertEquals([line(FIELD_CHANGE_MAX_CHARS + 1).length, line(FIELD_CHANGE_MAX_CHARS + 1).at(-1)], [
    FIELD_CHANGE_MAX_CHARS,
    "…",
  ]);
});

Deno.test("renderPreview() shows gained, lost, tied and unaffected devices", () => {
  const release = { release: "r", targets: 1, wouldUpgrade: 0, others: { Paused: 1 }, gained: 1, lost: 2, tied: 3 };
  const result = { kind: "AgentRelease", name: "r", action: "unchanged", changes: [], warnings: [] } as const;
  assertEquals(
    renderPreview([result], { ...NO_IMPACT, releases: [{ ...release, canaries: 0, canariesOnline: 0 }] }, plainPaint),
    [
      "agentrelease/r unchanged (dry run)",
      "  targets 1 device: 0 would upgrade; would not: 1 Paused",
      "  1 device would move to this release",
      "  2 devices would leave this release",
      "  3 devices would also match a release of the same priority, and install neither",
      "nothing was changed; applying this would start no upgrades and change no containers (based on Device.spec.groups)",
      "",
    ].join("\n"),
  );
});

Deno.test("renderProblems() escapes control characters", () => {
  const problem = {
    file: "f\u001b[2J",
    line: 3,
    document: 1,
    subject: "Device/d",
    path: "a",
    message: "a: is\nwrong",
    hint: "try b",
  };
  assertEquals(renderProblems([problem]), "f\\u001b[2J:3: document 1 (Device/d): a: is\\nwrong; try b\n");
  assertEquals(
    renderProblems([{ file: "f", path: "", message: "file: has no documents" }]),
    "f: file: has no documents\n",
  );
});

Deno.test("renderProblems() lists problems up to the limit, and counts the rest", () => {
  for (const extra of [-1, 0, 1]) {
    const problems = Array.from(
      { length: FLEETCTL_PROBLEMS_MAX + extra },
      () => ({ file: "f", path: "", message: "m" }),
    );
    const listed = "f: m\n".repeat(FLEETCTL_PROBLEMS_MAX + Math.min(extra, 0));
    assertEquals(renderProblems(problems), listed + (extra > 0 ? "and 1 more\n" : ""));
  }
});
