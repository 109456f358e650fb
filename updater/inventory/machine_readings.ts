/**
 * The machine's available memory and temperature, and whether either stays at a bad level. They are read only when the
 * agent asks for the updater's state, which an idle agent does every 10 minutes.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { MachineReadings } from "../../contracts/devices/machine_health.ts";
import type { Clock } from "../../lib/deadline.ts";
import { readSystemFile } from "../../lib/system_files.ts";

/**
 * How long low memory or overheating must last to be reported as a problem, in ms. This outlasts the load of an
 * upgrade, and takes three readings on an idle device.
 */
export const STAYS_MS = 15 * 60_000;
/**
 * The temperature limit for a sensor without a trip point, in °C. A Raspberry Pi's firmware starts to throttle the
 * processor at this temperature.
 */
const DEFAULT_LIMIT_C = 80;
/** A machine has cooled down once it is this far below its limit, in °C. */
const COOLED_BY_C = 5;
/** Lowest valid trip point, in °C. A lower one counts as unset: Intel's processors, for example, leave two at 0. */
const TRIP_POINT_MIN_C = 40;
/**
 * The trip points at which the kernel throttles the processor or warns. An `active` one only starts a fan. A `critical`
 * one powers the machine off, so no reading ever stays there.
 */
const TRIP_TYPE_REGEXP = /^(?:passive|hot)$/m;
/**
 * Cap on the low-memory threshold, in MiB. The threshold is a tenth of total memory or this value, whichever is less.
 */
const ENOUGH_MIB = 512;
/** A memory shortage ends when available memory reaches this multiple of the low-memory threshold. */
const RECOVERED_FACTOR = 1.5;
/** The range of plausible temperatures, in °C. A disconnected sensor reports values such as -273 or 255. */
const PLAUSIBLE_C = { min: -60, max: 150 };
/** The types of thermal zones that measure the processor, as on a Raspberry Pi, on other boards and on Intel's. */
const PROCESSOR_ZONE_REGEXP = /cpu|soc|x86_pkg_temp/i;
/**
 * The hwmon drivers of processors, which are needed because AMD's processors have no thermal zone. Other hwmon sensors
 * are not read, because reading one can wake a sleeping disk.
 */
const PROCESSOR_MONITOR_REGEXP = /^(?:k10temp|coretemp)$/m;

type Level = "bad" | "between" | "good";

/** A series of bad readings: when it began, and whether it has lasted long enough to be reported ({@link STAYS_MS}). */
interface BadPeriod {
  readonly sinceMs: number;
  readonly hasLasted: boolean;
}

/**
 * Updates the bad period with a new reading, with hysteresis: once the period has lasted {@link STAYS_MS}, only a
 * `good` level ends it. A value near the limit therefore does not make the report flap.
 */
function nextBadPeriod(period: BadPeriod | null, level: Level, nowMs: number): BadPeriod | null {
  if (period?.hasLasted && level !== "good") return period;
  if (level !== "bad") return null;
  const sinceMs = period?.sinceMs ?? nowMs;
  return { sinceMs, hasLasted: nowMs - sinceMs >= STAYS_MS };
}

function memoryLevel(availableMiB = Infinity, totalMiB = Infinity): Level {
  const limitMiB = Math.min(totalMiB / 10, ENOUGH_MIB);
  if (availableMiB < limitMiB) return "bad";
  return availableMiB < RECOVERED_FACTOR * limitMiB ? "between" : "good";
}

/** A sensor's reading, and the temperature from which it counts as too hot. */
interface Sensor {
  readonly tempC: number;
  readonly limitC: number;
}

function heatLevel(sensor: Sensor | undefined): Level {
  if (sensor === undefined || sensor.tempC <= sensor.limitC - COOLED_BY_C) return "good";
  return sensor.tempC >= sensor.limitC ? "bad" : "between";
}

/**
 * Returns a function that reads the machine's available memory and temperature.
 *
 * @param root Prefix of `/proc` and `/sys`
 */
export function machineReadings(clock: Pick<Clock, "monotonicMs">, root = ""): () => MachineReadings {
  let shortage: BadPeriod | null = null;
  let heat: BadPeriod | null = null;
  return () => {
    const meminfo = readSystemFile(`${root}/proc/meminfo`);
    const memMiB = mebibytesOf(meminfo, "MemAvailable");
    const sensor = readSensor(root);
    const tempC = sensor?.tempC;
    shortage = nextBadPeriod(shortage, memoryLevel(memMiB, mebibytesOf(meminfo, "MemTotal")), clock.monotonicMs());
    heat = nextBadPeriod(heat, heatLevel(sensor), clock.monotonicMs());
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

/** Reads the processor sensor that is nearest to its limit. If the processor has no sensor, any thermal zone counts. */
function readSensor(root: string): Sensor | undefined {
  const zones = pathsIn(`${root}/sys/class/thermal`).filter((folder) => /thermal_zone\d+$/.test(folder));
  const processorZones = zones.filter((zone) => PROCESSOR_ZONE_REGEXP.test(readSystemFile(`${zone}/type`)));
  const monitors = () =>
    pathsIn(`${root}/sys/class/hwmon`).filter((folder) =>
      PROCESSOR_MONITOR_REGEXP.test(readSystemFile(`${folder}/name`))
    );
  return nearestToLimit(processorZones.map(readZone)) ?? nearestToLimit(monitors().map(readMonitor)) ??
    nearestToLimit(zones.map(readZone));
}

function nearestToLimit(sensors: readonly Sensor[]): Sensor | undefined {
  const marginC = ({ limitC, tempC }: Sensor) => limitC - tempC;
  return sensors.filter(({ tempC }) => tempC >= PLAUSIBLE_C.min && tempC <= PLAUSIBLE_C.max)
    .sort((one, other) => marginC(one) - marginC(other))[0];
}

function readZone(zone: string): Sensor {
  const tripPoints = pathsIn(zone)
    .filter((path) => /trip_point_\d+_type$/.test(path) && TRIP_TYPE_REGEXP.test(readSystemFile(path)))
    .map((path) => path.replace(/type$/, "temp"));
  return { tempC: readDegrees(`${zone}/temp`), limitC: readLimit(tripPoints) };
}

function readMonitor(monitor: string): Sensor {
  // Trust `temp1_max` only from Intel's driver. AMD's driver reports a fixed 70 °C, whatever the processor's real
  // limit.
  const hasOwnMaximum = readSystemFile(`${monitor}/name`).trim() === "coretemp";
  // Some AMD processors add up to 27 °C to `temp1`, to speed up the fan. Their `Tdie` sensor has the real temperature.
  const sensor = readSystemFile(`${monitor}/temp2_label`).trim() === "Tdie" ? "temp2" : "temp1";
  return {
    tempC: readDegrees(`${monitor}/${sensor}_input`),
    limitC: readLimit(hasOwnMaximum ? [`${monitor}/temp1_max`] : []),
  };
}

/** Reads a trip point from each file, and returns the lowest valid one, or the default limit if none is valid. */
function readLimit(files: readonly string[]): number {
  const limits = files.map(readDegrees).filter((limitC) => limitC >= TRIP_POINT_MIN_C && limitC <= PLAUSIBLE_C.max);
  return limits.length === 0 ? DEFAULT_LIMIT_C : Math.min(...limits);
}

/** Reads a file that holds thousandths of a degree. NaN if the file is missing. */
function readDegrees(file: string): number {
  return Math.round(parseInt(readSystemFile(file)) / 1_000);
}

function pathsIn(path: string): string[] {
  try {
    return Array.from(Deno.readDirSync(path), ({ name }) => `${path}/${name}`);
  } catch {
    return [];
  }
}
