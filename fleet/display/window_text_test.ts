import { assertEquals } from "@std/assert";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { windowFields } from "./window_text.ts";

Deno.test("a secret that waits for the window is not described as having skipped it with its workload", () => {
  const skipped = deployment({
    name: "web",
    window: { start: "02:00", end: "04:00", timeZone: "UTC" },
    skipWindowFor: workloadVersion(deployment({ name: "web" }).spec.podmanV0),
    skipWindowForValuesBefore: "2026-06-01T12:00:00.000Z",
  });
  assertEquals(windowFields(skipped)[0], ["Window", "daily 02:00 to 04:00 in UTC; skipped for this workload"]);

  const valueChange = { type: "secret", name: "token", group: "edge" } as const;
  const status = { targets: 2, ready: 0, failed: 0, pending: 2, valueChange };
  assertEquals(windowFields({ ...skipped, status }).slice(0, 2), [
    ["Window", "daily 02:00 to 04:00 in UTC"],
    ["Skipped for", "secrets and labels edited up to 2026-06-01T12:00:00.000Z; later edits wait"],
  ]);
});
