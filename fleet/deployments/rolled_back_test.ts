import { assertEquals } from "@std/assert";
import { hasCrashed } from "./reports.ts";
import { upText } from "./rolled_back.ts";

const ROLLED_BACK = "rolled back to the previous container: exited with code 1";

Deno.test("a report that names the serving workload is believed, whatever its error says", () => {
  const report = { phase: "failed", reason: "ContainerFailed", receivedAtMs: 0 } as const;
  assertEquals(hasCrashed({ ...report, serving: "desired", error: ROLLED_BACK }), true);
  assertEquals(hasCrashed({ ...report, serving: "restored", error: "app: other words" }), false);
});

Deno.test("a deployment is up on its previous version only if the rollback has worked", () => {
  const status = { targets: 1, ready: 0, failed: 1, pending: 0 };
  const lastFailure = { device: "till-1", serving: "restored" } as const;
  assertEquals(upText({ ...status, lastFailure }), "up on the previous version");
  assertEquals(upText({ ...status, lastFailure, unhealthy: 1 }), undefined);
  assertEquals(upText({ ...status, lastFailure: { ...lastFailure, serving: "desired" } }), undefined);
});
