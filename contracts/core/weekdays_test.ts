import { assertEquals, assertThrows } from "@std/assert";
import { changeWindow } from "../deployments/change_window.ts";
import { recurrence } from "../tasks/task_schedule.ts";

Deno.test("a day in either form decodes to the form that earlier programs read in its field", () => {
  const days = (...days: string[]) => changeWindow({ days, start: "02:00", end: "04:00" }, "window").days;
  assertEquals(days("Saturday", "Sun", "Tuesday", "Thursday"), ["Sat", "Sun", "Tue", "Thu"]);
  assertEquals(days("sun", "MONDAY"), ["Sun", "Mon"]);
  assertThrows(() => days("Satur"), Error, "window.days[0]");
  for (const day of ["Sat", "Saturday", "sat"]) {
    assertEquals(recurrence({ weekly: { day, at: "02:00" } }, "").weekly?.day, "Saturday");
  }
  assertEquals(recurrence({ cron: "0 2 * * Monday-FRIDAY,sun" }, "").cron, "0 2 * * Mon-FRI,sun");
});
