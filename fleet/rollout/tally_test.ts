import { assert, assertEquals } from "@std/assert";
import { failureReasons, progressCurve } from "../../contracts/history/history_records.ts";
import { HISTORY_ERROR_MAX_CHARS, HISTORY_REASONS_MAX, PROGRESS_POINTS_MAX } from "../../contracts/core/limits.ts";
import { Tally } from "./tally.ts";

function succeededAt(seconds: readonly number[]): Tally {
  const tally = new Tally();
  seconds.forEach((second, index) => tally.add(`d${index}`, { outcome: { kind: "succeeded", atMs: second * 1_000 } }));
  return tally;
}

const upTo = (length: number) => Array.from({ length }, (_, index) => index + 1);

Deno.test("a curve has exact totals from the start to the last result, in at most 48 points", () => {
  for (const count of [0, 1, 46, 47, 48, 5_000]) {
    const points = progressCurve(succeededAt(upTo(count)).progress(0), "");
    assertEquals(points.length, Math.min(count + 1, PROGRESS_POINTS_MAX));
    assertEquals([points[0]?.succeeded, points.at(-1)?.succeeded], [0, count]);
    for (const { at, succeeded } of points) assertEquals(Date.parse(at), succeeded * 1_000);
    assertEquals(succeededAt(upTo(count).reverse()).progress(0), points);
  }
});

Deno.test("a straggler does not flatten the curve, and earlier results count from the start", () => {
  assert(succeededAt([...upTo(3_600), 30 * 86_400]).progress(0).length > 20);
  assertEquals(succeededAt([0, 5, 20]).progress(10_000).map(({ succeeded }) => succeeded), [2, 3]);
});

Deno.test("reasons are bounded, most frequent first, and can be taken back", () => {
  const tally = new Tally();
  const failure = (
    reason: string,
  ) => ({ outcome: { kind: "failed", atMs: 0, reason, error: "x".repeat(1_000) } } as const);
  for (const index of upTo(HISTORY_REASONS_MAX)) tally.add(`d${index}`, failure(`Rare${index}`));
  for (const id of ["c", "a", "b"]) tally.add(id, failure("Usual"));
  tally.add("a", failure("Usual"), -1);
  const [first, second, ...rest] = failureReasons(tally.reasons(7), "");
  assertEquals(first, { reason: "NoResultInTime", devices: 7 });
  assertEquals([second?.devices, second?.deviceId, second?.error?.length], [2, "b", HISTORY_ERROR_MAX_CHARS]);
  assertEquals(rest.length, HISTORY_REASONS_MAX - 2);
});
