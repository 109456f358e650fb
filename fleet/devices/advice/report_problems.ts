/**
 * The records of the problems with a device's reports: they have stopped, never began, or cannot be understood.
 *
 * @module
 */
import { STALE_AFTER_HEARTBEATS } from "../../../contracts/core/limits.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { shell } from "../../../lib/shell_command.ts";
import { age, withCause, withDetail } from "../../display/format.ts";
import { commandStep, logsAction } from "../../display/suggestions.ts";
import { intermittentProblem } from "../../liveness/intermittent.ts";
import { extraSilenceMs } from "../../liveness/liveness.ts";
import type { AffectedDevice, ProblemTable, Remedy } from "./problem_record.ts";
import type { DeviceDetails } from "../description/sections.ts";

export const CHECK_NAME = `check that this name matches deviceId in ${managedPaths().agentConfig} on the device`;

export const REPORT_PROBLEMS = {
  DevicesSilent: {
    // `fleet/status/outage_findings.ts` reports these devices, and takes their sites and usual hours into account.
    finding: null,
    adviceCode: "Stale",
    advise: (device) => device.status.liveness === "Lost" ? lostRemedy(device) : staleRemedy(device),
  },
  DevicesNeverSeen: {
    finding: {
      what: "No agent has reported for",
      why: "The agent is not installed yet, cannot log in to NATS, or has another deviceId",
      next: "They get nothing until their agent reports; retire or delete those that never will",
    },
    adviceCode: "NoDeviceInfo",
    advise: () => ({ problem: "No agent has reported under this name", steps: [CHECK_NAME] }),
  },
  ReportsUnreadable: {
    finding: {
      what: "The operator cannot read the reports of",
      next: "What is shown about them may be out of date; if their agent is newer, upgrade fleet-operator",
    },
    adviceCode: "ReportsUnreadable",
    advise: ({ detail, name }) => ({
      problem: withCause("The operator cannot read a report, so this description may be out of date", detail),
      steps: [
        "if the device's agent is newer than fleet-operator, upgrade fleet-operator",
        commandStep("otherwise report this as a bug, with the agent's log", logsAction(name, { host: "agent" })),
      ],
    }),
  },
  UnknownState: {
    finding: {
      what: "This version does not know the state of",
      next: "A problem may go unreported until fleetctl and the dashboard are as new as the operator and the agents",
    },
    adviceCode: "UnknownState",
    advise: ({ detail }) => ({
      problem: withCause("This version does not know the device's state", detail),
      steps: ["upgrade fleetctl and the dashboard, so that they are as new as the operator and the agents"],
    }),
  },
} satisfies ProblemTable;

export function lastHeartbeatText({ heartbeat, nowMs }: DeviceDetails): string {
  if (heartbeat.kind !== "value") return "no heartbeat on record";
  return `last heartbeat ${age(nowMs - heartbeat.receivedAtMs)} ago`;
}

function lostRemedy(affected: AffectedDevice): Remedy {
  const upgrade = withDetail("an upgrade", affected.status.upgrade?.phase);
  const seen = lastHeartbeatText(affected);
  return {
    code: "Lost",
    problem: `The device stopped reporting during ${upgrade} that should have ended by now; ${seen}`,
    steps: [
      "restore power and network; the updater recovers automatically at boot",
      commandStep("on the device, as root", shell`fleet-updater status`),
      commandStep("on the device, as root", shell`journalctl -u fleet-updater -u fleet-agent --since -1h`),
    ],
  };
}

function staleRemedy(affected: AffectedDevice): Remedy {
  const { device, status } = affected;
  const what = extraSilenceMs(status) > 0
    ? "The device is overdue, even for a metered link"
    : `The device has missed more than ${STALE_AFTER_HEARTBEATS} heartbeats`;
  const labelProblems = Object.entries(device.metadata.labels ?? {}).flatMap((label) =>
    intermittentProblem(label) ?? []
  );
  return {
    problem: `${what}; ${lastHeartbeatText(affected)}`,
    steps: [
      ...labelProblems,
      commandStep("if many devices are stale, check NATS and the network first", shell`fleetctl get devices`),
      "otherwise check its power and connection; containers keep running offline, and it catches up when it reconnects",
      commandStep("on the device", shell`systemctl status fleet-agent`),
    ],
  };
}
