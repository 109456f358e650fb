import { assertEquals } from "@std/assert";
import { type Curve, isMoving } from "./curves.ts";

const NOW_MS = Date.parse("2026-06-01T12:00:00Z");
const HOUR_MS = 3_600_000;

/** Each point is its age in ms, and the successes and failures until then. */
function curve(state: string, ...points: [agoMs: number, succeeded: number, failed: number][]): Curve {
  const progress = points.map(([agoMs, succeeded, failed]) => (
    { at: new Date(NOW_MS - agoMs).toISOString(), succeeded, failed }
  ));
  const counts = { targets: 9, succeeded: 0, failed: 0 };
  return { subject: "deployment/web", state, ...counts, startedAt: "2026-06-01T00:00:00Z", progress, reasons: [] };
}

Deno.test("a rollout moves for an hour after its latest success", () => {
  const ages = [HOUR_MS - 1, HOUR_MS, HOUR_MS + 1];
  assertEquals(ages.map((agoMs) => isMoving(curve("Pending", [agoMs, 1, 0]), NOW_MS)), [true, true, false]);
});

Deno.test("a rollout does not move while it is stopped, has not begun, or only fails", () => {
  const still = [
    curve("Held", [0, 1, 0]),
    curve("Paused", [0, 1, 0]),
    curve("Canaries"),
    curve("Canaries", [0, 0, 0]),
    curve("Degraded", [2 * HOUR_MS, 1, 0], [0, 1, 1]),
  ];
  assertEquals(still.filter((one) => isMoving(one, NOW_MS)), []);
});
