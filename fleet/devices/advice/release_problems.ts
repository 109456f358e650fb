/**
 * The records of the problems that keep a device from getting or installing its agent release.
 *
 * @module
 */
import { NOT_RETRIED_MAX } from "../../../contracts/core/limits.ts";
import type { DeviceUpgrade } from "../../../contracts/membership/device_resource.ts";
import { shell } from "../../../lib/shell_command.ts";
import { age, ageOf, joined, withCause, withDetail } from "../../display/format.ts";
import { commandStep, logsAction, rolloutAction } from "../../display/suggestions.ts";
import { RELEASE_TOO_OLD_CURE } from "../../releases/agent_schemas.ts";
import { BREAK_TIE_STEP, UPGRADE_UPDATER_STEP } from "../../resources/kind.ts";
import { UPGRADE_STALLED_AFTER_MS } from "../health/health.ts";
import type { AffectedDevice, ProblemTable, Remedy, Steps } from "./problem_record.ts";

export const RELEASE_PROBLEMS = {
  ReleaseFailing: {
    finding: {
      what: "A release has failed on",
      next: "It is not retried automatically",
      unless: ["ReleaseFailing", "ReleaseHeld", "ReleaseDying"],
    },
    adviceCode: "Failed",
    advise: failureRemedy,
  },
  UpgradesStalled: {
    finding: {
      what: "An upgrade makes no progress on",
      why: `They are online, but have been in one phase for more than ${age(UPGRADE_STALLED_AFTER_MS)}`,
      next: "They start no other release or task until the upgrade ends",
    },
    adviceCode: "UpgradeStalled",
    advise: ({ name, nowMs, status: { upgrade } }) => ({
      problem: withCause(
        "The agent's upgrade makes no progress",
        upgrade && `it has been in phase ${upgrade.phase} for ${ageOf(upgrade.updatedAt, nowMs)}`,
      ),
      steps: [
        commandStep("read the updater's log", logsAction(name, { host: "updater" })),
        commandStep("see what the updater waits for, on the device, as root", shell`fleet-updater status`),
      ],
    }),
  },
  DevicesUngrouped: {
    finding: {
      what: "No group includes",
      next: "They get no releases, deployments or tasks until you give them a group, usually in spec.groups",
    },
    adviceCode: "NoGroups",
    advise: ({ name }) => ({
      problem: "The device is not in any group, so nothing can target it",
      steps: [
        commandStep("export it", shell`fleetctl get device ${name} -o yaml > ${name}.yaml`),
        commandStep(
          "add a group to spec.groups, and preview the change",
          shell`fleetctl apply -f ${name}.yaml --dry-run`,
        ),
        commandStep("apply it", shell`fleetctl apply -f ${name}.yaml`),
      ],
    }),
  },
  GroupsUnknown: {
    finding: { what: "Cannot read the groups of", next: "They get no upgrades until the group source is fixed" },
    adviceCode: "GroupsUnknown",
    advise: ({ detail }) => ({
      problem: withCause("The operator cannot read the device's groups, so the device keeps what it runs", detail),
      steps: [
        "correct the device's document in the group source",
        commandStep(
          "if all devices are affected, check the groups' bucket and the operator's permissions",
          shell`fleetctl status`,
        ),
      ],
    }),
  },
  Conflict: {
    finding: {
      what: "Releases are tied on",
      next: "They get neither release until a priority or a selector changes",
      unless: ["Conflict"],
    },
    adviceCode: "Conflict",
    advise: ({ status: { tiedReleases = [] } }) => ({
      problem: `Releases ${tiedReleases.join(", ")} have the same priority, so none is installed`,
      steps: [BREAK_TIE_STEP],
    }),
  },
  Unreadable: {
    finding: {
      what: "The operator cannot read the resource or the release of",
      next: "They keep their agent until that is applied again, or fleet-operator is upgraded",
      unless: ["Unreadable"],
    },
    adviceCode: "ReleaseUnreadable",
    advise: unreadableRemedy,
  },
  DevicesIneligible: {
    finding: {
      what: "A release cannot be installed on",
      next: "They keep their agent, and upgrade by themselves once that is fixed",
      unless: ["DevicesIneligible"],
    },
    adviceCode: "NoArtifact",
    advise: ineligibleRemedy,
  },
} satisfies ProblemTable;

function failureRemedy({ isReleaseStopped, name, status }: AffectedDevice): Remedy {
  const { upgrade, desiredReason: code = "Failed", desiredRelease = "NAME" } = status;
  if (code === "TooManyFailures") {
    return {
      code,
      problem: `${NOT_RETRIED_MAX} existing releases have failed on this device, so it gets no more`,
      steps: [commandStep("delete the releases you no longer need", shell`fleetctl get releases`)],
    };
  }
  const earlier = status.earlierFailures?.find(({ blocking }) => blocking);
  if (earlier !== undefined || upgrade?.phase !== "failed") {
    const how = joined([earlier?.reason, earlier?.releaseName && `as ${earlier.releaseName}`]);
    const what = code === "RolledBack" ? "was rolled back" : "failed";
    const failure = withDetail(`Release ${desiredRelease} ${what} here earlier`, how);
    return {
      code,
      problem: withCause(`${failure} and is not retried automatically`, earlier?.error),
      steps: [commandStep("fix the cause, then retry", rolloutAction("release", "retry", desiredRelease))],
    };
  }
  const failure = withDetail(`The upgrade to ${upgrade.targetVersion ?? "the new version"} failed`, upgrade.reason);
  const problem = code === "RolledBack"
    ? `The previous agent is running again. ${failure} and was rolled back`
    : `${failure} before the switch; the previous agent never stopped`;
  return { code, problem, steps: failureSteps(upgrade, isReleaseStopped, name) };
}

function failureSteps(
  { failureClass, releaseName = "NAME" }: DeviceUpgrade,
  isReleaseStopped: boolean,
  name: string,
): Steps {
  const retry = commandStep("then retry, which is not automatic", rolloutAction("release", "retry", releaseName));
  const pause = rolloutAction("release", "pause", releaseName);
  switch (failureClass) {
    case "version":
      return [
        "the new binary is at fault; read the post-mortem under Upgrade",
        ...isReleaseStopped ? [] : [commandStep("keep it from reaching more devices", pause)],
        "fix it and release a new version",
      ];
    case "environment":
      return ["fix the device's environment: network, NATS, DNS, TLS, disk or clock", retry];
    case "policy":
      return [
        "the artifact does not match the release",
        commandStep("check url, sha256, maxBytes and version", shell`fleetctl get release ${releaseName} -o yaml`),
        "apply the corrected release; devices try a corrected artifact immediately",
      ];
    default:
      return [
        commandStep("report this as a bug, with the updater's log", logsAction(name, { host: "updater" })),
        retry,
      ];
  }
}

function unreadableRemedy({ detail, status }: AffectedDevice): Remedy {
  if (status.desiredReason === "ReleaseUnreadable") {
    return {
      problem: "The operator cannot read this device's release, so the device keeps its current agent",
      steps: [
        commandStep("find the unreadable release", shell`fleetctl get releases`),
        "delete it and apply it again, or upgrade fleet-operator",
      ],
    };
  }
  return {
    code: "Unreadable",
    problem: withCause(
      "The operator cannot read this device's resource, so the device keeps its current agent",
      detail,
    ),
    steps: [
      "if a newer version wrote the resource, upgrade fleet-operator",
      "otherwise correct it, and apply it again",
    ],
  };
}

function ineligibleRemedy({ status }: AffectedDevice): Remedy {
  const { capabilities = [], desiredReason: code, desiredRelease = "NAME" } = status;
  if (code === "SourceForm") {
    return {
      code,
      problem: "The agent runs from a clone of the source, and cannot be upgraded",
      steps: ["install a built agent with install.sh"],
    };
  }
  if (code === "UpdaterTooOld") {
    return {
      code,
      problem: `The updater cannot fetch this kind of URL; it supports ${joined(capabilities) ?? "none"}`,
      steps: [UPGRADE_UPDATER_STEP, "or give the release an https URL"],
    };
  }
  if (code === "ReleaseTooOld") {
    return {
      code,
      problem: `The agent of release ${desiredRelease} is too old for this device's deployments, so it is withheld`,
      steps: [RELEASE_TOO_OLD_CURE],
    };
  }
  const needed = `${status.arch ?? "this architecture"}, build type ${status.form ?? "unknown"}`;
  return {
    problem: `Release ${desiredRelease} has no artifact for ${needed}`,
    steps: [commandStep("add one to spec.artifacts", shell`fleetctl get release ${desiredRelease} -o yaml`)],
  };
}
