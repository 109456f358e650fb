import { assertEquals } from "@std/assert";
import { instantAt } from "../../contracts/core/formats.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { comebackAfter } from "./exposure.ts";
import { rebootDueMs } from "./ordered_reboot.ts";

const MINUTE_MS = 60_000;
const at = (minute: number) => instantAt(minute * MINUTE_MS);

/** A device that was told to reboot at minute 10, and was offline from minute 12 until `backAt`. */
function rebooted(backAt: number) {
  const shortAbsences = [{ from: at(12), until: at(backAt) }];
  return sampleDeviceStatus({ rebootOrderedAt: at(10), livenessSince: at(backAt), shortAbsences });
}

Deno.test("an ordered reboot explains the first absence that begins in the next 20 minutes", () => {
  const status = sampleDeviceStatus({ rebootOrderedAt: at(10) });
  const dueMs = [9, 10, 29, 30].map((minute) => rebootDueMs(status, minute * MINUTE_MS));
  assertEquals(dueMs, [undefined, 30 * MINUTE_MS, 30 * MINUTE_MS, undefined]);
  assertEquals(rebootDueMs(rebooted(14), 18 * MINUTE_MS), undefined);
});

Deno.test("an ordered reboot puts a device on probation only if it was overdue", () => {
  const { metadata } = release({ name: "d" });
  const endsMs = [30, 31].map((backAt) => comebackAfter(0, { metadata, status: rebooted(backAt) })?.probationEndsMs);
  assertEquals(endsMs, [30 * MINUTE_MS, (31 + 2 * 12) * MINUTE_MS]);
});

Deno.test("the reboot of a system upgrade explains no absence that begins after the upgrade's result", () => {
  const dueMs = [9, 11, 16].map((resultAt) =>
    rebootDueMs(sampleDeviceStatus({ rebootOrderedAt: at(10), systemChangedAt: at(resultAt) }), 15 * MINUTE_MS)
  );
  assertEquals(dueMs, [30 * MINUTE_MS, undefined, 30 * MINUTE_MS]);
});
