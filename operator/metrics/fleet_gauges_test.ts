import { assertEquals } from "@std/assert";
import { ago, FLEET_NOW_MS, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { addDevices, MINUTE_MS, silentFor } from "../../testing/fleetctl/troubled_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { samplesOf } from "../../testing/servers/prometheus/promtool.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { fleetGauges, NAMED_SITES_MAX } from "./fleet_gauges.ts";

async function samplesFor(
  { access: { store } }: MemoryFleet,
  deployments = new DeploymentCache(),
): Promise<Map<string, number>> {
  const fleet = new FleetCache();
  for (const device of await store.list("Device")) fleet.fleetCounts.replace(null, device);
  const tasks = { runs: new Map(), countOverdueReboots: () => 0, absentCanaries: () => 0 };
  const others = { tasks, schedules: new Map(), unreadable: 0, buckets: new Map() };
  return samplesOf(fleetGauges({ nowMs: FLEET_NOW_MS, fleet, deployments, ...others }).join(""));
}

const OLDEST_MINUTES = 600;

const downFor = (minutes: number) => ({ applications: { reason: "Unhealthy", since: ago(minutes * MINUTE_MS) } });

/** Only the oldest of these repeated outages is in a period of downtime, which must not make it the latest. */
const crashingFor = (minutes: number) => ({
  lastOutage: { from: ago(minutes * MINUTE_MS), until: ago(2 * MINUTE_MS), periods: 90, downMs: 270 * MINUTE_MS },
  ...minutes === OLDEST_MINUTES ? downFor(1) : {},
});

const OUTAGES = [["silent", "silent", silentFor], ["down", "down", downFor], [
  "crashing",
  "down",
  crashingFor,
]] as const;

for (const [title, state, statusFor] of OUTAGES) {
  Deno.test(`the gauges count all ${title} sites, but name only the latest ${NAMED_SITES_MAX}`, async () => {
    const fleet = await MemoryFleet.open();
    for (let index = 0; index <= NAMED_SITES_MAX; index++) {
      await addDevices(fleet, `s${index}`, 3, statusFor(OLDEST_MINUTES - index), { site: `s${index}` });
    }
    const samples = await samplesFor(fleet);
    assertEquals(samples.get(`${state}_sites`), NAMED_SITES_MAX + 1);
    const named = [0, 1, NAMED_SITES_MAX].map((index) => samples.has(`site_${state}{site="s${index}"}`));
    assertEquals(named, [false, true, true]);
  });
}

Deno.test("a deployment's problems with secrets and with its window each have a sample", async () => {
  const deployments = new DeploymentCache();
  deployments.putDeployment({
    ...deployment({ name: "web" }),
    status: {
      targets: 1,
      ready: 0,
      failed: 0,
      pending: 1,
      conditions: [],
      failedReruns: 1,
      kills: { devices: 1, lastDevice: "d1", lastAt: new Date(FLEET_NOW_MS).toISOString() },
      cutAtShutdown: { devices: 1, firstDevice: "d1" },
      savedEdits: { devices: 1, lastDevice: "d1", lastAt: new Date(FLEET_NOW_MS).toISOString() },
      secretProblems: [{ reason: "NotSet", secret: "key", devices: 1 }],
      window: { waiting: 1, downloaded: 0, openings: [], absent: { devices: 1, names: ["d1"] } },
    },
  });
  const samples = await samplesFor(await MemoryFleet.open(), deployments);
  for (
    const finding of [
      "ContainerKilled",
      "EditsSaved",
      "RerunFailed",
      "SecretProblem",
      "ShutdownCutsStops",
      "WindowProblem",
    ]
  ) {
    assertEquals(samples.get(`unhealthy_resource{resource="deployment/web",finding="${finding}"}`), 1);
  }
});
