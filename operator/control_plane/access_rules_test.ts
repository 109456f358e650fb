import { assertEquals } from "@std/assert";
import { type AccessRule, accessRuleKey } from "../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Alarms } from "../../fleet/ports/alarms.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { ago, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { followAccessRules } from "./access_rules.ts";

Deno.test("an operator that starts names the suspended rules in its first check", async () => {
  const fleet = await MemoryFleet.open();
  const rule: AccessRule = {
    schema: 1,
    name: "desk",
    holder: "person",
    role: "reader",
    selectors: [{ region: "north" }],
    state: "suspended",
    tokens: [],
    changedAt: ago(0),
    author: { command: "test" },
  };
  await fleet.reportAt(BUCKETS.accessRules, accessRuleKey(rule.name), rule, 0);
  const [{ bus }, clock, stop] = [fleet, new FakeClock(), new AbortController()];
  const raised: Alarms = {};
  const bucket = () => bus.bucket(BUCKETS.accessRules);
  const following = followAccessRules(bucket, { bus, clock, raised }, silentLogger, stop.signal);
  await using _ = { [Symbol.asyncDispose]: () => (stop.abort(), following) };
  await waitUntil("the pause after the first check", () => clock.sleeping > 0);
  assertEquals(raised.access?.suspended.names, ["desk"]);
});
