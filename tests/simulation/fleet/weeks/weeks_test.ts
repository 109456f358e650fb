/** The first days of each calendar, with few devices. `run_weeks.ts` plays all six weeks. */
import { assertEquals } from "@std/assert";
import type { Dice } from "../dice.ts";
import { playCalendar } from "./calendar_player.ts";
import { CALENDARS } from "./calendars.ts";

const SEED = 1;

const FLEETS = [
  { name: "three servers", plan: CALENDARS.servers, days: 7, outages: 4 },
  { name: "a shop with Sundays and a holiday", plan: (dice: Dice) => CALENDARS.shops(dice, 1), days: 25, outages: 6 },
  { name: "intermittent vehicles", plan: (dice: Dice) => CALENDARS.vehicles(dice, 1), days: 11, outages: 2 },
];

for (const { days, name, outages, plan } of FLEETS) {
  Deno.test(`status tells outages from ordinary life in ${days} days of ${name} (seed ${SEED})`, async () => {
    const score = await playCalendar(SEED, plan, days);
    assertEquals(score.faults, []);
    assertEquals([score.outages, score.spread], [outages, score.versions]);
  });
}
