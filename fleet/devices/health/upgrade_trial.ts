/**
 * Explains what a device reports about the trial of its system upgrades: packages that it has undone, and obstacles
 * that prevent a trial.
 *
 * @module
 */
import type { TrialObstacle, UndonePackages } from "../../../contracts/devices/upgrade_trial.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { type Field, toned } from "../../display/blocks.ts";
import { partialList, withDetail } from "../../display/format.ts";
import { isCanary } from "../../rollout/target.ts";

/** How many undone packages `fleetctl status` names for one device. `fleetctl describe` names all that are reported. */
const PACKAGES_IN_STATUS_MAX = 5;

interface TrialProblem {
  readonly code: "CanaryPackagesUndone" | "PackagesUndone" | "UpgradeTrialUnavailable";
  readonly detail: string;
}

/** Lists the problems of the trial. A canary has its own code, because it keeps patches from other devices. */
export function upgradeTrialProblems({ metadata, status }: Device): TrialProblem[] {
  const { obstacle, undone } = status?.upgradeTrial ?? {};
  const problems: TrialProblem[] = [];
  if (undone !== undefined) {
    const code = isCanary(metadata) ? "CanaryPackagesUndone" : "PackagesUndone";
    const packages = undone.packages.slice(0, PACKAGES_IN_STATUS_MAX);
    problems.push({ code, detail: undonePackagesText({ ...undone, packages }) });
  }
  if (obstacle !== undefined) problems.push({ code: "UpgradeTrialUnavailable", detail: obstacleText(obstacle) });
  return problems;
}

/** The line of `fleetctl describe device` that shows whether the trial is on. It is left out if the trial is off. */
export function upgradeTrialField({ status }: Device): Field {
  const trial = status?.upgradeTrial;
  if (trial?.obstacle === undefined) return ["Upgrade trial", trial && "on"];
  return ["Upgrade trial", toned(withDetail("on, but unavailable", trial.obstacle.reason), "busy")];
}

export function undonePackagesText({ cause, count, packages, verdict }: UndonePackages): string {
  return `has undone ${partialList(packages, count)} (${verdict}), because ${cause}`;
}

function obstacleText({ detail, reason }: TrialObstacle): string {
  return withDetail(detail, reason);
}
