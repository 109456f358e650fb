/**
 * Explains what a device reports about the trial of its system upgrades: packages that it has undone, and obstacles
 * that prevent a trial.
 *
 * @module
 */
import type { LateTrial, TrialObstacle, UndonePackages } from "../../../contracts/devices/upgrade_trial.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { type Field, toned } from "../../display/blocks.ts";
import { partialList, withDetail } from "../../display/format.ts";
import { isCanary } from "../../rollout/target.ts";

/** How many undone packages `fleetctl status` names for one device. `fleetctl describe` names all that are reported. */
const PACKAGES_IN_STATUS_MAX = 5;

const LATE_TRIAL_TEXTS: Readonly<Record<LateTrial, string>> = {
  long: "the device connects late, so its next trial lasts an hour",
  skipped: "the device connects late, so its next upgrade has no trial",
};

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

/** The line of `fleetctl describe device` that shows whether the trial is on, and which applies. It is left out if the trial is off. */
export function upgradeTrialField({ status }: Device): Field {
  const trial = status?.upgradeTrial;
  if (trial === undefined) return ["Upgrade trial", undefined];
  const { nextTrial, obstacle } = trial;
  // That obstacle lasts for only one task.
  const isUnavailable = obstacle !== undefined && obstacle.reason !== "ConnectsLate";
  if (isUnavailable) return ["Upgrade trial", toned(withDetail("on, but unavailable", obstacle.reason), "busy")];
  return ["Upgrade trial", nextTrial === undefined ? "on" : toned(`on; ${LATE_TRIAL_TEXTS[nextTrial]}`, "busy")];
}

export function undonePackagesText({ cause, count, packages, verdict }: UndonePackages): string {
  return `has undone ${partialList(packages, count)} (${verdict}), because ${cause}`;
}

function obstacleText({ detail, reason }: TrialObstacle): string {
  return withDetail(detail, reason);
}
