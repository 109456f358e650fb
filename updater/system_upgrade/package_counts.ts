/**
 * Counts and names packages for the summary of a system upgrade. Pure.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { PACKAGES_NAMED_MAX } from "../../contracts/core/limits.ts";
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import { type PackageGroup, packageName } from "../../contracts/updater/system_upgrade.ts";
import type { PackageCounts } from "./events.ts";
import type { ChangedPackages } from "./ports.ts";
import type { UpgradePlan } from "./upgrade_plan.ts";

export function namesIn({ upgraded, installed, removed }: UpgradePlan): ChangedPackages {
  const names = (packages: UpgradePlan["upgraded"]) => packages.map(({ name }) => name);
  return { upgraded: names(upgraded), installed: names(installed), removed: names(removed) };
}

/** The settings do not count as a kept patch. Either root holds them, or the task reports them as not installed. */
export function keptPatches({ kept, keptCount }: UpgradePlan): PackageGroup {
  const patches = kept.filter((name) => name !== SETTINGS_PACKAGE);
  const unnamed = Math.max(0, keptCount - kept.length);
  return group(patches, patches.length + unnamed);
}

export function countsOf({ upgraded, installed, removed }: ChangedPackages): PackageCounts {
  return { upgraded: group(upgraded), installed: group(installed), removed: group(removed) };
}

/**
 * Summarizes a list of packages as a count and the first few names. It drops any name from apt that the ledger's
 * decoder would reject.
 */
function group(names: readonly string[], count = names.length): PackageGroup {
  return { count, names: names.filter((name) => accepts(packageName, name)).slice(0, PACKAGES_NAMED_MAX) };
}
