import { assertEquals } from "@std/assert";
import type { Liveness } from "../../contracts/membership/device_resource.ts";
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
  // A change may keep a device from booting, so an overdue reboot counts as silence from its start.
  assertEquals(silentSinceMs("Stale", 200_000, { rebootOrderedAt: new Date(1_000).toISOString() }), 200_000);
});
