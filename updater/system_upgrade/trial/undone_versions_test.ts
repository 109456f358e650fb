import { assertEquals } from "@std/assert";
import { type PackageVersion, versionText } from "../upgrade_plan.ts";
import {
  afterAcceptance,
  afterChoice,
  afterRollback,
  UNDONE_VERSIONS_MAX,
  type UndoneVersion,
  versionsToHold,
} from "./undone_versions.ts";

type Versions = readonly UndoneVersion[];

function parse(list: string): PackageVersion[] {
  return Array.from(list.matchAll(/(\S+)=(\S+)/g), ([, name = "", version = ""]) => ({ name, version }));
}

function choose(versions: Versions, planned: string, installed = ""): Versions {
  return afterChoice(versions, { planned: parse(planned), installed: parse(installed) });
}

/** Plays tasks that each bring apt's whole choice, and fail a check that the old system passes. */
function failures(...tasks: string[]): Versions {
  let versions: Versions = [];
  for (const task of tasks) {
    versions = afterRollback(choose(versions, task), { brought: parse(task), substitutes: [], isSuspect: true });
  }
  return versions;
}

function held(versions: Versions, hasTrial = true): string {
  return versionsToHold(versions, { hasTrial }).map(versionText).sort().join(" ");
}

Deno.test("only versions that two failed tasks have brought are rejected, and never the fleet's own", () => {
  const versions = failures("a=1 b=1 harmony-fleet-updater=1", "a=1 c=1 harmony-fleet-updater=1");
  assertEquals([held(versions), held(versions, false)], ["a=1", "a=1 b=1 c=1"]);
});

Deno.test("a newer version or a withdrawal lifts the rejections, and an unrelated patch does not", () => {
  const versions = failures("a=1 bad=1", "a=1 bad=1");
  assertEquals(held(choose(versions, "a=1 bad=2")), "");
  assertEquals(held(choose(versions, "a=1")), "");
  assertEquals(held(choose(versions, "a=1 bad=1 c=1")), "a=1 bad=1");
  assertEquals(held(choose(versions, "bad=1", "a=1")), "a=1 bad=1");
  assertEquals(held(choose(versions, "a=1"), false), "a=1 bad=1");
});

Deno.test("the third version of a bad package frees a good one, even after an outage in between", () => {
  const versions = failures("a=1 bad=1", "a=1 bad=2");
  const later = afterRollback(versions, { brought: parse("c=1"), substitutes: [], isSuspect: false });
  assertEquals(held(choose(later, "a=1 bad=2 c=1")), "a=1");
  assertEquals(held(choose(later, "a=1 bad=3 c=1")), "");
});

Deno.test("a lifted version is rejected again by one more failure, and the same change does not lift it twice", () => {
  const versions = failures("a=1 bad=1", "a=1 bad=1", "a=2 bad=1");
  assertEquals(held(choose(versions, "a=2 bad=1")), "bad=1");
});

Deno.test("installed versions are forgotten, and root's own fix lifts the rejections", () => {
  const versions = failures("a=1 bad=1", "a=1 bad=1 c=1");
  const outcome = (installed: string) =>
    [true, false].map((on) => held(afterAcceptance(versions, parse(installed)), on));
  assertEquals(outcome("bad=1~rc1 c=1"), ["a=1 bad=1", "a=1 bad=1"]);
  assertEquals(outcome("bad=1"), ["", "a=1 c=1"]);
  assertEquals(outcome("c=1+fix"), ["", "a=1 bad=1"]);
});

Deno.test("the oldest version is forgotten once the list is full", () => {
  const oldestAfter = (count: number) => {
    const later = Array.from({ length: count - 1 }, (_, index) => `p${index}=1`);
    return failures("old=1", later.join(" "))[0]?.name;
  };
  assertEquals([-1, 0, 1].map((extra) => oldestAfter(UNDONE_VERSIONS_MAX + extra)), ["old", "old", "p0"]);
});
