import { assertEquals } from "@std/assert";
import { areManyUnhealthy, isUnhealthy, nextOutageSince } from "./health.ts";
import type { Report } from "./reports.ts";

const [FIRST, LATER] = [{ ranWell: [] }, { ranWell: ["earlier"] }];

function failed(reason: string, error = ""): Report {
  return { phase: "failed", reason, error, receivedAtMs: 0 };
}

Deno.test("an agent's word on its health counts, whatever the phase", () => {
  assertEquals(isUnhealthy(FIRST, { ...failed("ImageUnavailable"), healthy: true }), false);
  assertEquals(isUnhealthy(LATER, { ...failed("ImageUnavailable"), healthy: false }), true);
  assertEquals(isUnhealthy(LATER, { phase: "progressing", reason: "Pulling", healthy: false, receivedAtMs: 0 }), true);
});

Deno.test("the health of a device with an older agent follows from its failure", () => {
  const cases: [typeof LATER, Report | undefined, boolean][] = [
    [FIRST, undefined, false],
    [FIRST, { phase: "progressing", receivedAtMs: 0 }, false],
    [LATER, failed("ContainerUnhealthy"), true],
    [LATER, failed("ImageUnavailable"), false],
    [FIRST, failed("ImageUnavailable"), true],
    [FIRST, failed("RolledBack", "app: restarted 3 times; rolled back to the previous workload"), false],
    [LATER, failed("RolledBack", "app: restarted 3 times; rolled back to the previous workload, where app: no"), true],
    [FIRST, failed("StartFailed", "app: rolled back to the previous container: no"), false],
    [LATER, failed("StartFailed", "app: rolled back to the previous container: no; it also failed to start"), true],
  ];
  for (const [entry, report, expected] of cases) assertEquals(isUnhealthy(entry, report), expected, report?.error);
});

Deno.test("an unhealthy device stays so while it tries a fix, until it is ready", () => {
  const during = (phase: Report["phase"]) => isUnhealthy({ ...LATER, wasUnhealthy: true }, { phase, receivedAtMs: 0 });
  assertEquals([during("pending"), during("progressing"), during("ready")], [true, true, false]);
});

Deno.test("an outage needs three devices and over a tenth of the targets", () => {
  assertEquals([areManyUnhealthy(2, 2), areManyUnhealthy(3, 29), areManyUnhealthy(3, 30), areManyUnhealthy(3, 31)], [
    false,
    true,
    false,
    false,
  ]);
});

Deno.test("an outage keeps its start until the devices recover", () => {
  const outageSince = "2026-06-01T12:00:00.000Z";
  const facts = { unhealthy: 3, targets: 3, nowMs: Date.parse(outageSince) };
  assertEquals(nextOutageSince(undefined, facts), outageSince);
  const previous = { targets: 3, ready: 0, failed: 3, pending: 0, outageSince };
  const later = { ...facts, nowMs: facts.nowMs + 60_000 };
  assertEquals(nextOutageSince(previous, later), outageSince);
  assertEquals(nextOutageSince(previous, { ...later, unhealthy: 0 }), undefined);
});
