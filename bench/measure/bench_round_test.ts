import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { runRound } from "./bench_round.ts";
import { figuresOf } from "./figures.ts";
import { inTempDir } from "../../testing/temp_files.ts";

const FIXTURES = "bench/measure/fixtures";

Deno.test("a round reports times, targets, sizes and skips, and can run in reverse order", () =>
  inTempDir(async (directory) => {
    const round = await runRound(`${FIXTURES}/comparison.ts`, { directory, reversed: false });
    const names = round.times.map(({ group, name, isBaseline }) =>
      `${group}/${name}${isBaseline ? " (baseline)" : ""}`
    );
    assertEquals(names, ["fixture/ours", "fixture/slower (baseline)", "order/ours", "order/other (baseline)"]);
    const { figures, skipped } = figuresOf([round]);
    assertEquals(figures.map(({ name }) => name), ["fixture/slower", "order/other"]);
    const [slower, order] = figures;
    assert((slower?.ratio ?? 1) < 1, `${slower?.ratio}`);
    assertEquals([slower?.isMet, order?.isMet], [true, null]);
    assert((slower?.rateMibPerS ?? 0) > 0);
    assertEquals(skipped.map(({ name, why }) => `${name}: ${why}`), [
      "fixture/absent: absent is not installed",
      "alone/absent: absent is not installed",
    ]);
    const reversed = await runRound(`${FIXTURES}/comparison.ts`, { directory, reversed: true });
    assertEquals(reversed.times.map(({ name }) => name), ["slower", "ours", "other", "ours"]);
  }));

Deno.test("a failing benchmark or an unloadable file fails the round with its own message", () =>
  inTempDir(async (directory) => {
    const problem = async (file: string) =>
      (await assertRejects(() => runRound(`${FIXTURES}/${file}`, { directory, reversed: false })) as Error).message;
    assertStringIncludes(await problem("failing.ts"), "the disk is gone");
    assertStringIncludes(await problem("broken.ts"), "the server does not start");
    assertStringIncludes(await problem("missing.ts"), "missing.ts");
  }));
