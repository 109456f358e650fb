/**
 * Photographs pages of an invented fleet on desktop and phone, light and dark.
 *
 *     ./dev deno run -A tests/e2e/dashboard/screenshots.ts FOLDER [PATH...]
 *
 * Without a path, it photographs the top of the front page on a calmer night. `docs/dashboard.png` is a copy of
 * `now-1280-light.png` from such a run, on a machine with the font Inter.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { Dashboard } from "../../../dashboard/server.ts";
import { createLogger } from "../../../lib/log.ts";
import { FLEET_NOW_MS, MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { BadNight } from "./bad_night.ts";
import { launchBrowser, sees } from "./browser.ts";

const DEVICES = 12_480;
const [folder = ".", ...paths] = Deno.args;
const isForReadme = paths.length === 0;

// Unlike NATS, the broker in memory can backdate what it receives.
const fleet = await MemoryFleet.open();
await fleet.bus.ensureBuckets(BUCKET_SPECS, DEVICES, 1);
const night = new BadNight(FLEET_NOW_MS, DEVICES);
const documents = isForReadme ? night.calmerNight() : [...night, ...night.windowedDeployment()];
for (const [bucket, key, bytes, minutes] of documents) {
  await fleet.reportAt(bucket, key, JSON.parse(new TextDecoder().decode(bytes)), minutes * 60_000);
}
const text = "The output of fleetctl goes here.";
const personal = {
  key: "sample",
  canAct: true,
  canSupport: true,
  run: async () => ({ ok: true, output: text, notes: "", text }),
  manifests: { subjectsOf: () => [], textOf: () => text },
};
await using dashboard = new Dashboard({
  host: "127.0.0.1",
  port: 0,
  fleetName: "stations",
  personal,
  log: createLogger(),
});
const done = new AbortController();
void dashboard.show(fleet.access, done.signal);

await using browser = await launchBrowser();
const page = await browser.newPage({ baseURL: `http://127.0.0.1:${dashboard.port}` });
await page.goto("/?key=sample");
await sees(page, "#can-wait-until-morning", isForReadme ? "ContainerFailed" : "DiskFull");
for (const path of isForReadme ? ["/"] : paths) {
  await page.goto(path);
  for (const width of [1_280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      const name = path.slice(1).replace(/\W+/g, "-") || "now";
      const clip = { x: 0, y: 0, width, height: isForReadme ? 872 : 2_400 };
      await page.screenshot({ path: `${folder}/${name}-${width}-${colorScheme}.png`, fullPage: true, clip });
    }
  }
}
done.abort();
