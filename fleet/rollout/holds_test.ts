import { assertEquals } from "@std/assert";
import type { HoldReason, RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import { target } from "../../testing/samples/rollout_samples.ts";
import { nextHold } from "./holds.ts";
import type { Target } from "./target.ts";

const at = (minute: number) => new Date(minute * 60_000).toISOString();

function holdAt(minute: number, reason: HoldReason, devices: Partial<Target>[], before?: RolloutHold) {
  const targets = new Map(devices.map((device, index) => [`d${index}`, target(device)]));
  return nextHold(before, { reason, message: "the cause", devices: [...targets.keys()] }, targets, minute * 60_000);
}

Deno.test("the urgency of a hold ends some time after its devices recover, and returns with the next crash", () => {
  const crashing = holdAt(0, "DevicesRestarting", [{}, { fault: "crash" }]);
  const recovered = holdAt(3, "DevicesRestarting", [{}, {}], crashing);
  const later = holdAt(60, "DevicesRestarting", [{}, {}], recovered);
  const again = holdAt(61, "DevicesRestarting", [{ fault: "crash" }, {}], later);
  assertEquals([crashing, recovered, later, again].map((hold) => hold?.urgentUntil), [
    undefined,
    at(30),
    at(30),
    undefined,
  ]);
});

Deno.test("a hold can wait at once if it rests only on the silence of intermittent devices", () => {
  const vehicle = { isOnline: false, labels: { intermittent: "true" } };
  assertEquals(holdAt(5, "DevicesSilent", [vehicle, vehicle])?.urgentUntil, at(5));
  assertEquals(holdAt(5, "DevicesSilent", [vehicle, { isOnline: false }])?.urgentUntil, undefined);
});
