import { assertEquals } from "@std/assert";
import { renderSizes } from "./report.ts";

Deno.test("renderSizes() shows growth only when there is an earlier figure", () => {
  const bySize = new Map([[10, { time: 1.5, left: 0, bytes: NaN }], [100, { time: 18.04, left: 2, bytes: NaN }]]);
  assertEquals(renderSizes("agents", bySize).trimEnd().split("\n"), [
    "agents  10    100 (x10.0)",
    "time    1.50  18.0 (x12.0)",
    "left    0     2",
    "bytes   -     -",
  ]);
});
