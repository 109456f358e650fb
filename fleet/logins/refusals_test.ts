import { assertEquals } from "@std/assert";
import { type RefusalsRecord, REFUSED_KEYS_MAX, type TokenRecord } from "./records.ts";
import { REFUSAL_COUNTS_MS, refusedCount, withRefusal } from "./refusals.ts";

const USED_UP = { uses: 1, used: 1 } as TokenRecord;

Deno.test("any number of refused keys cause a limited number of writes, until those refusals are old", () => {
  let record: RefusalsRecord | undefined;
  let writes = 0;
  for (let attempt = 0; attempt < 20 * REFUSED_KEYS_MAX; attempt++) {
    const next = withRefusal(record, `U${Math.floor(attempt / 2)}`, 0);
    if (next !== null) writes++;
    record = next ?? record;
  }
  assertEquals([writes, refusedCount(USED_UP, record, 0)], [REFUSED_KEYS_MAX, REFUSED_KEYS_MAX]);
  assertEquals(Object.keys(withRefusal(record, "ULATE", REFUSAL_COUNTS_MS)?.keys ?? {}), ["ULATE"]);
});

Deno.test("a refusal counts for as long as the device keeps asking, and an extension would help it", () => {
  const hourMs = 3_600_000;
  const first = withRefusal(undefined, "UA", 0) ?? undefined;
  const countAt = (record: RefusalsRecord | undefined, nowMs: number) => refusedCount(USED_UP, record, nowMs);
  assertEquals([countAt(first, REFUSAL_COUNTS_MS - 1), countAt(first, REFUSAL_COUNTS_MS)], [1, 0]);
  assertEquals(countAt(withRefusal(first, "UA", hourMs) ?? undefined, REFUSAL_COUNTS_MS), 1);
  assertEquals(refusedCount({ ...USED_UP, uses: 2 }, first, 0), 0);
  assertEquals(refusedCount({ ...USED_UP, revokedAt: new Date(0).toISOString() }, first, 0), 0);
});
