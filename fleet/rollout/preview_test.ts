import { assertEquals } from "@std/assert";
import { DONE, factsOf, MINUTE_MS, openRecord, silentAfter, START_MS } from "../../testing/samples/rollout_samples.ts";
import { newCohort } from "./places.ts";
import { previewRollout } from "./preview.ts";

Deno.test("a preview foresees that dead devices hold a new rollout of the same content", () => {
  const facts = factsOf([[3, DONE, silentAfter(MINUTE_MS)], [1]], { nowMs: START_MS + MINUTE_MS });
  const { gates, record } = previewRollout(undefined, facts);
  assertEquals(record.hold?.reason, "DevicesSilent");
  assertEquals(gates.values().some((gate) => gate === "open"), false);
});

Deno.test("a preview foresees that a wave widens as soon as its last places are given out", () => {
  const facts = factsOf([[8, DONE], [12]]);
  const cohort = { ...newCohort("x86_64"), succeeded: [...facts.targets.keys()].slice(0, 8) };
  const { gates } = previewRollout(openRecord({ cohorts: [cohort] }), facts);
  assertEquals([...gates.values()], Array(12).fill("open"));
});
