import { assertEquals } from "@std/assert";
import type { Liveness } from "../../contracts/device_resource.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { silenceOf } from "./target.ts";

Deno.test("a device that has yet to send its first heartbeat did not fall silent when it was enrolled", () => {
  const metadata = { ...release({ name: "d" }).metadata, creationTimestamp: new Date(0).toISOString() };
  const silentSinceMs = (liveness: Liveness, sinceMs: number, reboot = {}) => {
    const livenessSince = new Date(sinceMs).toISOString();
    return silenceOf(metadata, { liveness, livenessSince, quarantined: false, failedIdentities: [], ...reboot })
      .silentSinceMs;
  };
  assertEquals(silentSinceMs("Unknown", 1_000), 0);
  assertEquals([silentSinceMs("Unknown", 200_000), silentSinceMs("Stale", 1_000)], [200_000, 1_000]);
  assertEquals(silentSinceMs("Online", 1_000), undefined);
  // The silence of a reboot that a task has ordered does not count, but a later one does.
  const reboot = { rebootOrderedAt: new Date(1_000).toISOString() };
  assertEquals([silentSinceMs("Stale", 301_000, reboot), silentSinceMs("Stale", 301_001, reboot)], [
    undefined,
    301_001,
  ]);
});
