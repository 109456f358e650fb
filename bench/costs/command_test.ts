import { assertEquals, assertStringIncludes } from "@std/assert";
import { parseCostsArgs, renderCosts } from "./command.ts";

Deno.test("parseCostsArgs() keeps a page open for longer on a larger fleet, unless it is told how long", () => {
  assertEquals(parseCostsArgs([]), {
    fleets: [{ size: 10, openS: 52 }, { size: 2_000, openS: 52 }, { size: 20_000, openS: 156 }],
    baselineRevision: "20a0bbae",
  });
  assertEquals(parseCostsArgs(["--sizes=300", "--seconds=5", "--baseline=main"]), {
    fleets: [{ size: 300, openS: 5 }],
    baselineRevision: "main",
  });
  assertStringIncludes(String(parseCostsArgs(["--sizes=10,9"])), '--sizes has "9", want a whole number from 10 to');
});

Deno.test("renderCosts() puts the baseline in brackets, and a dash for what has failed", () => {
  const cost = { cpuS: 0.5, peakMib: 80, receivedMib: 2, roundTrips: 7 };
  const costs = { status: { today: cost, old: { ...cost, roundTrips: 9 } }, export: { old: cost } };
  assertEquals(renderCosts(10, costs, "old").trimEnd().split("\n").map((line) => line.split(/ {2,}/)), [
    ["10 devices", "CPU, s", "peak, MiB", "from NATS, MiB", "round trips"],
    ["status", "0.50 (0.50)", "80 (80)", "2 (2)", "7 (9)"],
    ["export", "- (0.50)", "- (80)", "- (2)", "- (7)"],
  ]);
});
