import { assertEquals } from "@std/assert";
import { Tally } from "../rollout/tally.ts";
import { failureLines } from "./finding.ts";

Deno.test("a failure to install the settings keeps its cure, although a long URL comes first", () => {
  const reason = "SettingsNotInstalled";
  const cause = `apt skipped the fleet's repository https://${"a".repeat(160)}.example; repair it`;
  const tally = new Tally();
  tally.add("till-1", { outcome: { kind: "failed", atMs: 0, reason, error: `${reason}: ${cause}` } });
  assertEquals(failureLines(tally, undefined), [`${reason} on till-1: ${cause}`]);
});
