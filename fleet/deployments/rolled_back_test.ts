import { assertEquals } from "@std/assert";
import { hasCrashed } from "./reports.ts";
import { failedContainerOf, lastFailureOf, serviceOf, upText } from "./rolled_back.ts";

const ROLLED_BACK = "rolled back to the previous container: exited with code 1";
const CRASHED = "app: kept crashing after the change";

Deno.test("the errors of older agents tell which workload serves", () => {
  const cases = [
    [`app: ${ROLLED_BACK}`, "restored", undefined],
    [`app: ${ROLLED_BACK}; the previous container also failed to start: no such file`, "none", false],
    [`${CRASHED}; rolled back to the previous workload`, "restored", undefined],
    [`${CRASHED}; rolled back to the previous workload, where app: exited with code 1`, "restored", false],
    [`${CRASHED}; cannot roll back: ${ROLLED_BACK}`, "desired", undefined],
    [`${CRASHED}; rolling back to the previous workload`, undefined, undefined],
  ] as const;
  for (const [error, serving, healthy] of cases) assertEquals(serviceOf({ error }), { serving, healthy }, error);
});

Deno.test("a report that names the serving workload is believed, whatever its error says", () => {
  const report = { phase: "failed", reason: "ContainerFailed", receivedAtMs: 0 } as const;
  assertEquals(hasCrashed({ ...report, serving: "desired", error: ROLLED_BACK }), true);
  assertEquals(hasCrashed({ ...report, serving: "restored", error: "app: other words" }), false);
});

Deno.test("a deployment is up on its previous version only if the rollback has worked", () => {
  const status = { targets: 1, ready: 0, failed: 1, pending: 0, lastError: `till-1: app: ${ROLLED_BACK}` };
  assertEquals([lastFailureOf(status).device, upText(status)], ["till-1", "up on the previous version"]);
  assertEquals(upText({ ...status, lastFailure: { device: "till-1", serving: "desired" } }), undefined);
  assertEquals(upText({ ...status, lastError: `till-1: ${CRASHED}; cannot roll back: ${ROLLED_BACK}` }), undefined);
});

Deno.test("the error names the failed container only if the report does not", () => {
  assertEquals(failedContainerOf({ error: CRASHED, failedContainer: "db" }), "db");
  assertEquals(failedContainerOf({ error: CRASHED }), "app");
  assertEquals(failedContainerOf({ error: "the entry cannot be read: too large" }), undefined);
});
