/**
 * The manual explains every reason that a program writes, and no other.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { DEPLOYMENT_REASONS } from "../../contracts/deployments/fleet_deployment.ts";
import { DEFER_REASONS } from "../../contracts/devices/device_blockers.ts";
import { READINESS_STEPS } from "../../contracts/devices/readiness.ts";
import { JOIN_REFUSALS } from "../../contracts/membership/joining.ts";
import { UPGRADE_REASONS } from "../../contracts/releases/upgrade_reasons.ts";
import { HOLD_REASONS } from "../../contracts/rollouts/rollout_record.ts";
import { LEFT_OUT_REASONS, TASK_RUN_REASONS } from "../../contracts/tasks/task_run.ts";
import { SKIP_REASONS } from "../../contracts/tasks/task_schedule.ts";
import { UPDATER_FAILURES } from "../../contracts/updater/ledger.ts";
import { SYSTEM_UPGRADE_REASONS } from "../../contracts/updater/system_upgrade.ts";
import { PROBLEM_RECORDS } from "../../fleet/devices/advice/problems.ts";
import { DESIRED_REASONS } from "../../fleet/releases/attempt.ts";
import { CONDITION_REASONS } from "../../fleet/resources/conditions.ts";
import { KEY_REFUSAL_REASONS, REFUSAL_REASONS } from "../../operator/callout/verify_token.ts";
import { TRIAL_FAILURES } from "../../updater/system_upgrade/trial_result.ts";

const DOCS = new URL("../../docs/", import.meta.url);
const REASONS_PAGE = "troubleshooting/reasons.md";

/** The cells of each row of the first table below a heading. */
function rowsOf(path: string, heading: string): string[][] {
  const [, section] = Deno.readTextFileSync(new URL(path, DOCS)).split(`# ${heading}\n`);
  assert(section !== undefined, `${path} has no heading "${heading}"`);
  const table = /(?:^\|.*\n)+/m.exec(section)?.[0] ?? "";
  return table.trim().split("\n").slice(2).map((row) => row.split("|").slice(1).map((cell) => cell.trim()));
}

function namesIn(cell = ""): string[] {
  return [...cell.matchAll(/`([A-Z][A-Za-z]*)`/g)].flatMap(([, name]) => name ?? []);
}

function namesInColumn(rows: string[][], column: number): string[] {
  return rows.flatMap((cells) => namesIn(cells[column])).sort();
}

const REASONS_BY_HEADING: Readonly<Record<string, readonly string[]>> = {
  "Holds": HOLD_REASONS,
  "Deployments": DEPLOYMENT_REASONS,
  "Agent upgrades": UPGRADE_REASONS,
  "Deferred upgrades": DEFER_REASONS,
  "Tasks": [...TASK_RUN_REASONS, "WaitingForUpdaters"],
  "Devices that a task leaves out": LEFT_OUT_REASONS,
  "Skipped ticks": SKIP_REASONS,
  "System upgrades and reboots": [...SYSTEM_UPGRADE_REASONS, "BootedSince"],
  "Join tokens and device keys": [...new Set([...JOIN_REFUSALS, ...KEY_REFUSAL_REASONS])],
  "Tokens from an issuer": REFUSAL_REASONS,
};

for (const [heading, reasons] of Object.entries(REASONS_BY_HEADING)) {
  Deno.test(`the table of reasons under "${heading}" has each reason once`, () => {
    assertEquals(namesInColumn(rowsOf(REASONS_PAGE, heading), 0), reasons.toSorted());
  });
}

Deno.test("each failure of a system upgrade is documented with the class that the updater gives it", () => {
  const rows = rowsOf(REASONS_PAGE, "System upgrades and reboots");
  for (const [reason, failureClass] of Object.entries({ ...UPDATER_FAILURES, ...TRIAL_FAILURES })) {
    const row = rows.find(([reasons]) => namesIn(reasons).includes(reason));
    assertEquals(row?.[1], failureClass, reason);
  }
});

Deno.test("the advice codes explain every reason of a device's release, and a held deployment", () => {
  const rows = rowsOf("troubleshooting/devices.md", "Advice codes");
  assertEquals(namesInColumn(rows, 0), [...DESIRED_REASONS, "DeploymentHeld"].sort());
});

Deno.test("the manual explains the advice code of each device problem, and pairs it with the right finding", () => {
  const page = Deno.readTextFileSync(new URL("troubleshooting/devices.md", DOCS));
  const rows = rowsOf("troubleshooting/status.md", "Problems of devices");
  for (const [code, { adviceCode }] of Object.entries(PROBLEM_RECORDS)) {
    assert(namesIn(page).includes(adviceCode) || page.includes(`### ${adviceCode}\n`), adviceCode);
    const [findings, advice] = rows.find(([findings]) => namesIn(findings).includes(code)) ?? [];
    // The problems that can be urgent, or that also concern a release, have sections of their own.
    if (findings !== undefined) assertEquals(namesIn(advice)[0] ?? code, adviceCode);
  }
});

Deno.test("the reference of resources lists every condition with its reasons", () => {
  const rows = rowsOf("reference/resources.md", "Conditions");
  assertEquals(namesInColumn(rows, 0), Object.keys(CONDITION_REASONS).sort());
  // The table also mentions statuses, and refers to the reasons of a run instead of repeating them.
  const listed = namesInColumn(rows, 2).filter((name) => !["True", "False", "Unknown"].includes(name));
  assertEquals([...listed, ...TASK_RUN_REASONS].sort(), Object.values(CONDITION_REASONS).flat().sort());
});

Deno.test("the agent's reference explains every step at which a starting agent can wait, in order", () => {
  const documented = rowsOf("reference/agent.md", "Startup").flatMap(([steps = ""]) => steps.match(/[a-z-]+/g) ?? []);
  // The agent reads its configuration before it takes the lock, and `ready` is the end of the steps.
  const later = READINESS_STEPS.filter((step) => step !== "config" && step !== "ready");
  assertEquals(documented, ["config", ...later]);
});
