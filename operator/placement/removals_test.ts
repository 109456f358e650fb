import { assertEquals } from "@std/assert";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { REMOVAL_DELAY_MS } from "../../fleet/deployments/removal.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { deployment, deviceWith } from "../../testing/samples/operator_samples.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { Removals } from "./removals.ts";

/** Two devices run `web`, whose selector has just been edited to a label that neither has. No status shows that yet. */
function afterEdit() {
  const clock = new FakeClock();
  const { context, context: { fleet } } = new FakeOperatorContext({ clock });
  const cache = new DeploymentCache(clock);
  const sample = deployment({ name: "web", targetSelector: { matchLabels: { site: "lab" } } });
  const placement = { allowedGroups: ["edge"], generation: 1 };
  const status = { targets: 2, ready: 2, failed: 0, pending: 0, observedGeneration: 1, placement };
  const edited: FleetDeployment = { ...sample, metadata: { ...sample.metadata, generation: 2 }, status };
  let resourceVersion = 0;
  function label(id: string, labels: Record<string, string>): void {
    const device = deviceWith(id, sampleDeviceStatus());
    fleet.putDevice({
      ...device,
      metadata: { ...device.metadata, labels, resourceVersion: String(++resourceVersion) },
    });
    fleet.putGroups(id, ["edge"]);
  }
  for (const id of ["d1", "d2"]) {
    label(id, {});
    cache.putEntry(id, sample.metadata.uid, { name: "web", receivedAtMs: 0, revision: 1 });
  }
  const removals = new Removals({ ...context, hasSeenAll: () => true, enqueueDevice: () => {} }, cache);
  const retained = () => cache.removals.get("web")?.retained?.devices;
  return { cache, clock, edited, intervalMs: context.statusWriteIntervalMs, label, removals, retained };
}

Deno.test("a device that gets the new label before the status shows the wait does not end it", async () => {
  const { clock, edited, intervalMs, label, removals, retained } = afterEdit();
  assertEquals([removals.review(edited), retained()], [REMOVAL_DELAY_MS, 2]);
  label("d1", { site: "lab" });
  await clock.advance(intervalMs);
  removals.review(edited);
  assertEquals(retained(), 1);
});

Deno.test("the devices that retain a deployment are counted once per interval, and at once after an edit", async () => {
  const { cache, clock, edited, intervalMs, removals, retained } = afterEdit();
  removals.review(edited);
  cache.putEntry("d1", edited.metadata.uid, null);
  await clock.advance(intervalMs - 1);
  assertEquals([removals.review(edited), retained()], [1, 2]);
  await clock.advance(1);
  assertEquals([removals.review(edited), retained()], [REMOVAL_DELAY_MS, 1]);
  const metadata = { ...edited.metadata, generation: 3, resourceVersion: "reverted" };
  const reverted = { ...edited, metadata, spec: { ...edited.spec, targetSelector: {} } };
  assertEquals([removals.review(reverted), retained()], [null, undefined]);
});
