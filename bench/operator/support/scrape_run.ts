/**
 * Scrapes an operator over HTTP, and prints the 95th percentile in ms: for a healthy fleet, then for the costliest one,
 * in which every site fell silent at a different time. The operator runs on a real server, but devices go straight into
 * its cache, so it is otherwise idle.
 *
 * usage: scrape_run.ts DEVICES
 *
 * @module
 */
import type { Device, Liveness } from "../../../contracts/membership/device_resource.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { SILENCE_URGENT_FOR_MS } from "../../../fleet/status/outages.ts";
import { ScrapedFleet } from "../../../testing/operator/scraped_fleet.ts";
import { release } from "../../../testing/samples/operator_samples.ts";

const SCRAPES = 100;
const RELEASES = 20;
const DEVICES_PER_SITE = 10;

const size = Number(Deno.args[0]);
if (!Number.isSafeInteger(size) || size < 1) throw new Error("usage: scrape_run.ts DEVICES");
const startMs = Date.now();

function device(index: number, liveness: Liveness): Device {
  const at = new Date(startMs - SILENCE_URGENT_FOR_MS * index / size).toISOString();
  const name = `device-${index}`;
  const labels = { site: `site-${Math.floor(index / DEVICES_PER_SITE)}` };
  return {
    apiVersion: API_VERSION,
    kind: "Device",
    metadata: { name, labels, uid: name, resourceVersion: liveness, generation: 1, creationTimestamp: at },
    spec: { groups: ["edge"] },
    status: {
      agentVersion: "1.1.0",
      liveness,
      livenessSince: at,
      credentialsExpireAt: new Date(startMs + index * 60_000).toISOString(),
      upgrade: { phase: "complete", targetVersion: "1.1.0", startedAt: at, updatedAt: at },
      desiredRelease: `release-${index % RELEASES}`,
      desiredReason: "UpToDate",
      quarantined: false,
      failedIdentities: [],
    },
  };
}

await using scraped = await ScrapedFleet.open();
await scraped.startOperator();
await scraped.until({ operator_ready: 1 });
const cache = scraped.world.operators[0]?.state.fleet;
for (let index = 0; index < RELEASES; index++) cache?.putRelease(release({ name: `release-${index}` }));
const figures = [];
for (const liveness of ["Online", "Stale"] as const) {
  // A prime step, because a real listing is not in order of time.
  for (let index = 0; index < size; index++) cache?.putDevice(device(index * 7_919 % size, liveness));
  const timesMs = [];
  for (let index = 0; index < SCRAPES; index++) {
    // So that nothing can be reused from the last scrape merely because the fleet stands still.
    cache?.putDevice(device(index, liveness));
    const beforeMs = performance.now();
    const text = await scraped.scrape();
    timesMs.push(performance.now() - beforeMs);
    if (!text.includes(`{liveness="${liveness.toLowerCase()}"} ${size}\n`)) throw new Error("The scrape lacks devices");
  }
  figures.push(timesMs.sort((a, b) => a - b)[0.95 * SCRAPES - 1]?.toFixed(1));
}
Deno.stdout.writeSync(new TextEncoder().encode(`${figures.join(" ")}\n`));
