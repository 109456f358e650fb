import { assertEquals } from "@std/assert";
import { release } from "../../testing/samples/operator_samples.ts";
import { recordOf } from "./rollout_history.ts";
import { Tally } from "./tally.ts";
import { stableFromHistory } from "./migration.ts";

const SAMPLE = recordOf({ resource: release({ name: "agent" }), tally: new Tally(), startMs: 0 });

/** One letter for each rollout, oldest first, in capitals if it went well. The last is the present spec, unrecorded. */
function wayBack(history: string): string | undefined {
  const records = [...history.slice(0, -1)].map((letter, index) => (
    { ...SAMPLE, generation: index + 1, version: letter.toUpperCase(), good: letter === letter.toUpperCase() }
  ));
  const present = history.slice(-1).toUpperCase();
  return stableFromHistory(records.reverse(), present).find(({ version }) => version !== present)?.version;
}

Deno.test("stableFromHistory() skips rollouts that went badly, and retries of the present version", () => {
  assertEquals(["a", "ab", "Ab", "ABc", "Abc", "ABBb"].map(wayBack), [undefined, undefined, "A", "B", "A", "A"]);
});

Deno.test("stableFromHistory() never returns to a version that was undone, even if it had seemed good", () => {
  assertEquals(["ABa", "ABAa", "ZABa", "ABac", "ABCAd"].map(wayBack), [undefined, undefined, "Z", "A", "A"]);
});

Deno.test("stableFromHistory() accepts a version that was undone and then released again", () => {
  assertEquals(["AbABc", "ABAb"].map(wayBack), ["B", "A"]);
});
