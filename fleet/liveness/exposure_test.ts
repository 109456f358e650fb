import { assertEquals } from "@std/assert";
import { instantAt } from "../../contracts/core/formats.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { withAbsences } from "./absences.ts";
import { comebackAfter, isSoonAfter } from "./exposure.ts";

const MINUTE_MS = 60_000;

/** A device that went offline and came back in turn, at these minutes. */
function deviceAfter(minutes: readonly number[], labels = {}, pace = {}): Device {
  let status: DeviceStatus | undefined;
  for (const [index, minute] of minutes.entries()) {
    const liveness = index % 2 === 0 ? "Stale" : "Online";
    const next = { agentVersion: "1.0.0", liveness, livenessSince: instantAt(minute * MINUTE_MS), ...pace };
    status = withAbsences(status, next as DeviceStatus);
  }
  return { metadata: { labels }, status } as Device;
}

/** The minutes at which the first hour online and the probation end. */
function ends(device: Device, changedAtMinute = 0): number[] | undefined {
  const comeback = comebackAfter(changedAtMinute * MINUTE_MS, device);
  return comeback && [comeback.hourEndsMs / MINUTE_MS, comeback.probationEndsMs / MINUTE_MS];
}

Deno.test("the hour after a change stands still during absences of any length", () => {
  const device = deviceAfter([5, 15, 20, 600]);
  assertEquals([649, 650, 651].map((minute) => isSoonAfter(0, minute * MINUTE_MS, device)), [true, true, false]);
});

Deno.test("trouble on the morning after a change stays soon after it, whatever absences follow", () => {
  assertEquals(isSoonAfter(0, 620 * MINUTE_MS, deviceAfter([20, 600, 1_460, 2_040])), true);
});

Deno.test("a device stays on probation throughout a reboot loop of more absences than its status can list", () => {
  const loop = [...Array(100).keys()].flatMap((round) => [12 * round + 7, 12 * round + 12]);
  assertEquals(ends(deviceAfter(loop))?.[1], 1_214);
});

Deno.test("a probation is twice the longest time that the device has lasted with the change", () => {
  assertEquals(ends(deviceAfter([7, 100])), [153, 114]);
  assertEquals(ends(deviceAfter([7, 100, 102, 110])), [161, 124]);
});

Deno.test("an absence matters only if it begins in the first hour online, or on probation", () => {
  assertEquals([60, 61].map((minute) => ends(deviceAfter([minute, 100]))), [[100, 220], undefined]);
  assertEquals([140, 181].map((minute) => ends(deviceAfter([40, 100, minute, 200]))), [[180, 280], undefined]);
  assertEquals(ends(deviceAfter([5, 100]), 100), undefined);
});

Deno.test("a device that was off when the change was sent has its whole hour after its return, and no probation", () => {
  assertEquals(ends(deviceAfter([0, 720]), 120), [780, 720]);
});

Deno.test("the probation of a metered device is longer by the time that its silence takes to show", () => {
  assertEquals(ends(deviceAfter([7, 100], {}, { heartbeatIntervalMs: 10.5 * MINUTE_MS })), [153, 124]);
});

Deno.test("an intermittent device has no probation, and its hour runs while it is offline", () => {
  const vehicle = deviceAfter([7, 100], { intermittent: "true" });
  assertEquals([ends(vehicle), isSoonAfter(0, 101 * MINUTE_MS, vehicle)], [undefined, false]);
});
