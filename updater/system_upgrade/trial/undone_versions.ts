/**
 * The rules for the package versions that a device has undone: which it suspects, rejects, holds back and forgets. Pure.
 *
 * An outage that ends during a rollback looks just like a bad package, so it takes two such tasks to reject a version.
 * Nobody knows which of their packages is at fault, so a change in apt's choice for any of them frees all.
 *
 * @module
 */
import { compareDebianVersions } from "../../../lib/debian_version.ts";
import type { AptChoice } from "../trial_port.ts";
import { isAmong, isOwn, type PackageVersion, versionText } from "../upgrade_plan.ts";

/** Maximum number of remembered versions. A full desktop has half as many packages. The oldest are forgotten first. */
export const UNDONE_VERSIONS_MAX = 4_096;

/**
 * How much speaks against a version.
 *
 * - `undone`: It was undone, but an outage or a power cut may be to blame.
 * - `suspect`: It was part of an upgrade that failed a check, which the old system then passed.
 * - `rejected`: That has happened twice.
 */
export const STANDINGS = ["undone", "suspect", "rejected"] as const;
type Standing = (typeof STANDINGS)[number];

export interface UndoneVersion extends PackageVersion {
  readonly standing: Standing;
  /** Whether this version was apt's own choice when a task last asked. */
  readonly isWanted: boolean;
  /** Whether a later task has installed it again. The guard may still undo that task. */
  readonly isInstalled: boolean;
}

type Versions = readonly UndoneVersion[];

export interface Rollback {
  readonly brought: readonly PackageVersion[];
  /** See `PlanDifference`. */
  readonly substitutes: readonly PackageVersion[];
  /** Whether a check failed, and the old system then passed. */
  readonly isSuspect: boolean;
}

export function isRejected({ standing }: UndoneVersion): boolean {
  return standing === "rejected";
}

/**
 * Adds the versions of an upgrade that the guard has undone. That includes the fleet's own packages, because the fix for
 * a bad updater must free the patches that were rejected beside it.
 */
export function afterRollback(versions: Versions, { brought, substitutes, isSuspect }: Rollback): Versions {
  const standings = new Map(versions.map((one) => [versionText(one), one.standing]));
  const standingOf = (one: PackageVersion): Standing => {
    const earlier = standings.get(versionText(one)) ?? "undone";
    if (!isSuspect) return earlier;
    return earlier === "undone" || isOwn(one) ? "suspect" : "rejected";
  };
  const wasBrought = isAmong(brought);
  // apt never chooses a substitute by itself. If it counted as wanted, every task would see a change of apt's choice.
  const isSubstitute = isAmong(substitutes);
  const others = versions.filter((one) => !wasBrought(one));
  const latest = brought.map((one) => ({ ...one, standing: standingOf(one), isWanted: !isSubstitute(one) }));
  return [...others, ...latest].slice(-UNDONE_VERSIONS_MAX).map((one) => ({ ...one, isInstalled: false }));
}

/**
 * Notes apt's choice, and lifts all rejections if apt has stopped wanting any undone version.
 *
 * That version need not be a rejected one. If a good package fails first beside version 1 of a bad one and then beside
 * version 2, only the good package is rejected, and version 3 must free it.
 */
export function afterChoice(versions: Versions, { planned, installed }: Omit<AptChoice, "isPartial">): Versions {
  const isChosen = isAmong([...planned, ...installed]);
  const hasChanged = versions.some((one) => one.isWanted && !isChosen(one));
  const noted = versions.map((one) => ({ ...one, isWanted: isChosen(one) }));
  return hasChanged ? withoutRejections(noted) : noted;
}

/** Notes which versions a task has installed again. */
export function afterInstall(versions: Versions, installed: readonly PackageVersion[]): Versions {
  const isInstalled = isAmong(installed);
  return versions.map((one) => ({ ...one, isInstalled: isInstalled(one) }));
}

/**
 * Forgets the versions that an accepted system has reached or passed. If root has installed a rejected version or a fix
 * by hand, this also lifts the rejections, because no task would see that change in apt's choice.
 */
export function afterAcceptance(versions: Versions, installed: readonly PackageVersion[]): Versions {
  const present = new Map(installed.map(({ name, version }) => [name, version]));
  const isReached = ({ name, version }: PackageVersion) => {
    const current = present.get(name);
    return current !== undefined && compareDebianVersions(current, version) >= 0;
  };
  const wanted = versions.filter((one) => one.isWanted && isReached(one));
  const hasChanged = wanted.some((one) => isRejected(one) || present.get(one.name) !== one.version);
  const remaining = versions.filter((one) => !isReached(one));
  return hasChanged ? withoutRejections(remaining) : remaining;
}

/** The versions stay suspects, so that one more failed trial rejects them again. */
function withoutRejections(versions: Versions): Versions {
  return versions.map((one) => isRejected(one) ? { ...one, standing: "suspect" } : one);
}

/**
 * The versions that a task must not install. Without a trial, nothing could undo a suspect a second time. Nothing speaks
 * against a version that was merely undone.
 */
export function versionsToHold(versions: Versions, { hasTrial }: { readonly hasTrial: boolean }): Versions {
  return versions.filter((one) => hasTrial ? isRejected(one) : one.standing !== "undone" && !isOwn(one));
}

/** The undone versions that apt wants, and the device still lacks. */
export function lackingVersions(versions: Versions): Versions {
  return versions.filter(({ isWanted, isInstalled }) => isWanted && !isInstalled);
}
