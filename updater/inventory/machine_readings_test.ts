import { assert, assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { inTempDir } from "../../testing/temp_files.ts";
import { machineReadings, STAYS_MS } from "./machine_readings.ts";

function write(root: string, files: Record<string, string | number>): void {
  for (const [path, text] of Object.entries(files)) {
    Deno.mkdirSync(dirname(`${root}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${root}/${path}`, `${text}\n`);
  }
}

const zone = (number: number, type: string, temp: number | string) => ({
  [`sys/class/thermal/thermal_zone${number}/type`]: type,
  [`sys/class/thermal/thermal_zone${number}/temp`]: temp,
});
const monitor = (number: number, name: string, temp: number) => ({
  [`sys/class/hwmon/hwmon${number}/name`]: name,
  [`sys/class/hwmon/hwmon${number}/temp1_input`]: temp,
});

Deno.test("machineReadings() reads the memory of this machine", () => {
  assert((machineReadings({ monotonicMs: () => 0 })().memMiB ?? 0) > 0);
});

Deno.test("machineReadings() prefers the processor's sensor, and omits what the machine lacks", async () => {
  const machines = [
    [{}, {}],
    [zone(0, "cpu-thermal", 54_768), { tempC: 55 }],
    [{ ...zone(0, "acpitz", 99_000), ...zone(1, "x86_pkg_temp", 41_000) }, { tempC: 41 }],
    [{ ...zone(0, "acpitz", 20_000), ...monitor(0, "nvme", 70_000), ...monitor(1, "k10temp", 48_000) }, { tempC: 48 }],
    [{ ...zone(0, "acpitz", -5_000), ...zone(1, "iwlwifi_1", ""), ...zone(2, "pch", 255_000) }, { tempC: -5 }],
  ] as const;
  for (const [files, expected] of machines) {
    await inTempDir(async (root) => {
      write(root, files);
      assertEquals(machineReadings({ monotonicMs: () => 0 }, root)(), expected);
    });
  }
});

Deno.test("machineReadings() reports a bad level only once it has lasted, and until it is clearly over", () =>
  inTempDir(async (root) => {
    let nowMs = 0;
    const read = machineReadings({ monotonicMs: () => nowMs }, root);
    const after = (ms: number, tempC: number, availableMiB: number, totalMiB = 1_000) => {
      nowMs += ms;
      const meminfo = `MemTotal:  ${1_024 * totalMiB} kB\nMemFree:  1 kB\nMemAvailable:  ${1_024 * availableMiB} kB`;
      write(root, { ...zone(0, "cpu-thermal", 1_000 * tempC), "proc/meminfo": meminfo });
      const readings = read();
      const isBad = readings.hotC !== undefined;
      assertEquals(readings, isBad ? { hotC: tempC, lowMiB: availableMiB } : { tempC, memMiB: availableMiB });
      return isBad;
    };
    assertEquals([after(0, 80, 99), after(STAYS_MS, 79, 100), after(1, 80, 99)], [false, false, false]);
    assertEquals([after(STAYS_MS - 1, 81, 0), after(1, 80, 99)], [false, true]);
    assertEquals([after(1, 76, 149), after(1, 75, 150), after(1, 80, 99)], [true, false, false]);
    assertEquals([after(1, 0, 512, 64_000), after(STAYS_MS, 0, 512, 64_000)], [false, false]);
  }));

Deno.test("machineReadings() takes a sensor's own trip point as its limit, where it has one", async () => {
  const trip = (number: number, type: string, tempC: number) => ({
    [`sys/class/thermal/thermal_zone0/trip_point_${number}_type`]: type,
    [`sys/class/thermal/thermal_zone0/trip_point_${number}_temp`]: 1_000 * tempC,
  });
  const cpu = (tempC: number) => zone(0, "cpu-thermal", 1_000 * tempC);
  const second = (label: string, tempC: number) => ({
    "sys/class/hwmon/hwmon0/temp2_label": label,
    "sys/class/hwmon/hwmon0/temp2_input": 1_000 * tempC,
  });
  const maximum = (tempC: number) => ({ "sys/class/hwmon/hwmon0/temp1_max": 1_000 * tempC });
  const machines = [
    [{ ...cpu(106), ...trip(0, "passive", 107), ...trip(1, "critical", 127) }, { tempC: 106 }],
    [{ ...cpu(107), ...trip(0, "hot", 115), ...trip(1, "passive", 107) }, { hotC: 107 }],
    [{ ...cpu(71), ...trip(0, "passive", 70), ...zone(1, "soc-thermal", 79_000) }, { hotC: 71 }],
    [{ ...cpu(79), ...trip(0, "passive", 0), ...trip(1, "active", 50) }, { tempC: 79 }],
    [{ ...cpu(80), ...trip(0, "critical", 110) }, { hotC: 80 }],
    [{ ...monitor(0, "coretemp", 90_000), ...maximum(105) }, { tempC: 90 }],
    [{ ...monitor(0, "k10temp", 75_000), ...maximum(70) }, { tempC: 75 }],
    [{ ...monitor(0, "k10temp", 85_000), ...second("Tdie", 65) }, { tempC: 65 }],
    [{ ...monitor(0, "coretemp", 70_000), ...second("Core 0", 65) }, { tempC: 70 }],
  ] as const;
  for (const [files, expected] of machines) {
    await inTempDir(async (root) => {
      write(root, files);
      let nowMs = 0;
      const read = machineReadings({ monotonicMs: () => nowMs }, root);
      read();
      nowMs = STAYS_MS;
      assertEquals(read(), expected);
    });
  }
});
