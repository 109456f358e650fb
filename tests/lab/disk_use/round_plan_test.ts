import { assertEquals, assertNotEquals } from "@std/assert";
import { drawRounds } from "./round_plan.ts";

Deno.test("drawRounds() repeats a seed, has every mishap, and measures after two calm rounds", () => {
  const rounds = drawRounds(4711, 100);
  assertEquals(drawRounds(4711, 100), rounds);
  assertNotEquals(drawRounds(4712, 100), rounds);
  assertEquals(new Set(rounds.slice(0, 20).map(({ mishap }) => mishap)).size, 6);
  const measured = rounds.flatMap(({ isMeasured, mishap }, index) => isMeasured ? [[index + 1, mishap]] : []);
  assertEquals(measured, [[20, "none"], [100, "none"]]);
});
