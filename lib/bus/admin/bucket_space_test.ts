import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { NatsBucketSpace } from "./bucket_space.ts";

const BUCKET = BUCKETS.deploymentStatus;
/** A real server's page has 100,000 keys. */
const PAGE_KEYS = 1_000;

const someKeys = (count: number) => Array.from({ length: count }, (_, index) => `d${index}`);

/** Lists the keys of a server that answers in pages, and calls `afterPage` between two requests. */
function listInPages(stored: readonly string[], afterPage = () => {}): Promise<string[]> {
  const apiCall: BusCore["apiCall"] = async (_, body) => {
    const { offset } = body as { offset: number };
    const page = stored.slice(offset, offset + PAGE_KEYS).map((key) => [keySubject(BUCKET, key), 1]);
    const answer = { state: { subjects: Object.fromEntries(page) }, total: stored.length };
    afterPage();
    return answer;
  };
  return new NatsBucketSpace({ options: {}, apiCall } as BusCore).keys(BUCKET);
}

Deno.test("keys() lists every key once, however many pages they fill", async () => {
  for (const count of [0, 1, PAGE_KEYS - 1, PAGE_KEYS, PAGE_KEYS + 1, 3 * PAGE_KEYS]) {
    assertEquals(await listInPages(someKeys(count)), someKeys(count));
  }
});

Deno.test("keys() misses no key if a hundredth of a page is purged between two pages", async () => {
  for (const count of [PAGE_KEYS + 1, 3 * PAGE_KEYS]) {
    const stored = someKeys(count);
    assertEquals(await listInPages(stored, () => stored.splice(0, PAGE_KEYS / 100)), someKeys(count));
  }
});

Deno.test("keys() repeats no key if earlier keys are added between two pages", async () => {
  const stored = someKeys(3 * PAGE_KEYS);
  const keys = await listInPages(stored, () => stored.unshift(`added${stored.length}`));
  assertEquals(keys, someKeys(3 * PAGE_KEYS));
});
