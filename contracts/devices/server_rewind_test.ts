import { assertEquals } from "@std/assert";
import { hasServerGoneBack, nextAcceptedCount } from "./server_rewind.ts";

const [EARLIER, THEN, LATER] = ["2027-01-01T00:00:00.000Z", "2027-01-02T00:00:00.000Z", "2027-01-03T00:00:00.000Z"];
const ACKNOWLEDGED = { accepted: 5, revision: 100, updatedAt: THEN };
const withCount = (accepted: number) => ({ ...ACKNOWLEDGED, accepted });

Deno.test("a server has gone back only if its count is below the acknowledged one", () => {
  assertEquals([4, 5, 6].map((count) => hasServerGoneBack(withCount(count), ACKNOWLEDGED)), [true, false, false]);
  assertEquals(hasServerGoneBack(null, ACKNOWLEDGED), false);
  assertEquals(hasServerGoneBack(withCount(0), undefined), false);
});

Deno.test("a device info without a count shows a server that has gone back only if it predates the upgrade", () => {
  const judge = (revision: number, updatedAt: string) => hasServerGoneBack({ revision, updatedAt }, ACKNOWLEDGED);
  assertEquals(judge(99, EARLIER), true);
  assertEquals(judge(101, LATER), false, "after a rollback of the agent");
  assertEquals(judge(101, EARLIER), false, "after a rollback, with a wrong clock");
  assertEquals(judge(3, LATER), false, "after a rollback, in a new bucket");
});

Deno.test("a count stays while nothing happens, and never falls below the server's or the acknowledged one", () => {
  assertEquals(nextAcceptedCount(0, null, undefined), 1);
  assertEquals(nextAcceptedCount(0, withCount(5), ACKNOWLEDGED), 5);
  assertEquals(nextAcceptedCount(6, withCount(5), ACKNOWLEDGED), 6);
  assertEquals(nextAcceptedCount(0, withCount(9), ACKNOWLEDGED), 9);
  assertEquals(nextAcceptedCount(5, withCount(2), ACKNOWLEDGED), 6);
  assertEquals(nextAcceptedCount(6, null, ACKNOWLEDGED), 6);
});

Deno.test("without a device info, only a desired state that is older by revision and time shows a server gone back", () => {
  const acknowledged = { ...ACKNOWLEDGED, desired: { revision: 50, receivedAtMs: 2_000 } };
  const judge = (lastRevision: number, oldestAtMs: number) =>
    hasServerGoneBack(null, acknowledged, { lastRevision, oldestAtMs });
  assertEquals(judge(49, 1_999), true);
  assertEquals(judge(50, 2_000), false, "with the accepted write");
  assertEquals([judge(3, 2_000), judge(3, 2_001)], [false, false], "in a new bucket");
  assertEquals([judge(50, 1_999), judge(51, 1_999)], [false, false], "after the server's clock was set back");
  assertEquals(hasServerGoneBack(null, acknowledged, null), false, "in an empty bucket");
  const older = { lastRevision: 1, oldestAtMs: 1 };
  assertEquals(hasServerGoneBack(null, ACKNOWLEDGED, older), false, "before the first desired state");
  assertEquals(hasServerGoneBack(withCount(5), acknowledged, older), false, "with a device info");
});
