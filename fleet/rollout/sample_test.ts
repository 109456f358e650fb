import { assert, assertEquals } from "@std/assert";
import { type Group, target, targetsOf } from "../../testing/samples/rollout_samples.ts";
import { highestRanked, kindLabels, type Member, sample, type SampleFacts } from "./sample.ts";

function draw(groups: readonly Group[], count: number, facts: Partial<SampleFacts> = {}): Member[] {
  const targets = targetsOf(...groups);
  return sample([...targets], count, { placed: [], keys: kindLabels(targets.values()), seed: "a", ...facts });
}

/** Groups of that size, each with another value of a label. */
function labeled(key: string, values: number, size = 1): Group[] {
  return Array.from({ length: values }, (_, index) => [size, { labels: { [key]: `${index}` } }]);
}

function valuesOf(members: readonly Member[], key: string): Set<string | undefined> {
  return new Set(members.map(([, { labels }]) => labels[key]));
}

Deno.test("a label tells kinds of devices apart if it has from two to eight values", () => {
  const keys = (values: number) => kindLabels(targetsOf(...labeled("model", values, 2)).values());
  assertEquals([1, 2, 7, 8, 9].map(keys), [[], ["model"], ["model"], ["model"], []]);
});

Deno.test("lacking a label is a kind too", () => {
  assertEquals(kindLabels(targetsOf(...labeled("camera", 1), [1]).values()), ["camera"]);
});

Deno.test("a sample spreads over sites, however many there are", () => {
  assertEquals(valuesOf(draw(labeled("site", 12, 20), 10), "site").size, 10);
});

Deno.test("a sample includes a rare model and a rare build type", () => {
  const chosen = draw([[200, { labels: { model: "new" } }], [1, { labels: { model: "old" } }]], 2);
  assertEquals(valuesOf(chosen, "model"), new Set(["new", "old"]));
  const cohorts = draw([[200], [1, { cohort: "x86_64 script" }]], 2).map(([, { cohort }]) => cohort);
  assertEquals(cohorts.sort(), ["x86_64", "x86_64 script"]);
});

Deno.test("a sample makes up for what the wave lacks", () => {
  const placed = [target({ labels: { model: "0" } }), target({ labels: { model: "2" } })];
  assertEquals(valuesOf(draw(labeled("model", 3, 20), 1, { placed }), "model"), new Set(["1"]));
});

Deno.test("waves take broken devices first, healthy ones before failing ones, and offline ones last", () => {
  const order = ["broken", "unstable", "healthy", "failing", "unfit"] as const;
  const groups: Group[] = [
    [1, { prior: "broken", isOnline: false }],
    ...order.toReversed().map((prior): Group => [1, { prior }]),
  ];
  for (const chosen of [draw(groups, 10), highestRanked([...targetsOf(...groups)], 10)]) {
    assertEquals(chosen.map(([, { isOnline, prior }]) => isOnline ? prior : "offline"), [...order, "offline"]);
  }
});

Deno.test("operators draw the same sample in whatever order they know the devices, and each change another", () => {
  const members = [...targetsOf([100])];
  const ids = (seed: string, waiting = members) =>
    sample(waiting, 10, { placed: [], keys: [], seed }).map(([id]) => id);
  assertEquals(ids("a", members.toReversed()), ids("a"));
  assert(new Set([..."abcdefghij"].flatMap((seed) => ids(seed))).size > 50);
});
