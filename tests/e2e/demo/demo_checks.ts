/**
 * What every run of the demo must have told, and may leave behind.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { DemoProcess } from "./demo_process.ts";

const IDS = ["device-1", "device-2", "device-3", "device-4", "device-5"];
const COMPLETES = "preparing > stopping > starting > complete";
const ROLLED_BACK = "preparing > stopping > starting > rolling-back > failed";
const REFUSED = "preparing > failed";

/** What must have been checked and found in the first chapter, white space aside. */
const FIRST_ENDS = [
  "devices without a group: 5 x agent 1.0.0, NoGroups",
  ...IDS.map((id) => `${id}, 1.1.0: ${COMPLETES}; 1.1.0 is running`),
];

const LATER_ENDS = [
  `device-1, a release that starts but never reports READY: ${ROLLED_BACK} (NeverReady, version); 1.1.0 is running`,
  `device-2, a release that exits 0 before READY: ${ROLLED_BACK} (ExitedBeforeReady, version); 1.1.0 is running`,
  `device-3, a release that exits 1: ${ROLLED_BACK} (ExitedBeforeReady, version); 1.1.0 is running`,
  `device-4, a release that contains the wrong version: ${REFUSED} (VersionMismatch, version); 1.1.0 is running`,
  `device-5, a release that fails its self-test: ${REFUSED} (SelfTestFailed, version); 1.1.0 is running`,
  `device-4, a release that has the wrong SHA-256: ${REFUSED} (DigestMismatch, policy); 1.1.0 is running`,
  `device-5, a release that exceeds its size limit by one byte: ${REFUSED} (FetchTooLarge, policy); 1.1.0 is running`,
  "device-3, exit code in the post-mortem: 1",
  ...IDS.map((id) => `${id}, retries of the failed release: none`),
  "device-2, journal phase after the kill: activating",
  `device-2, recovery after the kill: ${ROLLED_BACK} (Interrupted, environment); 1.1.0 is running`,
  `device-2, 1.3.0 again: ${COMPLETES}; 1.3.0 is running`,
  "devices that were sent 1.4.0: device-1",
  ...IDS.map((id) => `${id}, 2.0.0: ${COMPLETES}; 2.0.0 is running`),
  "final state: 5 x agent 2.0.0, UpToDate, Online",
  "running containers: 5 x web.app",
  "patch-1, upgraded devices: 5",
  ...IDS.map((id) => `${id}, kernel: Upgraded from 6.1.0-1-simulated to 6.1.0-2-simulated`),
  "running containers after the reboot: 5 x web.app",
];

const FIGURES = [
  /upgrade, from attempt to complete +median [0-9.]+ s, max [0-9.]+ s \(10 upgrades\)/,
  /agent downtime, from stop to READY +median [0-9.]+ s, max [0-9.]+ s \(10 upgrades\)/,
  /rollback, until the previous agent is READY +median [0-9.]+ s, max [0-9.]+ s \(4 rollbacks\)/,
  /artifact size \(script build\) +[0-9.]+ KiB/,
  /total demo time +[0-9.]+ s/,
];

function assertEnds(output: string, ends: readonly string[]): void {
  const words = output.replaceAll(/\s+/g, " ");
  for (const end of ends) assertStringIncludes(words, `ok ${end}`);
}

export function assertFirstUpgrade(output: string): void {
  assertEnds(output, FIRST_ENDS);
}

export function assertTold(output: string): void {
  assertEnds(output, [...FIRST_ENDS, ...LATER_ENDS]);
  for (const figure of FIGURES) assertMatch(output, figure);
  assertStringIncludes(output, "Podman, apt and reboots are simulated.");
  assert(!output.includes("WRONG"), output);
  // Its device has tried two other releases since.
  assertMatch(output.match(/^ *never-ready +1\..*/gm)?.at(-1) ?? "", /rolled-back/);
  assertMatch(output, /All [0-9]+ checks passed\./);
  // Commands as a person would type them, and what they printed. A slow one shows its progress first.
  const results = output.replaceAll(/^ {2}\.\.\. waiting: .*\n/gm, "");
  for (const command of ["get devices", "apply -f agent-1-1.yaml --dry-run", "describe device device-3"]) {
    assertStringIncludes(results, `  $ fleetctl ${command}\n    `);
  }
  assertStringIncludes(output, "broken on purpose: exits with 1");
  assert(!output.includes("\u001b"), "plain lines have no controls");
}

/** The commands and the dashboard's address that `--keep` has printed show a fleet that follows this release. */
export async function assertKept(demo: DemoProcess, version: string, release: string): Promise<void> {
  const type = await demo.otherTerminal();
  const row = new RegExp(`device-5 +Online .* ${RegExp.escape(version)} +${release} +UpToDate`);
  assertMatch((await type("fleetctl get devices")).output, row);
  const [status] = /fleet-updater status --root [^ ]+/.exec(demo.output) ?? [""];
  assertStringIncludes((await type(status)).output, version);
  const address = /Watch it in a browser:\s+(\S+)/.exec(demo.output)?.[1] ?? "";
  const login = await fetch(address, { redirect: "manual" });
  await login.body?.cancel();
  const headers = { cookie: login.headers.get("set-cookie") ?? "" };
  assertStringIncludes(await (await fetch(new URL("/devices", address), { headers })).text(), "device-5");
}

export async function assertNothingLeft(demo: DemoProcess): Promise<void> {
  assertEquals([await demo.files(), await demo.processes()], [[], 0]);
}
