import { assertEquals } from "@std/assert";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { judgeSurvival } from "./survival.ts";
import { type Life, SOON_AFTER_MS, SurvivalIndex } from "./survival_index.ts";

const MINUTE_MS = 60_000;
const TOOK_MS = Date.parse("2026-03-01T12:00:00.000Z");
const SPREAD_MS = 45_000;
const at = (minutes: number) => TOOK_MS + minutes * MINUTE_MS;
const instant = (minutes: number) => new Date(at(minutes)).toISOString();

type Group = readonly [count: number, life?: Partial<Life>];
const OLD = { content: "old", tookAtMs: 0 };
const silent = (minutes: number) => ({ silentSinceMs: at(minutes) });
const RESTARTING = { restartingSinceMs: at(5) };

function factsOf(groups: readonly Group[], minutes = 20) {
  const [index, lives] = [new SurvivalIndex(), new Map<string, Life>()];
  const well = {
    cohort: "x86_64",
    content: "new",
    tookAtMs: TOOK_MS,
    silentSinceMs: undefined,
    restartingSinceMs: undefined,
  };
  for (const [count, life] of groups) {
    for (let left = count; left > 0; left--) lives.set(`d${lives.size}`, { ...well, ...life });
  }
  for (const [id, life] of lives) index.set("r", id, life, true);
  const lifeOf = (id: string) => lives.get(id);
  return {
    nowMs: at(minutes),
    content: "new",
    title: "version 2",
    peers: index.peers("r"),
    lifeOf,
    spreadMs: SPREAD_MS,
  };
}

function record(members: Partial<RolloutRecord> = {}): RolloutRecord {
  return { doubtedAt: instant(0), ...members } as RolloutRecord;
}

const CASES: Readonly<Record<string, readonly [reason: string | undefined, ...Group[]]>> = {
  "three of ten fall silent": ["DevicesSilent", [3, silent(5)], [7], [90, OLD]],
  "two of ten fall silent": [undefined, [2, silent(5)], [8], [90, OLD]],
  "three of 29 fall silent": ["DevicesSilent", [3, silent(5)], [26]],
  "three of 30 fall silent": [undefined, [3, silent(5)], [27]],
  "they fall silent at the end of the hour": ["DevicesSilent", [3, { silentSinceMs: TOOK_MS + SOON_AFTER_MS }]],
  "they are switched off after the hour": [undefined, [3, { silentSinceMs: TOOK_MS + SOON_AFTER_MS + 1 }]],
  "nobody knows when they took it": [undefined, [3, { ...silent(5), tookAtMs: 0 }]],
  "an outage hits both groups": [undefined, [6, silent(5)], [4], [30, { ...OLD, ...silent(5.5) }], [70, OLD]],
  "the others suffer less than half as much": ["DevicesSilent", [6, silent(5)], [4], [29, { ...OLD, ...silent(5) }], [
    71,
    OLD,
  ]],
  "the others were off before": ["DevicesSilent", [5, silent(5)], [5, { ...OLD, ...silent(1) }]],
  "the others are switched off later": ["DevicesSilent", [5, silent(5)], [50, { ...OLD, ...silent(15) }]],
  "devices die after an outage": ["DevicesSilent", [3, silent(5)], [7, silent(15)], [5, { ...OLD, ...silent(5) }]],
  "a small cohort dies in a large fleet": ["DevicesSilent", [3, { ...silent(5), cohort: "aarch64" }], [100]],
  "an outage hits both groups of one cohort": [
    undefined,
    [3, { ...silent(5), cohort: "aarch64" }],
    [9, { ...OLD, ...silent(5), cohort: "aarch64" }],
    [100],
    [100, OLD],
  ],
  "three keep restarting": ["DevicesRestarting", [3, RESTARTING], [7], [90, OLD]],
  "they restart and then fall silent": ["DevicesRestarting", [3, { ...RESTARTING, ...silent(90) }]],
  "the others restart just as much": [undefined, [3, RESTARTING], [7], [3, { ...OLD, ...RESTARTING }], [7, OLD]],
};

for (const [name, [reason, ...groups]] of Object.entries(CASES)) {
  Deno.test(`a rollout is ${reason === undefined ? "not held" : "held"} if ${name}`, () => {
    assertEquals(judgeSurvival(record(), factsOf(groups))?.hold?.reason, reason);
  });
}

Deno.test("a hold compares the devices with and without the change, and names the last one that died", () => {
  assertEquals(judgeSurvival(record(), factsOf([[4, silent(5)], [6], [1, { ...OLD, ...silent(5) }], [89, OLD]])), {
    dying: 4,
    hold: {
      reason: "DevicesSilent",
      message: "4 of 10 devices fell silent soon after they took version 2; 1 of the 90 without it did",
      device: "d3",
    },
  });
});

Deno.test("silent devices hold a rollout at once only if there are no others to compare them with", () => {
  const fresh = {} as RolloutRecord;
  assertEquals(judgeSurvival(fresh, factsOf([[3, silent(5)], [9, OLD]], 5)), { dying: 3, doubtedAt: instant(5) });
  assertEquals(judgeSurvival(fresh, factsOf([[3, silent(5)]], 5))?.hold?.reason, "DevicesSilent");
});

Deno.test("proceeding accepts the deaths so far, and no later ones", () => {
  const proceeded = record({ proceededAt: instant(10) });
  assertEquals(judgeSurvival(proceeded, factsOf([[5, silent(5)], [5]])), {});
  assertEquals(judgeSurvival(proceeded, factsOf([[5, silent(5)], [5, silent(15)]]))?.dying, 5);
});

Deno.test("containers count if they got the change in the second in which the rollout began or proceeded", () => {
  const since = new Date(TOOK_MS + 200).toISOString();
  const facts = factsOf([[3, { tookAtMs: TOOK_MS + 300, restartingSinceMs: TOOK_MS + 300 }]]);
  for (const members of [{ content: { name: "new", since } }, { proceededAt: since }]) {
    assertEquals(judgeSurvival(record(members), facts)?.hold?.reason, "DevicesRestarting");
  }
});

Deno.test("containers that fail long after a change do not start a hold, but keep one in force", () => {
  const facts = factsOf([[3, { restartingSinceMs: TOOK_MS }]], 90);
  assertEquals(judgeSurvival(record(), facts), {});
  const hold = { id: "h", reason: "DevicesRestarting", message: "", device: "d1" };
  assertEquals(judgeSurvival(record({ hold }), facts)?.hold?.device, "d1");
});

Deno.test("devices that have been silent for over a day do not start a hold", () => {
  assertEquals(judgeSurvival(record(), factsOf([[3, silent(5)]], 5 + 1_440))?.dying, 3);
  assertEquals(judgeSurvival(record(), factsOf([[3, silent(5)]], 6 + 1_440)), {});
});

Deno.test("one or two dead devices are reported only if they are the majority", () => {
  assertEquals(judgeSurvival(record(), factsOf([[2, silent(5)], [1]])), { dying: 2 });
  assertEquals(judgeSurvival(record(), factsOf([[2, silent(5)], [2]])), {});
});

Deno.test("an operator that lags behind neither lifts a hold nor brings it back", () => {
  const [dead, alive] = [factsOf([[3, silent(5)]]), factsOf([[3]])];
  const hold = { id: "h", reason: "DevicesSilent", message: "", device: "d2" };
  assertEquals(judgeSurvival(record({ hold }), { ...alive, lifeOf: dead.lifeOf }), undefined);
  assertEquals(judgeSurvival(record(), { ...dead, lifeOf: alive.lifeOf }), undefined);
  assertEquals(judgeSurvival(record({ hold }), alive), {});
});
