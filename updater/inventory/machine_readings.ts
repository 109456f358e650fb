/**
 * The machine's available memory and temperature, and whether either stays at a bad level. They are read only when the
 * agent asks for the updater's state, which an idle agent does every 10 minutes.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { MachineReadings } from "../../contracts/devices/machine_health.ts";
import type { Clock } from "../../lib/deadline.ts";
import { systemFile } from "../../lib/system_files.ts";

/** How long a bad level must last, in ms: longer than an upgrade's load, and three readings of an idle device. */
export const STAYS_MS = 15 * 60_000;
/** A Raspberry Pi slows its processor down from this temperature on, in °C. */
const HOT_C = 80;
const COOLED_C = 75;
/** A machine is short of memory with less than a tenth of it available, but never with this much, in MiB. */
const ENOUGH_MIB = 512;
/** The shortage ends at this multiple of the limit. */
const RECOVERED_FACTOR = 1.5;
/** A sensor that is not connected reports values such as -273 or 255, in °C. */
const PLAUSIBLE_C = { min: -60, max: 150 };
/** The types of thermal zones that measure the processor, as on a Raspberry Pi, on other boards and on Intel's. */
const PROCESSOR_ZONE_REGEXP = /cpu|soc|x86_pkg_temp/i;
/** AMD's processors have no thermal zone. Other monitors are not read, because that can wake a sleeping disk. */
const PROCESSOR_MONITOR_REGEXP = /^(?:k10temp|coretemp)$/m;

type Level = "bad" | "between" | "good";

/** Since when every reading was bad, and whether that has lasted. */
interface Spell {
  readonly sinceMs: number;
  readonly hasLasted: boolean;
}

/** A spell that has lasted ends only at a good level, so that a value near the limit does not come and go. */
function nextSpell(spell: Spell | null, level: Level, nowMs: number): Spell | null {
  if (spell?.hasLasted && level !== "good") return spell;
  if (level !== "bad") return null;
  const sinceMs = spell?.sinceMs ?? nowMs;
  return { sinceMs, hasLasted: nowMs - sinceMs >= STAYS_MS };
}

function memoryLevel(availableMiB = Infinity, totalMiB = Infinity): Level {
  const limitMiB = Math.min(totalMiB / 10, ENOUGH_MIB);
  if (availableMiB < limitMiB) return "bad";
  return availableMiB < RECOVERED_FACTOR * limitMiB ? "between" : "good";
}

function heatLevel(tempC = -Infinity): Level {
  if (tempC >= HOT_C) return "bad";
  return tempC > COOLED_C ? "between" : "good";
}

/** @param root Prefix of `/proc` and `/sys` */
export function machineReadings(clock: Pick<Clock, "monotonicMs">, root = ""): () => MachineReadings {
  let shortage: Spell | null = null;
  let heat: Spell | null = null;
  return () => {
    const meminfo = systemFile(`${root}/proc/meminfo`);
    const [memMiB, tempC] = [mebibytesOf(meminfo, "MemAvailable"), readTemperatureC(root)];
    shortage = nextSpell(shortage, memoryLevel(memMiB, mebibytesOf(meminfo, "MemTotal")), clock.monotonicMs());
    heat = nextSpell(heat, heatLevel(tempC), clock.monotonicMs());
    return defined({
      ...shortage?.hasLasted ? { lowMiB: memMiB } : { memMiB },
      ...heat?.hasLasted ? { hotC: tempC } : { tempC },
    });
  };
}

function mebibytesOf(meminfo: string, name: string): number | undefined {
  const kibibytes = new RegExp(`^${name}: +(\\d{1,12}) kB$`, "m").exec(meminfo)?.[1];
  return kibibytes === undefined ? undefined : Math.floor(Number(kibibytes) / 1_024);
}

/** The hottest sensor of the processor, or else the hottest thermal zone. */
function readTemperatureC(root: string): number | undefined {
  const zones = foldersIn(`${root}/sys/class/thermal`).filter((folder) => /thermal_zone\d+$/.test(folder));
  const processorZones = zones.filter((zone) => PROCESSOR_ZONE_REGEXP.test(systemFile(`${zone}/type`)));
  const monitors = () =>
    foldersIn(`${root}/sys/class/hwmon`).filter((folder) =>
      PROCESSOR_MONITOR_REGEXP.test(systemFile(`${folder}/name`))
    );
  return hottestC(processorZones, "temp") ?? hottestC(monitors(), "temp1_input") ?? hottestC(zones, "temp");
}

/** The files hold thousandths of a degree. */
function hottestC(folders: readonly string[], file: string): number | undefined {
  const values = folders.map((folder) => Math.round(parseInt(systemFile(`${folder}/${file}`)) / 1_000))
    .filter((value) => value >= PLAUSIBLE_C.min && value <= PLAUSIBLE_C.max);
  return values.length === 0 ? undefined : Math.max(...values);
}

function foldersIn(path: string): string[] {
  try {
    return Array.from(Deno.readDirSync(path), ({ name }) => `${path}/${name}`);
  } catch {
    return [];
  }
}
