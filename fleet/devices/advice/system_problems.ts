/**
 * The records of the problems that a system upgrade can leave behind: settings or packages that the device has undone,
 * or that are not in effect.
 *
 * @module
 */
import type { LateTrial, TrialObstacleReason, UpgradeTrial } from "../../../contracts/devices/upgrade_trial.ts";
import { shell } from "../../../lib/shell_command.ts";
import { withCause } from "../../display/format.ts";
import { commandStep, logsAction } from "../../display/suggestions.ts";
import type { AffectedDevice, ProblemTable, Remedy, Steps } from "./problem_record.ts";
import { undonePackagesText } from "../health/upgrade_trial.ts";

/** The remedy for a package that fails its trial. */
export const PIN_OR_WAIT = "pin the bad package in your settings, or wait for its fix";

const NEW_BUILD = "correct the settings, publish a new build, and start a task";
const SETTINGS_CURE = "A new build of the settings is the cure; the next task also tries an undecided version again";
const PACKAGES_CURE = `The next trial tries undecided packages again; otherwise, ${PIN_OR_WAIT}`;
const BLOCKS_NOBODY = "That blocks no other device's patches";

const TURN_OFF = "turn the trial off on this device, as root: install.sh --no-upgrade-trial";

const OBSTACLE_STEPS: Readonly<Record<TrialObstacleReason, string>> = {
  RaspberryPi: TURN_OFF,
  KernelOutsideBoot: TURN_OFF,
  UsrNotSwappable: TURN_OFF,
  TooLittleSpace: "free up space, so that the next upgrade can keep the old system",
  ReleaseChange: "wait for the next upgrade within the new Debian version, which has a trial again",
  KernelRemoved: "free up space in /boot, so that no kernel has to go during an upgrade",
  ConnectsLate:
    "wait for the next upgrade, which has a trial again; if the device never connects within an hour of a boot, turn the trial off",
  BootPartitionChanged: "wait for an upgrade that leaves the boot partition unchanged, which has a trial again",
  GuardFailed: "correct that cause; the next upgrade tries again",
};

const LATE_STEPS: Readonly<Record<LateTrial, string>> = {
  long: "start a task, which tries the packages for an hour, because the old system did not connect in time either",
  skipped: "start a task, which installs the packages without a trial; if you suspect one of them, pin it first",
};

export const SYSTEM_PROBLEMS = {
  CanarySettingsUndone: {
    finding: {
      what: "New settings were undone, which blocks the patches of others, on",
      next: `A task that fails on a canary patches no other device. ${SETTINGS_CURE}`,
    },
    adviceCode: "SettingsUndone",
    advise: (device) => undoneSettingsRemedy(device, "It is a canary, so its tasks patch no other device"),
  },
  SettingsUndone: {
    finding: {
      what: "New settings were undone on",
      next: `They still install patches, and block no other device, but their tasks fail. ${SETTINGS_CURE}`,
    },
    adviceCode: "SettingsUndone",
    advise: (device) => undoneSettingsRemedy(device, BLOCKS_NOBODY),
  },
  SettingsNotApplied: {
    finding: {
      what: "A grant or another setting is not in effect on",
      next: "It stays so until you correct the cause and publish a new build of the settings",
    },
    adviceCode: "SettingsNotApplied",
    advise: ({ detail }) => ({
      problem: withCause("A grant or another setting is not in effect", detail),
      steps: ["correct the file in the settings' files/, or on the device", NEW_BUILD],
    }),
  },
  CanaryPackagesUndone: {
    finding: {
      what: "Packages were undone, which keeps all patches from other devices, on",
      next: `A task that fails on a canary patches no other device. ${PACKAGES_CURE}`,
    },
    adviceCode: "PackagesUndone",
    advise: (device) =>
      undonePackagesRemedy(device, "It is a canary, so no other device of its tasks gets any patch until it passes"),
  },
  PackagesUndone: {
    finding: {
      what: "Packages were undone on",
      next: `They block no other device, but do not count as patched. ${PACKAGES_CURE}`,
    },
    adviceCode: "PackagesUndone",
    advise: (device) => undonePackagesRemedy(device, BLOCKS_NOBODY),
  },
  UpgradeTrialUnavailable: {
    finding: {
      what: "The upgrade trial is turned on, but could not be used on",
      next:
        "They still install patches, but cannot undo one that cuts them off; remove the cause, or turn the trial off",
    },
    adviceCode: "UpgradeTrialUnavailable",
    advise: ({ detail, status: { upgradeTrial = {} } }) => ({
      problem: withCause("The device could not use its upgrade trial", detail),
      steps: [obstacleStep(upgradeTrial)],
    }),
  },
  UpdaterPackageFailed: {
    finding: {
      what: "The packaged updater did not take over on",
      next: "Each keeps its previous updater, and tries again at the next boot if it has tries left",
    },
    adviceCode: "UpdaterPackageFailed",
    advise: ({ detail, name }) => ({
      problem: withCause("The previous updater is still running", detail),
      steps: [
        "fix the cause or publish a fixed package, then start 'fleetctl task run'",
        commandStep("read the updater's log", logsAction(name, { host: "updater" })),
      ],
    }),
  },
} satisfies ProblemTable;

/** @param others A sentence on how the undone settings affect other devices */
function undoneSettingsRemedy({ detail, status: { undoneSettings } }: AffectedDevice, others: string): Remedy {
  const problem = `The device runs its earlier settings, and still installs patches: ${detail}. ${others}`;
  const steps: Steps = [
    NEW_BUILD,
    commandStep("for the trial's log, on the device", shell`journalctl -u fleet-settings-trial`),
  ];
  const isTriedAgain = undoneSettings?.verdict === "undecided" && !undoneSettings.held;
  if (!isTriedAgain) return { problem, steps };
  const tryAgain = "if an outage or a power cut explains it, start a task, which tries the version again";
  return { problem, steps: [tryAgain, ...steps] };
}

/** @param others A sentence on how the undone packages affect other devices */
function undonePackagesRemedy({ detail, name, status: { upgradeTrial = {} } }: AffectedDevice, others: string): Remedy {
  const { undone } = upgradeTrial;
  // `detail` names only the first few packages.
  const what = undone === undefined ? detail : undonePackagesText(undone);
  const isListCut = undone !== undefined && undone.count > undone.packages.length;
  const listAll = commandStep("for all versions, on the device, as root", shell`fleet-updater status`);
  return {
    problem: `The device ${what}. ${others}`,
    steps: [
      commandStep("read the trial's log", logsAction(name, { host: "system-upgrade" })),
      ...isListCut ? [listAll] : [],
      ...undonePackagesSteps(upgradeTrial),
    ],
  };
}

function undonePackagesSteps({ nextTrial, obstacle, undone }: UpgradeTrial): Steps {
  if (obstacle !== undefined && obstacle.reason !== "ConnectsLate") {
    return [
      "make the trial available again, because the device holds suspect versions back without one",
      `${PIN_OR_WAIT}; turning the trial off before that would install it`,
    ];
  }
  if (undone?.verdict === "rejected") return [PIN_OR_WAIT, "the next task after that tries the other packages again"];
  if (nextTrial !== undefined) return [LATE_STEPS[nextTrial]];
  return [
    "if an outage or a power cut explains it, start a task, which tries the packages again",
    `otherwise, ${PIN_OR_WAIT}`,
  ];
}

function obstacleStep({ obstacle, undone }: UpgradeTrial): string {
  const reason = obstacle?.reason;
  const step: string | undefined = OBSTACLE_STEPS[reason as TrialObstacleReason];
  if (step === TURN_OFF && undone !== undefined) return `only once the bad package is pinned or fixed, ${TURN_OFF}`;
  return step ?? `look up ${reason} in docs/guides/system-upgrades.md`;
}
