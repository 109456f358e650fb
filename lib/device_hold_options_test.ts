import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../contracts/core/errors.ts";
import { parseDeviceHold } from "./device_hold_options.ts";

const hold = (until?: string, reason = "audit") => parseDeviceHold({ reason, until }, Date.parse("2027-01-01"));

Deno.test("a hold ends after a day, after a duration, or at a time", () => {
  assertEquals(
    [undefined, "90m", "90d", "2027-02-28", "2027-01-01T18:00+02:00"].map((until) => hold(until).until.slice(5, 16)),
    ["01-02T00:00", "01-01T01:30", "04-01T00:00", "02-28T00:00", "01-01T16:00"],
  );
});

Deno.test("a hold needs a one-line reason, and an unambiguous end within 90 days", () => {
  for (const until of ["", "4", "friday", "2027-02-30", "2027-01-02T18:00", "2027-01-02T18:00+99:00"]) {
    assertThrows(() => hold(until), FleetError, "--until: must be a duration");
  }
  for (const until of ["0s", "2026-12-31"]) assertThrows(() => hold(until), FleetError, "in the future");
  for (const until of ["7776001s", `${"9".repeat(400)}d`]) {
    assertThrows(() => hold(until), FleetError, "within 90 days");
  }
  for (const reason of [" ", "a\nb", "a".repeat(129)]) assertThrows(() => hold("1h", reason), FleetError, "--reason");
  hold("1h", "a".repeat(128));
});
