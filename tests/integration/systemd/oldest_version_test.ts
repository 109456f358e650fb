import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { assembleInstaller } from "../../../build/installer.ts";
import { sourcePaths } from "../../../build/source_tree.ts";
import { UNIT_PROPERTIES } from "../../../updater/services/systemd/unit_properties.ts";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

/**
 * The version of systemd in which each thing appeared that the product uses of it, from its manual pages and its NEWS; 183
 * is for what is older than their counting.
 */
const SETTINGS: Readonly<Record<string, number>> = {
  After: 183,
  AmbientCapabilities: 229,
  CapabilityBoundingSet: 183,
  Description: 183,
  DevicePolicy: 208,
  Environment: 183,
  EnvironmentFile: 183,
  ExecStart: 183,
  Group: 183,
  KillMode: 187,
  LimitCORE: 183,
  LimitFSIZE: 183,
  LockPersonality: 235,
  NoNewPrivileges: 187,
  NotifyAccess: 183,
  OOMPolicy: 243,
  OOMScoreAdjust: 183,
  ProcSubset: 247,
  ProtectClock: 245,
  ProtectControlGroups: 232,
  ProtectHome: 214,
  ProtectHostname: 242,
  ProtectKernelLogs: 244,
  ProtectKernelModules: 232,
  ProtectKernelTunables: 232,
  ProtectProc: 247,
  // `strict`
  ProtectSystem: 232,
  ReadWritePaths: 231,
  RemoveIPC: 232,
  Restart: 183,
  RestartPreventExitStatus: 189,
  RestartSec: 183,
  RestrictAddressFamilies: 211,
  RestrictNamespaces: 233,
  RestrictRealtime: 231,
  RestrictSUIDSGID: 242,
  RuntimeDirectory: 211,
  RuntimeDirectoryMode: 234,
  RuntimeDirectoryPreserve: 235,
  RuntimeMaxSec: 229,
  StandardError: 183,
  StandardInput: 183,
  StandardOutput: 183,
  StartLimitIntervalSec: 229,
  // Two levels, as `harmony-fleet/agent`
  StateDirectory: 235,
  StateDirectoryMode: 234,
  SystemCallArchitectures: 209,
  SystemCallErrorNumber: 209,
  // `@pkey`
  SystemCallFilter: 235,
  TemporaryFileSystem: 238,
  TimeoutStartSec: 188,
  TimeoutStopSec: 188,
  // `exec`, of transient units
  Type: 240,
  UMask: 183,
  User: 183,
  WantedBy: 183,
  Wants: 183,
  WatchdogSec: 183,
};

/** What it says of a unit. */
const PROPERTIES: Readonly<Record<(typeof UNIT_PROPERTIES)[number], number>> = {
  ActiveState: 183,
  SubState: 183,
  Result: 183,
  MainPID: 183,
  ExecMainPID: 183,
  ExecMainCode: 183,
  ExecMainStatus: 183,
  StatusText: 183,
  InvocationID: 232,
  NRestarts: 235,
  ControlGroup: 183,
  ConditionResult: 183,
};

/** Options of its programs. */
const OPTIONS: Readonly<Record<string, number>> = {
  "-i": 198,
  "-p": 183,
  "--all": 183,
  // With an id and an offset
  "--boot": 206,
  "--collect": 236,
  "--description": 206,
  "--dump-configuration-items": 183,
  "--lines": 183,
  "--no-ask-password": 183,
  "--no-block": 183,
  "--no-pager": 183,
  "--now": 220,
  "--output": 183,
  "--output-fields": 236,
  "--pipe": 235,
  "--property": 211,
  "--quiet": 183,
  "--reverse": 198,
  "--setenv": 211,
  "--signal": 183,
  "--cursor": 193,
  "--since": 195,
  "--sync": 228,
  "--uid": 211,
  "--unit": 206,
  "--user": 205,
  "--value": 230,
  "--version": 183,
  "--wait": 232,
};

/** Matches a source file that runs one of systemd's tools. */
const CALLS_SYSTEMD = /\b(?:systemctl|tool)\(|"(?:systemctl|systemd-run|journalctl|busctl)"/;

async function read(path: string): Promise<string> {
  return await Deno.readTextFile(join(ROOT, path));
}

function found(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, name = ""]) => name);
}

/** Settings in the unit's files, of which systemd skips those that it does not know. */
async function settingsInFiles(): Promise<string[]> {
  const units = await Promise.all(["agent", "updater"].map((name) => read(`deploy/systemd/fleet-${name}.service`)));
  return units.flatMap((text) => found(text, /^([A-Z]\w+)=/gm));
}

/** The updater's sources, without comments. */
async function callers(): Promise<string> {
  const paths = (await sourcePaths(join(ROOT, "updater"))).map((path) => `updater/${path}`);
  const sources = await Promise.all(paths.filter((path) => !path.endsWith("_test.ts")).map(read));
  const texts = sources.filter((text) => CALLS_SYSTEMD.test(text));
  for (const option of ["--dump-configuration-items", "--no-block", "--pipe", "reboot"]) {
    assert(texts.some((text) => text.includes(`"${option}"`)), `the scan missed the file that uses ${option}`);
  }
  return texts.join("\n").replaceAll(/\/\*[^]*?\*\/|\/\/.*$/gm, "");
}

/** The calls of systemd's programs in install.sh, one a line. */
async function calls(): Promise<string> {
  const text = (await assembleInstaller()).replaceAll("\\\n", " ");
  const programs = /^(?!\s*#).*(?<!see |with: )\b((?:systemctl|systemd-run|journalctl|loginctl) [^|;&\n]*)/gm;
  const lines = found(text, programs);
  assert(lines.length > 10);
  return lines.join("\n");
}

/** Names that the oldest systemd that install.sh accepts does not know, or that have no version above. */
async function unknownTo(known: Readonly<Record<string, number>>, names: readonly string[]): Promise<string[]> {
  const [oldest = ""] = found(await assembleInstaller(), /^SYSTEMD_MIN=([0-9]+)$/gm);
  assert(Number(oldest) > 200);
  return [...new Set(names)].filter((name) => !((known[name] ?? Infinity) <= Number(oldest))).sort();
}

Deno.test("the oldest supported systemd supports everything that we use at run time", async () => {
  const [updater, installer] = [await callers(), await calls()];
  const settings = [...found(updater, /["`](?:--property=)?([A-Z]\w+)=/g), ...found(installer, /--property=(\w+)=/g)];
  assert(settings.length > 10);
  assertEquals(await unknownTo(SETTINGS, settings), []);
  const options = [...found(updater, /"(--?[a-z][a-z-]*)["=]/g), ...found(installer, / (--?[a-z][a-z-]*)/g)];
  assert(options.length > 20);
  // Those of sh, perl and id.
  assertEquals(await unknownTo(OPTIONS, options.filter((option) => !["-c", "-e", "-u"].includes(option))), []);
  assertEquals(await unknownTo(PROPERTIES, UNIT_PROPERTIES), []);
});

Deno.test("the oldest supported systemd skips two unit settings, which it would reject at run time", async () => {
  assertEquals(await unknownTo(SETTINGS, await settingsInFiles()), ["ProcSubset", "ProtectProc"]);
});
