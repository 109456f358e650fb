import { assertEquals } from "@std/assert";
import { replicasIn } from "./server_facts.ts";

Deno.test("a replica that its leader has never heard has been silent since the election", () => {
  const isOffline = (ledForMs: number, current = false) => {
    const cluster = { leader: "n0", leader_since: new Date(0).toISOString(), replicas: [{ name: "n1", current }] };
    return replicasIn({ ts: new Date(ledForMs).toISOString(), cluster })[0]?.isOffline;
  };
  assertEquals([10_000, 10_001, 299_999, 300_000].map((ms) => isOffline(ms)), [false, true, true, false]);
  assertEquals(isOffline(60_000, true), false);
  assertEquals(replicasIn({ cluster: { leader: "n0", replicas: [{ name: "n1" }] } })[0]?.isOffline, false);
});
