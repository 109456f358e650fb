import { assertEquals } from "@std/assert";
import { ago, FLEET_NOW_MS, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { addDevices, MINUTE_MS, silentFor } from "../../testing/fleetctl/troubled_fleet.ts";
import { samplesOf } from "../../testing/servers/prometheus/promtool.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { fleetGauges, NAMED_SITES_MAX } from "./fleet_gauges.ts";

async function samplesFor({ access: { store } }: MemoryFleet): Promise<Map<string, number>> {
  const [fleet, deployments] = [new FleetCache(), new DeploymentCache()];
  for (const device of await store.list("Device")) fleet.fleetCounts.replace(null, device);
  const tasks = { runs: new Map(), countOverdueReboots: () => 0, absentCanaries: () => 0 };
  const others = { tasks, schedules: new Map(), unreadable: 0, buckets: new Map() };
  return samplesOf(fleetGauges({ nowMs: FLEET_NOW_MS, fleet, deployments, ...others }).join(""));
}

const downFor = (minutes: number) => ({ applications: { reason: "Unhealthy", since: ago(minutes * MINUTE_MS) } });

for (const [state, statusFor] of [["silent", silentFor], ["down", downFor]] as const) {
  Deno.test(`the gauges count all ${state} sites, but name only the latest ${NAMED_SITES_MAX}`, async () => {
    const fleet = await MemoryFleet.open();
    for (let index = 0; index <= NAMED_SITES_MAX; index++) {
      await addDevices(fleet, `s${index}`, 3, statusFor(600 - index), { site: `s${index}` });
    }
    const samples = await samplesFor(fleet);
    assertEquals(samples.get(`${state}_sites`), NAMED_SITES_MAX + 1);
    const named = [0, 1, NAMED_SITES_MAX].map((index) => samples.has(`site_${state}{site="s${index}"}`));
    assertEquals(named, [false, true, true]);
  });
}
