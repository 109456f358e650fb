/**
 * Parsers for the output of apt and dpkg. Both run in the C locale, so their wording is fixed.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import type { UnitCommandRun } from "../ports.ts";
import { packageName, type PlannedPackage, type UpgradePlan } from "../upgrade_plan.ts";

/** Joins a command's stdout and stderr. Unlike in `UnitCommandRun.lines`, long lines are not truncated. */
export function wholeOutput({ stdout, stderr = "" }: UnitCommandRun): string {
  return `${stdout}\n${stderr}`;
}

const INSTALL = /^Inst (\S+)(?: \[([^\]]*)\])? \((\S+)/;
const REMOVE = /^(?:Remv|Purg) (\S+)(?: \[([^\]]*)\])?/;
const SUMMARY =
  /^\d+ upgraded, \d+ newly installed, (?:\d+ reinstalled, )?(?:\d+ downgraded, )?\d+ to remove and (\d+) not upgraded\.$/;
/** Headings of the kept-back lists. The names follow on indented lines. */
const KEPT =
  /^(?:The following packages have been kept back|The following upgrades have been deferred due to phasing):$/;

/** Parses `apt-get --simulate`. Returns null without the summary line, which means the output is incomplete. */
export function parseSimulation(output: string): UpgradePlan | null {
  const upgraded: PlannedPackage[] = [];
  const installed: PlannedPackage[] = [];
  const removed: PlannedPackage[] = [];
  const kept: string[] = [];
  let keptCount: number | undefined;
  let listsKept = false;
  for (const line of output.split("\n")) {
    listsKept = KEPT.test(line) || listsKept && line.startsWith("  ");
    if (listsKept && line.startsWith("  ")) kept.push(...line.trim().split(/\s+/).map(packageName));
    const [, incoming, from, to] = INSTALL.exec(line) ?? [];
    if (incoming !== undefined) {
      const one = defined({ name: packageName(incoming), from: from || undefined, to });
      (from === undefined ? installed : upgraded).push(one);
      continue;
    }
    const [, outgoing, gone] = REMOVE.exec(line) ?? [];
    if (outgoing !== undefined) removed.push(defined({ name: packageName(outgoing), from: gone || undefined }));
    const count = SUMMARY.exec(line)?.[1];
    if (count !== undefined) keptCount = Number(count);
  }
  return keptCount === undefined ? null : { upgraded, installed, removed, kept, keptCount };
}

/** Packages with unmet dependencies, from the ` NAME : Depends: …` lines of `apt-get check`. */
export function parseUnmet(output: string): string[] {
  const names = output.split("\n").map((line) => /^ (\S+) : /.exec(line)?.[1]).filter((name) => name !== undefined);
  return [...new Set(names.map(packageName))];
}

/**
 * Says in one line why apt has refused a request: its unmet dependencies, or else its first error. Empty if the output
 * has neither.
 */
export function parseRefusal(output: string): string {
  const unmet = /^The following packages have unmet dependencies:\n((?: .*\n?)+)/m.exec(output)?.[1];
  // The team has written `Depends`, which the build of the settings turns into `Pre-Depends`.
  const asWritten = unmet?.replaceAll("PreDepends:", "Depends:");
  return (asWritten ?? /^E: (.*)/m.exec(output)?.[1] ?? "").replaceAll(/\s+/g, " ").trim();
}

/**
 * Says in one line why dpkg has refused to install the settings. dpkg prints the reason below its first error. If that
 * reason is only that the package's script failed, the script's own last line says more.
 */
export function parseDpkgRefusal(lines: readonly string[]): string | undefined {
  const index = lines.findIndex((line) => line.startsWith("dpkg: error processing "));
  if (index < 0) return undefined;
  const reason = lines[index + 1]?.trim();
  const prefix = `${SETTINGS_PACKAGE}: `;
  const ownLine = lines.slice(0, index).findLast((line) => line.startsWith(prefix));
  const hasScriptFailed = reason?.includes(SETTINGS_PACKAGE) && reason.includes("script subprocess");
  return hasScriptFailed && ownLine !== undefined ? ownLine.slice(prefix.length) : reason;
}

export interface PlannedArchive {
  /** The archive's file name in apt's cache. */
  readonly fileName: string;
  readonly sizeBytes: number;
}

/** Parses the `'URI' NAME SIZE HASH` lines of `apt-get --print-uris`. */
export function parseArchives(output: string): PlannedArchive[] {
  return output.split("\n").flatMap((line) => {
    const [, fileName, size] = /^'[^']+' (\S+) ([0-9]{1,15})(?: |$)/.exec(line) ?? [];
    return fileName === undefined ? [] : [{ fileName, sizeBytes: Number(size) }];
  });
}

/** Matches a package's line in the audit output: dpkg's desired action, status and reinstall flag, then the name. */
const PACKAGE = /^[a-z][A-Za-z][ R](\S+)$/;

/** Unfinished packages, from the output of `auditCommand`. Any other line is attributed to `dpkg` itself. */
export function parseAudit(output: string): string[] {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  return [...new Set(lines.map((line) => packageName(PACKAGE.exec(line)?.[1] ?? "dpkg")))];
}

/** A package that is installed, or that apt could install. */
export interface PackagePolicy {
  /** The installed version, if there is one. */
  readonly installed: string | undefined;
  /** The version that apt prefers, which may be the installed one. */
  readonly candidate: string;
}

/** Parses `apt-cache policy`, by package name. Leaves out the packages that have no candidate. */
export function parsePolicies(stdout: string): Map<string, PackagePolicy> {
  const entries = stdout.matchAll(/^(\S+):\n +Installed: (\S+)\n +Candidate: (\d\S*)/gm);
  return new Map(
    entries.map((
      [, name = "", installed, candidate = ""],
    ) => [name, { installed: installed === "(none)" ? undefined : installed, candidate }]),
  );
}
