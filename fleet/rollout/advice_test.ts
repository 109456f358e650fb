import { assertEquals } from "@std/assert";
import type { WaveStatus } from "../../contracts/rollouts/rollout_record.ts";
import { rolloutFields } from "./advice.ts";

function canariesText(waves: WaveStatus[]) {
  const begun = { identity: "a".repeat(64), startedAt: "2026-06-01T00:00:00.000Z", canaries: 0, canariesPassed: 0 };
  return rolloutFields({ soakSeconds: 60 }, { ...begun, rule: "AllAtOnce", waves }, "").find(([name]) =>
    name === "Canaries"
  )?.[1];
}

Deno.test("a rollout that skips its canaries, as an undo does, does not claim that there are none", () => {
  const wave = { cohort: "x86_64", number: 1, size: 10 };
  const skipped = "skipped: they have run this successfully before, or there are none to use";
  assertEquals([canariesText([]), canariesText([{ ...wave, started: 0 }])], [skipped, skipped]);
  assertEquals(canariesText([{ ...wave, started: 1 }]), "none, so the first wave acts as the canaries (soak: 60 s)");
});
