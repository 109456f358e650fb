import { assert, assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { runProgram } from "../testing/run_program.ts";
import { loadTimeZone, TZDATA_DIRECTORY } from "./time_zones.ts";
import { parseTzif, type ZoneOffsets } from "./tzif.ts";

const HOUR_MS = 3_600_000;

/** A file whose zone starts at the first offset, changes to each later one at its time, and then follows the rule. */
function tzif(rule: string, firstHours = 0, changes: readonly (readonly [at: string, hours: number])[] = []): Buffer {
  const header = (transitions: number, types: number) => {
    const bytes = Buffer.alloc(44);
    bytes.write("TZif2");
    bytes.writeUInt32BE(transitions, 32);
    bytes.writeUInt32BE(types, 36);
    return bytes;
  };
  const times = Buffer.alloc(8 * changes.length);
  const types = Buffer.alloc(6 * (changes.length + 1));
  types.writeInt32BE(firstHours * 3_600);
  for (const [index, [at, hours]] of changes.entries()) {
    times.writeBigInt64BE(BigInt(Date.parse(at) / 1_000), 8 * index);
    types.writeInt32BE(hours * 3_600, 6 * (index + 1));
  }
  const indexes = Buffer.from(changes.map((_, index) => index + 1));
  const block = [header(changes.length, changes.length + 1), times, indexes, types];
  return Buffer.concat([header(0, 0), ...block, Buffer.from(`\n${rule}\n`)]);
}

/** The offsets just before a moment and at it. */
function hoursAround(zone: ZoneOffsets | null, at: string): number[] {
  assert(zone !== null);
  return [Date.parse(at) - 1, Date.parse(at)].map((atMs) => zone(atMs) / HOUR_MS);
}

Deno.test("a zone follows its listed changes, and then its yearly rule", () => {
  const changes = [["2020-01-01T00:00Z", 3], ["2030-01-01T00:00Z", 1]] as const;
  const zone = parseTzif(tzif("CET-1CEST,M3.5.0,M10.5.0/3", 2, changes));
  assertEquals(hoursAround(zone, "2020-01-01T00:00Z"), [2, 3]);
  assertEquals(hoursAround(zone, "2030-01-01T00:00Z"), [3, 1]);
  assertEquals(hoursAround(zone, "2030-03-31T01:00Z"), [1, 2]);
  assertEquals(hoursAround(zone, "2030-10-27T01:00Z"), [2, 1]);
  assertEquals(hoursAround(parseTzif(tzif("", 2, changes)), "2050-01-01T00:00Z"), [1, 1]);
});

Deno.test("every form of a yearly rule changes the offset at its moment", () => {
  for (
    const [rule, at, expected] of [
      ["<+0545>-5:45", "2030-01-01T00:00Z", [5.75, 5.75]],
      ["<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", "2030-04-06T15:00Z", [11, 10.5]],
      ["IST-1GMT0,M10.5.0,M3.5.0/1", "2030-03-31T01:00Z", [0, 1]],
      ["<-02>2<-01>,M3.5.0/-1,M10.5.0/0", "2030-03-31T01:00Z", [-2, -1]],
      ["IST-2IDT,M3.4.4/26,M10.5.0", "2030-03-29T00:00Z", [2, 3]],
      ["AAA0BBB,J60/0,J300", "2032-03-01T00:00Z", [0, 1]],
      ["AAA0BBB,59/0,300", "2032-02-29T00:00Z", [0, 1]],
      // Daylight saving time all year.
      ["EST5EDT,0/0,J365/25", "2031-01-01T05:00Z", [-4, -4]],
    ] as const
  ) assertEquals(hoursAround(parseTzif(tzif(rule)), at), [...expected], rule);
});

Deno.test("a file that is cut short, or is no zone, is refused", () => {
  const whole = tzif("MST7", -8, [["2026-03-08T10:00Z", -7]]);
  for (let length = 0; length < whole.length; length++) assertEquals(parseTzif(whole.subarray(0, length)), null);
  assertEquals([parseTzif(tzif("nonsense")), parseTzif(Buffer.from("# a table of zones\n"))], [null, null]);
});

Deno.test("installed rules win over the runtime's, which stand in for a missing or damaged file", async () => {
  const root = await Deno.makeTempDir();
  try {
    const directory = `${root}/zoneinfo`;
    await Deno.mkdir(`${directory}/Europe`, { recursive: true });
    for (const path of ["Europe/Berlin", "Europe/Atlantis", "../outside"]) {
      await Deno.writeFile(`${directory}/${path}`, tzif("<+05>-5"));
    }
    await Deno.writeTextFile(`${directory}/Europe/Paris`, "TZif2");
    const hours = (name: string) => {
      const zone = loadTimeZone(name, directory);
      return zone && zone(Date.parse("2020-01-01T00:00Z")) / HOUR_MS;
    };
    assertEquals(["Europe/Berlin", "europe/berlin", "Europe/Atlantis"].map(hours), [5, 5, 5]);
    assertEquals(["Europe/Paris", "America/St_Johns", "UTC"].map(hours), [1, -3.5, 0]);
    assertEquals(["Europe", "Europe/Nowhere", "../outside"].map(hours), [null, null, null]);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

const hasTzdata = Deno.build.os === "linux" && existsSync(`${TZDATA_DIRECTORY}/America/Vancouver`);

Deno.test({
  name: `the machine's zones have the offsets that date shows${hasTzdata ? "" : " (skipped: no tzdata or GNU date)"}`,
  ignore: !hasTzdata,
  async fn() {
    // Debian's files list the changes until 2037, and leave the later ones to the rule.
    const moments = Array.from({ length: 1_500 }, (_, index) => Date.UTC(2026, 0) + index * 101 * HOUR_MS);
    const script = 'printf "%s\\n" "$@" | date -f - +%:z';
    for (const name of ["America/Vancouver", "Africa/Casablanca", "Europe/Dublin", "Australia/Lord_Howe"]) {
      const dates = moments.map((atMs) => `@${atMs / 1_000}`);
      const shown = await runProgram("env", [`TZ=${name}`, "sh", "-c", script, "sh", ...dates]);
      const expected = shown.trim().split("\n").map((offset) => 0 - Date.parse(`1970-01-01T00:00${offset}`));
      const zone = loadTimeZone(name);
      assertEquals(moments.map((atMs) => zone?.(atMs)), expected, name);
    }
  },
});
