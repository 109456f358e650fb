import { assert, assertEquals } from "@std/assert";
import { parseDeviceArgs } from "./device_request.ts";

const TERMS = {
  name: "lab",
  systems: ["debian-12", "debian-13"],
  scenarios: [{ name: "good-upgrade", title: "" }, { name: "power-cuts", title: "" }],
  defaultSystems: ["debian-12", "debian-13"],
} as const;

Deno.test("parseDeviceArgs() takes scenarios, systems, cuts and a seed, and has defaults for all of them", () => {
  const all = parseDeviceArgs([], TERMS);
  assert(typeof all !== "string");
  assertEquals([all.systems, all.scenarios, all.cuts], [
    ["debian-12", "debian-13"],
    ["good-upgrade", "power-cuts"],
    100,
  ]);
  assert(Number.isInteger(all.seed));
  const some = parseDeviceArgs(["--system", "debian-13", "--cuts", "7", "--seed", "42", "power-cuts"], TERMS);
  assert(typeof some !== "string");
  assertEquals([some.systems, some.cuts, some.seed, some.scenarios], [["debian-13"], 7, 42, ["power-cuts"]]);
});

Deno.test("parseDeviceArgs() explains invalid arguments", () => {
  const problem = (...args: string[]) => parseDeviceArgs(args, TERMS);
  assertEquals(problem("nothing"), 'unknown scenario "nothing"; ./dev lab --list names them');
  assertEquals(problem("--system", "x"), 'unknown system "x"; there are: debian-12, debian-13');
  assertEquals(problem("--rounds", "9"), '--rounds: "9" is not an integer from 10 to 10000');
  assertEquals(problem("--cuts", "0"), '--cuts: "0" is not an integer from 1 to 100000');
  assertEquals(problem("--cuts", "ten"), '--cuts: "ten" is not an integer from 1 to 100000');
  assertEquals(problem("--cuts", "100001"), '--cuts: "100001" is not an integer from 1 to 100000');
  assertEquals(problem("--seed", "4294967296"), '--seed: "4294967296" is not an integer from 0 to 4294967295');
  const last = problem("--seed", "4294967295", "--cuts", "100000");
  assert(typeof last !== "string");
  assertEquals([last.seed, last.cuts], [4_294_967_295, 100_000]);
  assert(typeof problem("--odd") === "string");
});

Deno.test("parseDeviceArgs() refuses a scenario that none of the chosen systems runs", () => {
  const terms = { ...TERMS, scenarios: [{ name: "new-only", title: "", systems: ["debian-13"] }] } as const;
  assertEquals(
    parseDeviceArgs(["--system", "debian-12", "new-only"], terms),
    'scenario "new-only" needs --system debian-13',
  );
  for (const args of [["new-only"], ["--system", "debian-12"]]) {
    assert(typeof parseDeviceArgs(args, terms) !== "string");
  }
});
