import { assertEquals, assertThrows } from "@std/assert";
import { type ChangeWindow, changeWindow } from "../contracts/deployments/change_window.ts";
import { openingAt, openingBefore, timeZoneProblems } from "./window_times.ts";

function span(window: ChangeWindow, zone: string, at: string, find = openingAt): string {
  const { closesMs = 0, opensMs = 0 } = find(window, zone, Date.parse(at)) ?? {};
  return [opensMs, closesMs].map((ms) => new Date(ms).toISOString().slice(5, 16)).join(" ");
}

Deno.test("a window includes its start but not its end, and belongs to the day on which it opens", () => {
  const window: ChangeWindow = { days: ["Sat"], start: "22:00", end: "02:00" };
  assertEquals(span(window, "Asia/Kolkata", "2026-06-06T20:29:59Z"), "06-06T16:30 06-06T20:30");
  assertEquals(span(window, "Asia/Kolkata", "2026-06-06T20:30Z"), "06-13T16:30 06-13T20:30");
  assertEquals(span(window, "Asia/Kolkata", "2026-06-13T17:00Z", openingBefore), "06-06T16:30 06-06T20:30");
  assertEquals(span({ start: "00:00", end: "24:00" }, "UTC", "2026-06-06T00:00Z"), "06-06T00:00 06-07T00:00");
});

Deno.test("a window follows the local clock when daylight saving time skips or repeats an hour", () => {
  const berlin = (start: string, end: string, at: string) => span({ start, end }, "Europe/Berlin", at);
  assertEquals(berlin("02:30", "04:00", "2026-03-28T12:00Z"), "03-29T01:00 03-29T02:00");
  assertEquals(berlin("02:00", "03:00", "2026-03-28T12:00Z"), "03-30T00:00 03-30T01:00");
  assertEquals(berlin("02:00", "03:00", "2026-10-24T12:00Z"), "10-25T00:00 10-25T02:00");
});

Deno.test("a window is refused if it is empty, or its time zone is unknown or a fixed offset", () => {
  assertThrows(() => changeWindow({ start: "02:00", end: "02:00" }, "window"), Error, "window.end: must differ");
  assertThrows(() => changeWindow({ start: "2am", end: "05:00" }, "window"), Error, "such as 02:30");
  const problems = (timeZone: string) => timeZoneProblems({ start: "02:00", end: "03:00", timeZone }, "").length;
  assertEquals(["UTC", "Europe/Berlin", "Europe/Atlantis", "Etc/GMT+2", "EST"].map(problems), [0, 0, 1, 1, 1]);
});
