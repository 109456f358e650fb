/**
 * Explains what a device reports about the trial of its system upgrades: packages that it has undone, and obstacles
 * that prevent a trial.
 *
 * @module
 */
import type { TrialObstacle, TrialObstacleReason, UndonePackages } from "../../contracts/devices/upgrade_trial.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { type Advice, type Field, toned } from "../display/blocks.ts";
import { partialList, withDetail } from "../display/format.ts";
import { commandStep, logsAction, type Step } from "../display/suggestions.ts";
import { isCanary } from "../rollout/target.ts";

/** The remedy for a package that fails its trial. */
export const PIN_OR_WAIT = "pin the bad package in your settings, or wait for its fix";

/** How many undone packages `fleetctl status` names for one device. `fleetctl describe` names all that are reported. */
const PACKAGES_IN_STATUS_MAX = 5;

const TURN_OFF = "turn the trial off on this device, as root: install.sh --no-upgrade-trial";

const OBSTACLE_STEPS: Readonly<Record<TrialObstacleReason, string>> = {
  RaspberryPi: TURN_OFF,
  KernelOutsideBoot: TURN_OFF,
  UsrNotSwappable: TURN_OFF,
  TooLittleSpace: "free up space, so that the next upgrade can keep the old system",
  ReleaseChange: "wait for the next upgrade within the new release, which has a trial again",
  KernelRemoved: "free up space in /boot, so that no kernel has to go during an upgrade",
  GuardFailed: "correct that cause; the next upgrade tries again",
};

interface TrialProblem {
  readonly code: "CanaryPackagesUndone" | "PackagesUndone" | "UpgradeTrialUnavailable";
  readonly detail: string;
}

/** Lists the problems for `fleetctl status`. A canary has its own code, because it keeps patches from other devices. */
export function upgradeTrialProblems({ metadata, status }: Device): TrialProblem[] {
  const { obstacle, undone } = status?.upgradeTrial ?? {};
  const problems: TrialProblem[] = [];
  if (undone !== undefined) {
    const code = isCanary(metadata) ? "CanaryPackagesUndone" : "PackagesUndone";
    const packages = undone.packages.slice(0, PACKAGES_IN_STATUS_MAX);
    problems.push({ code, detail: undoneText({ ...undone, packages }) });
  }
  if (obstacle !== undefined) problems.push({ code: "UpgradeTrialUnavailable", detail: obstacleText(obstacle) });
  return problems;
}

/** Lists the problems with their remedies, for `fleetctl describe device`. */
export function* upgradeTrialAdvice({ metadata, status }: Device): Iterable<Advice> {
  const { obstacle, undone } = status?.upgradeTrial ?? {};
  if (undone !== undefined) {
    const others = isCanary(metadata)
      ? "It is a canary, so no other device of its tasks gets any patch until it passes"
      : "That blocks no other device's patches";
    const readLog = commandStep("read the trial's log", logsAction(metadata.name, { host: "system-upgrade" }));
    const listAll = commandStep("for all versions, on the device, as root", shell`fleet-updater status`);
    const inquiries = undone.count > undone.packages.length ? [readLog, listAll] : [readLog];
    yield {
      code: "PackagesUndone",
      problem: `The device ${undoneText(undone)}. ${others}`,
      steps: [...inquiries, ...undoneSteps(undone, obstacle)],
    };
  }
  if (obstacle !== undefined) {
    yield {
      code: "UpgradeTrialUnavailable",
      problem: `The device could not use its upgrade trial: ${obstacleText(obstacle)}`,
      steps: [obstacleStep(obstacle, undone)],
    };
  }
}

/** The line of `fleetctl describe device` that shows whether the trial is on. It is left out if the trial is off. */
export function upgradeTrialField({ status }: Device): Field {
  const trial = status?.upgradeTrial;
  if (trial?.obstacle === undefined) return ["Upgrade trial", trial && "on"];
  return ["Upgrade trial", toned(withDetail("on, but unavailable", trial.obstacle.reason), "busy")];
}

function undoneSteps({ verdict }: UndonePackages, obstacle: TrialObstacle | undefined): Step[] {
  if (obstacle !== undefined) {
    return [
      "make the trial available again, because the device holds these versions back without one",
      `${PIN_OR_WAIT}; turning the trial off before that would install it`,
    ];
  }
  if (verdict === "rejected") return [PIN_OR_WAIT, "the next task after that tries the other packages again"];
  return [
    "if an outage or a power cut explains it, start a task, which tries the packages again",
    `otherwise, ${PIN_OR_WAIT}`,
  ];
}

function obstacleStep({ reason }: TrialObstacle, undone: UndonePackages | undefined): string {
  const step: string | undefined = OBSTACLE_STEPS[reason as TrialObstacleReason];
  if (step === TURN_OFF && undone !== undefined) return `only once the bad package is pinned or fixed, ${TURN_OFF}`;
  return step ?? `look up ${reason} in docs/guides/upgrade-trial.md`;
}

function undoneText({ cause, count, packages, verdict }: UndonePackages): string {
  return `has undone ${partialList(packages, count)} (${verdict}), because ${cause}`;
}

function obstacleText({ detail, reason }: TrialObstacle): string {
  return withDetail(detail, reason);
}
