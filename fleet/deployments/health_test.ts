import { assertEquals } from "@std/assert";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { isDownOn, isUnhealthy, workloadHealth } from "./health.ts";
import type { Report } from "./reports.ts";

const [FIRST, LATER] = [{ ranWell: [] }, { ranWell: ["earlier"] }];

function failed(reason: string): Report {
  return { phase: "failed", reason, receivedAtMs: 0 };
}

Deno.test("an agent's word on its health counts, whatever the phase", () => {
  assertEquals(isUnhealthy(FIRST, { ...failed("ImageUnavailable"), healthy: true }), false);
  assertEquals(isUnhealthy(LATER, { ...failed("ImageUnavailable"), healthy: false }), true);
  assertEquals(isUnhealthy(LATER, { phase: "progressing", reason: "Pulling", healthy: false, receivedAtMs: 0 }), true);
});

Deno.test("a device's health follows from its failure if the report does not state it", () => {
  const cases: [typeof LATER, Report | undefined, boolean][] = [
    [FIRST, undefined, false],
    [FIRST, { phase: "progressing", receivedAtMs: 0 }, false],
    [LATER, failed("ContainerUnhealthy"), true],
    [LATER, failed("ImageUnavailable"), false],
    [FIRST, failed("ImageUnavailable"), true],
    [FIRST, { ...failed("StartFailed"), serving: "restored" }, false],
    [LATER, { ...failed("StartFailed"), serving: "none" }, true],
  ];
  for (const [entry, report, expected] of cases) assertEquals(isUnhealthy(entry, report), expected, report?.reason);
});

Deno.test("an unhealthy device stays so while it tries a fix, until it is ready", () => {
  const during = (phase: Report["phase"]) => isUnhealthy({ ...LATER, wasUnhealthy: true }, { phase, receivedAtMs: 0 });
  assertEquals([during("pending"), during("progressing"), during("ready")], [true, true, false]);
});

Deno.test("a deployment that was ready is down while its device cannot reach Podman", () => {
  const downFor = (reason: string) => {
    const status = sampleDeviceStatus({ applications: { reason, since: "2026-06-01T12:00:00.000Z" } });
    return isDownOn(status, LATER, { phase: "ready", receivedAtMs: 0 });
  };
  assertEquals([downFor("PodmanUnreachable"), downFor("Unhealthy")], [true, false]);
});

Deno.test("a device is installing only while none of its deployments has run or failed", () => {
  const pulling = { phase: "progressing", isStarting: true, receivedAtMs: 0 } as const;
  assertEquals(workloadHealth([]), undefined);
  assertEquals(workloadHealth([[FIRST, undefined], [FIRST, pulling]]), "Installing");
  assertEquals(workloadHealth([[LATER, pulling]]), "Healthy");
  assertEquals(workloadHealth([[FIRST, { phase: "ready", receivedAtMs: 0 }], [FIRST, pulling]]), "Healthy");
  assertEquals(workloadHealth([[FIRST, failed("ContainerFailed")], [FIRST, pulling]]), "Unhealthy");
});
