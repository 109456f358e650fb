import { assertEquals } from "@std/assert";
import { gauge, Histogram } from "./exposition.ts";

const samples = (text: string) => text.replaceAll("harmony_fleet_", "").split("\n").slice(2, -1);

Deno.test("a gauge escapes its labels, and omits samples without a value", () => {
  assertEquals(samples(gauge("run_failed", [[['"\\\n', ""], true], [["a", "b"], undefined]])), [
    String.raw`run_failed{run="\"\\\n",reason=""} 1`,
  ]);
  assertEquals(samples(gauge("silent_sites", Infinity)), ["silent_sites +Inf"]);
});

Deno.test("a histogram's buckets are cumulative and include their bound", () => {
  const histogram = new Histogram("agent_gap_seconds", [1, 2]).declare("a");
  for (const durationMs of [1_000, 1_500, 3_000, -1, NaN]) histogram.observe("a", durationMs);
  histogram.observe("undeclared", 1);
  assertEquals(samples(histogram.render()), [
    'agent_gap_seconds_bucket{outcome="a",le="1"} 1',
    'agent_gap_seconds_bucket{outcome="a",le="2"} 2',
    'agent_gap_seconds_bucket{outcome="a",le="+Inf"} 3',
    'agent_gap_seconds_sum{outcome="a"} 5.5',
    'agent_gap_seconds_count{outcome="a"} 3',
  ]);
});
