import { assert, assertEquals } from "@std/assert";
import {
  COMMAND_REPORT_MAX_BYTES,
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
} from "../../../contracts/core/limits.ts";
import { commandReport } from "../../../contracts/updater/system_upgrade.ts";
import {
  type AptStep,
  type CommandFailure,
  commandReportOf,
  failureOf,
  judgeFailure,
  onlyHooksFailed,
} from "./judge_failure.ts";

/** What apt 2.6 and 3.0 and dpkg say, and what it means. */
const SAID: readonly (readonly [step: AptStep, line: string, reason: string])[] = [
  ["refresh", "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 12 (perl)", "LockTimeout"],
  [
    "upgrade",
    "E: Unable to acquire the dpkg frontend lock (/var/lib/dpkg/lock-frontend), is another process using it?",
    "LockTimeout",
  ],
  ["configure", "dpkg: error: dpkg frontend lock was locked by another process with pid 12", "LockTimeout"],
  ["configure", "dpkg: error: dpkg database lock was locked by another process with pid 12", "LockTimeout"],
  ["download", "E: Could not get lock /var/cache/apt/archives/lock. It is held by process 12 (apt-get)", "LockTimeout"],
  [
    "upgrade",
    "E: dpkg was interrupted, you must manually run 'dpkg --configure -a' to correct the problem.",
    "DpkgBroken",
  ],
  [
    "refresh",
    "E: Failed to fetch http://127.0.0.1/dists/stable/InRelease  503  Service Unavailable",
    "IndexRefreshFailed",
  ],
  ["refresh", "E: The repository 'http://127.0.0.1 stable InRelease' is not signed.", "SignatureInvalid"],
  ["upgrade", "refused: the upgrade would remove network-manager", "ProtectedRemoval"],
  ["refresh", "W: GPG error: http://127.0.0.1 stable InRelease: ... NO_PUBKEY 0123456789ABCDEF", "SignatureInvalid"],
  [
    "refresh",
    "E: Release file for http://127.0.0.1/dists/stable/InRelease is not valid yet (invalid for another 2d)",
    "ReleaseNotYetValid",
  ],
  [
    "refresh",
    "E: Release file for http://127.0.0.1/dists/stable/InRelease is expired (invalid since 3d)",
    "ReleaseExpired",
  ],
  [
    "refresh",
    "E: Repository 'http://127.0.0.1 stable InRelease' changed its 'Origin' value from 'A' to 'B'",
    "ReleaseInfoChanged",
  ],
  ["download", "E: Failed to fetch http://127.0.0.1/pool/lab-app_2.0_all.deb  Hash Sum mismatch", "HashMismatch"],
  ["download", "E: Failed to fetch http://127.0.0.1/pool/lab-app_2.0_all.deb  404  Not Found", "DownloadFailed"],
  ["download", "E: You don't have enough free space in /var/cache/apt/archives/.", "DiskFull"],
  ["upgrade", "dpkg: error processing archive x.deb (--unpack): cannot copy: No space left on device", "DiskFull"],
  ["upgrade", "E: Sub-process /usr/bin/dpkg returned an error code (1)", "UpgradeFailed"],
  [
    "simulate",
    "E: dpkg was interrupted, you must manually run 'dpkg --configure -a' to correct the problem.",
    "DpkgBroken",
  ],
  ["simulate", "E: Error, pkgProblemResolver::Resolve generated breaks", "SimulationFailed"],
  ["inspect", "dpkg: error: parsing file '/var/lib/dpkg/status' near line 1:", "DpkgBroken"],
  ["upgrade", "E: Write error - write (30: Read-only file system)", "ReadOnlyFileSystem"],
];

Deno.test("judgeFailure() recognizes the errors of apt and dpkg", () => {
  for (const [step, line, reason] of SAID) {
    const judged = judgeFailure(step, ["Reading package lists...", line, "some more words"]);
    assertEquals([judged.reason, judged.error], [reason, line]);
  }
});

Deno.test("judgeFailure() does not mistake a lock that cannot be created for a held one", () => {
  const said = (why: string) => [
    `E: Could not open lock file /var/cache/apt/archives/lock - open (${why})`,
    "E: Unable to lock directory /var/cache/apt/archives/",
  ];
  assertEquals(judgeFailure("download", said("28: No space left on device")).reason, "DiskFull");
  assertEquals(judgeFailure("download", said("30: Read-only file system")).reason, "ReadOnlyFileSystem");
});

Deno.test("judgeFailure() falls back to the last error, or says that there was no output", () => {
  const lines = ["W: a warning", "E: the cause", "W: an echo", "words"];
  assertEquals(judgeFailure("upgrade", lines), {
    reason: "UpgradeFailed",
    error: "E: the cause",
  });
  assertEquals(judgeFailure("refresh", []).error, "no output");
  // What was not even started says nothing about packages.
  assertEquals(judgeFailure("begin", ["Failed to start transient service unit"]).reason, "Internal");
});

Deno.test("onlyHooksFailed() tells a failure of apt from a failure of a site's hooks", () => {
  const hook = (
    kind: string,
  ) => [`E: Problem executing scripts ${kind} 'exit 3'`, "E: Sub-process returned an error code"];
  for (const kind of ["APT::Update::Post-Invoke-Success", "APT::Update::Post-Invoke", "DPkg::Post-Invoke"]) {
    assertEquals(onlyHooksFailed(["Setting up lab-app (2.0) ...", ...hook(kind)]), true, kind);
  }
  const failed = "E: Sub-process /usr/bin/dpkg returned an error code (1)";
  assertEquals(onlyHooksFailed([failed, ...hook("DPkg::Post-Invoke")]), false);
  // What comes first may be there to keep apt from it.
  assertEquals(onlyHooksFailed(hook("DPkg::Pre-Invoke")), false);
  assertEquals([onlyHooksFailed([]), onlyHooksFailed(["E: Sub-process returned an error code"])], [false, false]);
});

Deno.test("commandReportOf() stays within its bound, and keeps the last lines", () => {
  const lines = Array.from(
    { length: 40 },
    (_, index) => `${index} `.padEnd(POST_MORTEM_LINE_MAX_CHARS, "\u00e4\u20ac"),
  );
  const report = commandReportOf({ command: "x".repeat(1_000), exitCode: 100, lines }, POST_MORTEM_LINES_MAX);
  const sizeBytes = new TextEncoder().encode(JSON.stringify(report)).byteLength;
  assert(sizeBytes <= COMMAND_REPORT_MAX_BYTES, `${sizeBytes}`);
  assertEquals(report.lastLines?.at(-1), lines.at(-1));
  assertEquals(commandReport(report, ""), report);
  const ascii = commandReportOf({ command: "apt-get update", lines: lines.map(() => "a") }, POST_MORTEM_LINES_MAX);
  assertEquals(ascii.lastLines?.length, POST_MORTEM_LINES_MAX);
  assertEquals(commandReportOf({ command: "apt-get update", lines: [] }, POST_MORTEM_LINES_MAX), {
    command: "apt-get update",
  });
});

Deno.test("failureOf() tells an interrupted package change from an interrupted download", () => {
  const end = { command: "apt-get full-upgrade", timedOut: true, lines: ["Setting up lab-app"] };
  assertEquals(failureOf("upgrade", end, 20).reason, "UpgradeTimedOut");
  assertEquals(failureOf("configure", end, 20).reason, "UpgradeTimedOut");
  assertEquals(failureOf("download", end, 20).reason, "DownloadFailed");
});

Deno.test("failureOf() distinguishes what ended a command: its time limit, the OOM killer, a shutdown, a signal", () => {
  const killed = { command: "apt-get full-upgrade", signal: "SIGKILL", lines: ["Setting up lab-app"] };
  const reasons = (more: Partial<CommandFailure>) =>
    (["upgrade", "configure", "download"] as const).map((step) => failureOf(step, { ...killed, ...more }, 20).reason);
  assertEquals(reasons({ timedOut: true }), ["UpgradeTimedOut", "UpgradeTimedOut", "DownloadFailed"]);
  assertEquals(reasons({ outOfMemory: true }), ["OutOfMemory", "OutOfMemory", "OutOfMemory"]);
  assertEquals(reasons({ outOfMemory: true, systemStopping: true }), ["Interrupted", "Interrupted", "Interrupted"]);
  assertEquals(reasons({}), ["Interrupted", "Interrupted", "DownloadFailed"]);
  assertEquals(reasons({ signal: "SIGSEGV" }), ["UpgradeFailed", "DpkgBroken", "DownloadFailed"]);
  const { error, failedCommand } = failureOf("download", killed, 20);
  assertEquals(error, "apt-get full-upgrade was killed by SIGKILL");
  assertEquals(failedCommand, { command: killed.command, signal: "SIGKILL", lastLines: killed.lines });
});
