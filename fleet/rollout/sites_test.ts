import { assertEquals } from "@std/assert";
import { CHANGE, factsOf, type Group, openRecord, targetsOf } from "../../testing/samples/rollout_samples.ts";
import { highestRanked } from "./sample.ts";
import { spreadOverSites } from "./sites.ts";
import { assignSlots } from "./slots.ts";

/** A device's site is the letter that its name begins with. */
const siteOf = (id: string) => /^[a-z]/.exec(id)?.[0];
const spread = (ids: string, count: number, busy = "") =>
  spreadOverSites(ids.split(" "), count, { siteOf, busy: busy.split(" ") }).join(" ");
const sites = (count: number, size: number) =>
  Array.from({ length: count }, (_, site): Group => [size, { labels: { site: `${site}` } }]);

Deno.test("no site gets a second device while another has none", () => {
  const ids = "a1 a2 a3 b1 b2 c1";
  assertEquals([0, 2, 3, 4, 9].map((count) => spread(ids, count)), [
    "",
    "a1 b1",
    "a1 b1 c1",
    "a1 b1 c1 a2",
    "a1 b1 c1 a2 b2 a3",
  ]);
});

Deno.test("devices that are at work count against their site, and one site alone still gets every slot", () => {
  assertEquals(spread("a1 a2 b1 b2 c1", 3, "a8 a9 c9"), "b1 b2 c1");
  assertEquals(spread("a1 a2 a3", 2, "a8 a9"), "a1 a2");
});

Deno.test("devices without a site keep their order", () => {
  assertEquals(spread("1 2 3 4", 3, "9"), "1 2 3");
});

Deno.test("a large fleet is asked about few of its devices, whether it has one site or many", () => {
  for (const size of [20_000, 1_000, 1]) {
    let asked = 0;
    const facts = { siteOf: (index: number) => `${Math.floor(index / size)}`, isEligible: () => ++asked > 0 };
    assertEquals(spreadOverSites(Array(20_000).keys(), 4, facts).length, 4);
    assertEquals(asked <= 10, true, `${asked} devices were asked`);
  }
});

Deno.test("the slots of maxInFlight go to the sites that have none", () => {
  const { cohorts: _, ...record } = openRecord();
  const facts = factsOf(sites(4, 5), { change: { ...CHANGE, settings: { maxInFlight: 3 } } });
  assertEquals(assignSlots(record, facts), ["d0", "d5", "d10"]);
  assertEquals(assignSlots({ ...record, inFlight: ["d1", "d11"] }, facts), ["d1", "d11", "d5"]);
});

Deno.test("a later wave takes devices of every site", () => {
  const wave = highestRanked([...targetsOf(...sites(3, 100))], 90);
  assertEquals([...Map.groupBy(wave, ([, { labels }]) => labels.site).values()].map(({ length }) => length), [
    30,
    30,
    30,
  ]);
});
