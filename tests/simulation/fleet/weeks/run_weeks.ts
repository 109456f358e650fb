/**
 * Plays six weeks of each named fleet, or of all three. It prints a line for each fleet and for each fault.
 *
 *     ./dev deno run -A tests/simulation/fleet/weeks/run_weeks.ts SEED [servers] [shops] [vehicles]
 *
 * @module
 */
import { cpuUsage } from "node:process";
import { report } from "../../../../testing/report.ts";
import { playCalendar } from "./calendar_player.ts";
import { CALENDAR_DAYS, CALENDARS } from "./calendars.ts";

const [seed = "", ...names] = Deno.args;
if (!/^\d+$/.test(seed) || !names.every((name) => Object.hasOwn(CALENDARS, name))) {
  report(`Usage: run_weeks.ts SEED [${Object.keys(CALENDARS).join("] [")}]`);
  Deno.exit(2);
}
for (const [name, plan] of Object.entries(CALENDARS)) {
  if (names.length > 0 && !names.includes(name)) continue;
  const before = cpuUsage();
  const { acceptedPages, faults, outages, readings, spread, versions } = await playCalendar(
    Number(seed),
    plan,
    CALENDAR_DAYS,
  );
  const { system, user } = cpuUsage(before);
  report(
    `${name}: ${faults.length} faults in ${readings} readings, ${outages} outages, ${acceptedPages} accepted false pages; ` +
      `${spread} of ${versions} versions reached most devices; ${Math.round((system + user) / 1e6)} s of CPU`,
  );
  for (const fault of faults) report(`  ${fault}`);
  if (faults.length > 0) Deno.exitCode = 1;
}
