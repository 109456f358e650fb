import { assert, assertEquals } from "@std/assert";
import type { StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { deployment, deviceWith } from "../../testing/samples/operator_samples.ts";
import { openRecord } from "../../testing/samples/rollout_samples.ts";
import { gateOf } from "../rollout/gate.ts";
import { entryContent, workloadEntry } from "./entries.ts";
import { recover } from "./recovery.ts";
import { deploymentChange } from "./staged_deployment.ts";
import { standingOf } from "./standing.ts";

const RESOURCE = deployment({ name: "web" });

/** A device that got this entry at 5,000 ms, and has not answered it. */
function targetWith(changes: Partial<StagedEntry>, onlineSinceMs = 0) {
  const staged = { resource: RESOURCE, workloadGeneration: 1, stable: [], records: {} };
  const livenessSince = new Date(onlineSinceMs).toISOString();
  const view = recover(staged, {
    device: deviceWith("d", { liveness: "Online", livenessSince, quarantined: false, failedIdentities: [] }),
    isOnHold: false,
    entry: { ...entryContent({ ...workloadEntry(RESOURCE, RESOURCE.spec, 1), ...changes }), receivedAtMs: 5_000 },
    report: undefined,
    isUncounted: false,
    source: undefined,
    heartbeatAtMs: undefined,
  });
  const { version } = standingOf(staged, view);
  assert(version);
  return version;
}

Deno.test("a device that goes back lines up for a slot, but not for a place in a wave", () => {
  const podmanV0 = { containers: [{ name: "app", image: "registry.example/app:bad" }] };
  const gates = (ranWell: string[]) =>
    [{}, { maxInFlight: 1 }].map((settings) => gateOf(openRecord(), settings, "d", targetWith({ podmanV0, ranWell })));
  assertEquals(gates([]), ["WaitingForWave", "WaitingForWave"]);
  assertEquals(gates([deploymentChange(RESOURCE).content]), ["open", "Queued"]);
});

Deno.test("a device is late only for the time that it has been online with the change", () => {
  const toldAtMs = (revision: number, onlineSinceMs: number) => targetWith({ revision }, onlineSinceMs).toldAtMs;
  assertEquals([toldAtMs(1, 0), toldAtMs(1, 9_000), toldAtMs(2, 0)], [5_000, 9_000, undefined]);
});
