import { assertEquals } from "@std/assert";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { openingAt } from "../../lib/window_times.ts";
import { forecast, nextDownloads } from "./outlook.ts";
import type { Wait } from "./waiting.ts";

const [BERLIN, NEW_YORK] = ["Europe/Berlin", "America/New_York"];
const WINDOW = { start: "02:00", end: "03:00" };
/** The next windows open at 00:00 UTC in Berlin, and at 06:00 UTC in New York. */
const NOW_MS = Date.parse("2026-06-01T12:00Z");
const MINUTE_MS = 60_000;

function devices(count: number, timeZone: string, changes: Partial<Wait> = {}): Wait[] {
  const opening = openingAt(WINDOW, timeZone, NOW_MS);
  return Array(count).fill({
    window: opening && { ...opening, timeZone },
    cohort: "x86_64",
    isCanary: false,
    isOnline: true,
    wasAbsent: false,
    download: "due",
    downloadError: undefined,
    ...changes,
  });
}

const waitsOf = (...groups: Wait[][]) => new Map(groups.flat().map((wait, index) => [`d${index}`, wait]));

/** The number of windows, and the day and time in UTC at which the last device starts. */
function foreseen(groups: Wait[][], soakMinutes: number, settings: Partial<FleetDeploymentSpec> = {}) {
  const spec = { allowedGroups: [], targetSelector: {}, podmanV0: { containers: [] }, window: WINDOW, ...settings };
  const found = forecast(waitsOf(...groups), { spec, soakMs: soakMinutes * MINUTE_MS, nowMs: NOW_MS });
  return found && [found.windows, found.lastStartAt.slice(5, 16)];
}

Deno.test("all waves fit into one window, unless the soak or maxInFlight outlasts it", () => {
  assertEquals(foreseen([devices(300, BERLIN)], 5), [1, "06-02T00:14"]);
  assertEquals(foreseen([devices(300, BERLIN)], 60), [3, "06-04T00:00"]);
  assertEquals(foreseen([devices(10, BERLIN)], 60), [1, "06-02T00:00"]);
  assertEquals(foreseen([devices(100, BERLIN)], 0, { maxInFlight: 1 })?.[0], 2);
});

Deno.test("a canary in a later time zone costs the earlier one a night", () => {
  const others = [devices(3, BERLIN), devices(3, NEW_YORK)];
  assertEquals(foreseen([devices(1, BERLIN, { isCanary: true }), ...others], 5), [1, "06-02T06:00"]);
  assertEquals(foreseen([devices(1, NEW_YORK, { isCanary: true }), ...others], 5), [2, "06-03T00:00"]);
});

Deno.test("a forecast leaves out the devices that are offline, absent at night, or without a time zone", () => {
  const unsure = [{ isOnline: false }, { wasAbsent: true }, { window: undefined }]
    .map((changes) => devices(1, NEW_YORK, changes));
  assertEquals(foreseen(unsure, 5), undefined);
  assertEquals(foreseen([...unsure, devices(1, BERLIN)], 5), [1, "06-02T00:00"]);
});

Deno.test("only a download that an online device is busy with takes a slot, and none begins in an open window", () => {
  const idle = [{ download: "done" }, { download: "failed" }, { download: "pulling", isOnline: false }] as const;
  const waits = waitsOf(
    ...idle.map((changes) => devices(1, BERLIN, changes)),
    devices(1, BERLIN, { download: "pulling" }),
    devices(1, BERLIN, { isOnline: false }),
    devices(2, BERLIN),
    devices(1, NEW_YORK),
  );
  assertEquals(nextDownloads(waits, 1, NOW_MS), []);
  assertEquals(nextDownloads(waits, 3, NOW_MS), ["d5", "d6"]);
  assertEquals(nextDownloads(waits, 3, Date.parse("2026-06-02T00:30Z")), ["d7"]);
});

Deno.test("the downloads before a window are spread over sites", () => {
  const waits = waitsOf(
    devices(1, BERLIN, { site: "a", download: "pulling" }),
    ...["a", "b", "c"].map((site) => devices(2, BERLIN, { site })),
  );
  assertEquals(nextDownloads(waits, 3, NOW_MS), ["d3", "d5"]);
});

Deno.test("a later wave costs a soak only if devices wait behind it, and canaries count towards the waves", () => {
  const lastStart = (...groups: Wait[][]) => foreseen(groups, 10)?.[1];
  assertEquals([100, 101, 1_000, 1_001, 20_000].map((count) => lastStart(devices(count, BERLIN))), [
    "06-02T00:13",
    "06-02T00:24",
    "06-02T00:24",
    "06-02T00:35",
    "06-02T00:35",
  ]);
  const canaries = devices(3, BERLIN, { isCanary: true });
  assertEquals([97, 98].map((count) => lastStart(canaries, devices(count, BERLIN))), ["06-02T00:24", "06-02T00:35"]);
  assertEquals(lastStart(devices(60, BERLIN), devices(60, BERLIN, { cohort: "aarch64" })), "06-02T00:13");
});

Deno.test("there is no forecast while no canary is there in its window", () => {
  const absent = devices(2, BERLIN, { isCanary: true, wasAbsent: true });
  assertEquals(foreseen([absent, devices(5, BERLIN)], 5), undefined);
  assertEquals(foreseen([absent, devices(1, BERLIN, { isCanary: true }), devices(5, BERLIN)], 5), [1, "06-02T00:08"]);
});
