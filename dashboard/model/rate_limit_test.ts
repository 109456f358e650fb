import { assertEquals } from "@std/assert";
import { RateLimit, REQUESTS_BURST, REQUESTS_PER_SECOND } from "./rate_limit.ts";

Deno.test("a rule gets its burst, then its rate, and never more than a burst after a pause", () => {
  const limit = new RateLimit();
  const admitted = (name: string, atMs: number) =>
    Array.from({ length: 2 * REQUESTS_BURST }).filter(() => limit.take(name, atMs)).length;
  assertEquals(
    [admitted("a", 0), admitted("a", 0), admitted("b", 0), admitted("a", 1_000), admitted("a", 3_600_000)],
    [REQUESTS_BURST, 0, REQUESTS_BURST, REQUESTS_PER_SECOND, REQUESTS_BURST],
  );
});
