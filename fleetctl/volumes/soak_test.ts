import { assertEquals } from "@std/assert";
import { instantAt } from "../../contracts/core/formats.ts";
import { newCohort } from "../../fleet/rollout/places.ts";
import { soakLeftMs } from "./soak.ts";

const SOAK_MS = 60_000;
const soaking = { id: "d1", soak: { process: 1, since: instantAt(0) } };

Deno.test("a soak lasts until its time is up, even if the record keeps it for longer", () => {
  const leftAt = (nowMs: number) => soakLeftMs("d1", { records: [{ members: [soaking] }], soakMs: SOAK_MS, nowMs });
  assertEquals([0, SOAK_MS - 1, SOAK_MS, SOAK_MS + 1].map(leftAt), [SOAK_MS, 1, 0, 0]);
});

Deno.test("only the device's own soak counts, as a canary or in a first wave of either rollout", () => {
  const records = [{ members: [{ id: "d2" }] }, {
    members: [],
    cohorts: [{ ...newCohort("x86_64"), soaks: [soaking] }],
  }];
  const leftOn = (id: string) => soakLeftMs(id, { records, soakMs: SOAK_MS, nowMs: 0 });
  assertEquals(["d1", "d2", "d3"].map(leftOn), [SOAK_MS, 0, 0]);
});

Deno.test("the time for which a soak is paused does not shorten it", () => {
  const members = [{ id: "d1", soak: { ...soaking.soak, pausedAt: instantAt(10_000) } }];
  assertEquals(soakLeftMs("d1", { records: [{ members }], soakMs: SOAK_MS, nowMs: 9 * SOAK_MS }), 50_000);
});
