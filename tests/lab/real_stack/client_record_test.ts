import { assertEquals } from "@std/assert";
import { ClientRecord } from "./client_record.ts";

/** Plays one round a second, each of which takes 100 ms. */
function recordOf(...rounds: readonly (readonly [acknowledged?: number, rows?: readonly number[]])[]): ClientRecord {
  const record = new ClientRecord();
  for (const [index, [acknowledged, rows]] of rounds.entries()) {
    record.add({ acknowledged, rows, startMs: index * 1_000, endMs: index * 1_000 + 100 });
  }
  return record;
}

Deno.test("the client reports each outage, from its first failure until it is served again", () => {
  const { lost, outagesMs, streak } = recordOf([1, [1]], [], [], [4, [1, 2, 4]], [5], [6, [1, 2, 4, 5, 6]]);
  assertEquals({ lost: [...lost], outagesMs, streak }, { lost: [], outagesMs: [2_100, 1_100], streak: 1 });
});

Deno.test("the client reports a lost row that was acknowledged just before an outage, even if the row comes back", () => {
  assertEquals([...recordOf([1, [1]], [2], [3, [1, 3]], [4, [1, 2, 3, 4]]).lost], [2]);
});
