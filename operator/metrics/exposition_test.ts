import { assertEquals } from "@std/assert";
import { gauge, Histogram } from "./exposition.ts";

const samples = (text: string) => text.replaceAll("harmony_fleet_", "").split("\n").slice(2, -1);

Deno.test("a gauge escapes its labels, and omits samples without a value", () => {
  assertEquals(samples(gauge("g", "Help.", [[{ a: '"\\\n', b: "" }, true], [{}, Infinity], [{ a: "x" }, undefined]])), [
    String.raw`g{a="\"\\\n",b=""} 1`,
    "g +Inf",
  ]);
});

Deno.test("a histogram's buckets are cumulative and include their bound", () => {
  const histogram = new Histogram("h", "Help.", "k", [1, 2]).declare("a");
  for (const durationMs of [1_000, 1_500, 3_000, -1, NaN]) histogram.observe("a", durationMs);
  histogram.observe("undeclared", 1);
  assertEquals(samples(histogram.render()), [
    'h_bucket{k="a",le="1"} 1',
    'h_bucket{k="a",le="2"} 2',
    'h_bucket{k="a",le="+Inf"} 3',
    'h_sum{k="a"} 5.5',
    'h_count{k="a"} 3',
  ]);
});
