/**
 * Every reason that a program writes is explained in `docs/reference/wire/`, and no other.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { DEPLOYMENT_REASONS } from "../../contracts/deployments/fleet_deployment.ts";
import { UPDATER_FAILURES } from "../../contracts/updater/ledger.ts";
import { SYSTEM_UPGRADE_REASONS } from "../../contracts/updater/system_upgrade.ts";
import { TASK_RUN_REASONS } from "../../contracts/tasks/task_run.ts";
import { UPGRADE_REASONS } from "../../contracts/releases/upgrade_reasons.ts";
import { DESIRED_REASONS } from "../../fleet/releases/attempt.ts";
import { CONDITION_REASONS } from "../../fleet/resources/conditions.ts";
import { readWirePages } from "./wire_pages.ts";

const ROOT = new URL("../../", import.meta.url);
const page = await readWirePages() + await Deno.readTextFile(new URL("docs/troubleshooting/devices.md", ROOT));

/** Reasons in the first column, or another one, of the table behind a marker. */
function documented(marker: string, column = 1): string[] {
  const start = page.indexOf(`<!-- table: ${marker} -->`);
  assert(start >= 0, marker);
  const table = page.slice(start).split("\n\n")[0] ?? "";
  return table.split("\n").slice(3).flatMap((row) => {
    const cell = row.split("|")[column] ?? "";
    return [...cell.matchAll(/`([A-Z][A-Za-z]*)`/g)].flatMap(([, name]) => name ?? []);
  });
}

function all(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].flatMap(([, found]) => found ?? []);
}

Deno.test("docs/reference/wire/ explains every reason of a status", () => {
  assertEquals(documented("reasons").sort(), UPGRADE_REASONS.toSorted());
});

Deno.test("docs/reference/wire/ explains every reason of a deployment", () => {
  assertEquals(documented("deployment reasons"), [...DEPLOYMENT_REASONS]);
});

Deno.test("the advice codes explain every reason of a device's release, and a held deployment", () => {
  assertEquals(documented("desired reasons").sort(), [...DESIRED_REASONS, "DeploymentHeld"].sort());
});

Deno.test("docs/reference/wire/ lists every condition with its reasons", () => {
  assertEquals(documented("conditions"), Object.keys(CONDITION_REASONS));
  // The table also mentions statuses, and refers to the reasons of a run instead of repeating them.
  const listed = documented("conditions", 3).filter((name) => !["True", "False", "Unknown"].includes(name));
  assertEquals([...listed, ...TASK_RUN_REASONS].sort(), Object.values(CONDITION_REASONS).flat().sort());
});

Deno.test("docs/reference/wire/ explains every reason of a system upgrade, each with its class", () => {
  assertEquals(documented("system reasons"), [...SYSTEM_UPGRADE_REASONS]);
  const start = page.indexOf("<!-- table: system reasons -->");
  const rows = (page.slice(start).split("\n\n")[0] ?? "").split("\n").slice(3);
  const classes = new Map(
    rows.flatMap((row) => {
      const [, reasons = "", failureClass = ""] = row.split("|");
      return all(reasons, /`(\w+)`/g).map((reason) => [reason, failureClass.trim()]);
    }),
  );
  for (const [reason, failureClass] of Object.entries(UPDATER_FAILURES)) {
    assertEquals([reason, classes.get(reason)], [reason, failureClass]);
  }
});

Deno.test("the guide to system upgrades says what to do about every reason of a run and of a system upgrade", async () => {
  const guide = await Deno.readTextFile(new URL("docs/guides/system-upgrades.md", ROOT));
  const [onRuns = "", onUpgrades = ""] = guide.split("## Failed system upgrades\n");
  const named = (text: string) => new Set(all(text, /`([A-Z][A-Za-z]+)`/g));
  const runs = named(onRuns);
  const well = new Set(["CanariesReleased", "AllReleased", "AllSucceeded"]);
  for (const reason of well) assert(page.includes(`\`${reason}\``), reason);
  assertEquals(TASK_RUN_REASONS.filter((reason) => !well.has(reason) && !runs.has(reason)), []);
  const upgrades = named(onUpgrades);
  // What went well, and what a person has asked for.
  const asked = new Set(["Upgraded", "Rebooted", "NothingToDo", "Withdrawn"]);
  assertEquals(SYSTEM_UPGRADE_REASONS.filter((reason) => !asked.has(reason) && !upgrades.has(reason)), []);
});
