import { assertEquals } from "@std/assert";
import { ago, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { LastClosures } from "./last_closures.ts";

const HOUR_MS = 3_600_000;
const NIGHTS = [48, 24, 0].map((hours) => ({ from: ago((hours + 13) * HOUR_MS), until: ago(hours * HOUR_MS) }));
const OPEN = sampleDeviceStatus({ absences: NIGHTS });

Deno.test("a device's absences are read only for the first count after the device was added", () => {
  let reads = 0;
  const status = {
    ...OPEN,
    get absences() {
      reads++;
      return NIGHTS;
    },
  };
  const closures = new LastClosures();
  for (const by of [1, -1, 1] as const) closures.add("till", status, by);
  assertEquals(reads, 0);
  assertEquals(closures.countBegunUntil(Infinity), 1);
  reads = 0;
  assertEquals([closures.countEndedFrom(0), reads], [1, 0]);
});

Deno.test("a device that is taken out no longer counts, whether or not it has been counted before", () => {
  const closures = new LastClosures();
  for (const name of ["early", "late", "staying"]) closures.add(name, OPEN, 1);
  closures.add("early", OPEN, -1);
  assertEquals(closures.countEndedFrom(0), 2);
  closures.add("late", OPEN, -1);
  assertEquals([closures.countEndedFrom(0), closures.countBegunUntil(Infinity)], [1, 1]);
});
