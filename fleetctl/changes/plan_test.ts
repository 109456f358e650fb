import { assert, assertEquals, assertThrows } from "@std/assert";
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import type { InputOf, ReleaseInput } from "../manifest/decode_manifest.ts";
import { fieldChangeText } from "../../fleet/display/field_changes.ts";
import { planApply } from "./plan.ts";

const UID = "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11";
const STORED: AgentRelease = release({ name: "r", revision: 3, paused: true, priority: 5 });
const { revision: _revision, paused: _paused, ...SPEC } = STORED.spec;
const INPUT: ReleaseInput = { kind: "AgentRelease", name: "r", spec: SPEC };
const DEVICE: Device = {
  apiVersion: API_VERSION,
  kind: "Device",
  metadata: {
    name: "d1",
    labels: { "device-id": "d1", site: "lab" },
    uid: UID,
    resourceVersion: "9",
    generation: 2,
    creationTimestamp: "2026-06-01T00:00:00.000Z",
  },
  spec: { groups: ["edge"] },
};
const DEVICE_INPUT: InputOf<"Device"> = { kind: "Device", name: "d1", spec: { groups: ["edge"] } };

function changesOf(plan: ReturnType<typeof planApply>): string[] {
  return plan.result.changes.map(fieldChangeText);
}

Deno.test("planApply() creates a missing resource, with defaults and forced labels", () => {
  const plan = planApply(INPUT, null);
  assert(plan.result.action === "created");
  assertEquals([plan.wanted.spec.revision, plan.wanted.spec.paused], [1, false]);
  const device = planApply({ ...DEVICE_INPUT, labels: { site: "x" } }, null);
  assert(device.result.action === "created");
  assertEquals(device.wanted.labels, { site: "x", "device-id": "d1" });
});

Deno.test("planApply() keeps revision and paused where the document leaves them out, and nothing else", () => {
  assertEquals(planApply(INPUT, STORED).result.action, "unchanged");
  const { priority: _priority, ...withoutPriority } = SPEC;
  const plan = planApply({ ...INPUT, spec: { ...withoutPriority, priority: 0 } }, STORED);
  assertEquals(changesOf(plan), ["~ spec.priority: 5 -> 0"]);
  const given = planApply({ ...INPUT, spec: { ...SPEC, revision: 4, paused: false } }, STORED);
  assertEquals(changesOf(given), ["~ spec.revision: 3 -> 4", "~ spec.paused: true -> false"]);
});

Deno.test("planApply() keeps labels where the document has none, and replaces them where it has any", () => {
  assertEquals(planApply(DEVICE_INPUT, DEVICE).result.action, "unchanged");
  const plan = planApply({ ...DEVICE_INPUT, labels: { rack: "7" } }, DEVICE);
  assert(plan.result.action === "configured");
  assertEquals(changesOf(plan), ['+ metadata.labels.rack: "7"', '- metadata.labels.site: "lab"']);
  assertEquals(changesOf(planApply({ ...DEVICE_INPUT, labels: {} }, DEVICE)), [
    '- metadata.labels.site: "lab"',
  ]);
});

Deno.test("planApply() rejects an outdated document, but ignores status changes", () => {
  const at = (changes: Partial<InputOf<"Device">>) => planApply({ ...DEVICE_INPUT, ...changes }, DEVICE).result.action;
  assertEquals(at({ uid: UID, generation: 2, resourceVersion: "1" }), "unchanged");
  assertEquals(assertThrows(() => at({ generation: 1 }), FleetError).code, "E_CONFLICT");
  assertEquals(assertThrows(() => at({ resourceVersion: "8" }), FleetError).code, "E_CONFLICT");
  assertEquals(at({ resourceVersion: "9" }), "unchanged");
  assertEquals(assertThrows(() => at({ uid: "3f1d7a52-1f0e-4c77-9f5e-000000000000" }), FleetError).code, "E_CONFLICT");
});

Deno.test("planApply() restores a deleted resource from a backup", () => {
  assertEquals(planApply({ ...DEVICE_INPUT, uid: UID, generation: 7 }, null).result.action, "created");
});

Deno.test("planApply() warns of a lower revision, and of selectors that match nothing", () => {
  assertEquals(planApply(INPUT, STORED).result.warnings, []);
  assertEquals(planApply({ ...INPUT, spec: { ...SPEC, revision: 3 } }, STORED).result.warnings, []);
  assert(
    planApply({ ...INPUT, spec: { ...SPEC, revision: 2 } }, STORED).result.warnings[0]?.includes(
      "goes back from 3 to 2",
    ),
  );
  const selector = { ...INPUT, spec: { ...SPEC, targetSelector: { matchExpressions: [] } } };
  assert(planApply(selector, null).result.warnings[0]?.includes("matchExpressions is not supported"));
  assertEquals(planApply(DEVICE_INPUT, DEVICE).result.warnings, []);
});
