import { assertEquals } from "@std/assert";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { instantAfter, openRecord } from "../../testing/samples/rollout_samples.ts";
import { rolloutSummary } from "../rollout/rollout.ts";
import { isAwaited } from "./waiting_text.ts";

Deno.test("devices that need a window wait for it after the rollout, but during it only if the rollout says so", () => {
  const opening = { timeZone: "UTC", devices: 2, opensAt: instantAfter(0), closesAt: instantAfter(60_000) };
  const window = { waiting: 2, downloaded: 0, openings: [opening] };
  const waitsIn = (phase: "Waves" | "Observing") => {
    const status = {
      targets: 3,
      ready: 1,
      failed: 0,
      pending: 2,
      window,
      rollout: rolloutSummary(openRecord({ phase })),
    };
    return isAwaited({ ...deployment({ name: "web" }), status }, "Window");
  };
  assertEquals([waitsIn("Observing"), waitsIn("Waves")], [true, false]);
});
