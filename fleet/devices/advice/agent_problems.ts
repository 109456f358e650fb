/**
 * The records of the problems that keep a device's agent or updater from working.
 *
 * @module
 */
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { blockedMessage, isBlockedBy } from "../../../contracts/devices/device_blockers.ts";
import type { ReadinessStep } from "../../../contracts/devices/readiness.ts";
import { shell } from "../../../lib/shell_command.ts";
import { age, joined, withCause, withDetail } from "../../display/format.ts";
import { FORGOTTEN_DISK, RESUME_STEPS } from "../../display/restore_checklist.ts";
import { commandStep, logsAction } from "../../display/suggestions.ts";
import { CHECK_CLOCK } from "./host_problems.ts";
import { type AffectedDevice, agentLogSteps, type ProblemTable, type Remedy, type Steps } from "./problem_record.ts";
import { AGENT_STEADY_AFTER_MS } from "../vitals.ts";

const AGENT_CONFIG = managedPaths().agentConfig;
const CHECK_UPDATER: Steps = [
  commandStep("on the device, as root", shell`systemctl status fleet-updater`),
  commandStep("if 'fleet-updater status' reports a corrupt journal", shell`fleet-updater repair`),
];
/** The agent's Podman is rootless, so the system's own `podman.socket` says nothing about it. */
const CHECK_PODMAN = commandStep(
  "on the device, as root",
  shell`systemctl --user -M fleet-agent@ status podman.socket`,
);

const STARTUP_STEPS: Readonly<Partial<Record<ReadinessStep, Steps>>> = {
  lock: [
    "a second fleet-agent is running on the device; stop the one that 'systemctl status fleet-agent' does not list",
  ],
  config: [`on the device, list the errors in ${AGENT_CONFIG}: fleet-agent --self-test`],
  podman: [CHECK_PODMAN],
  clock: [CHECK_CLOCK],
  tls: [`check the server's certificate against caFile in ${AGENT_CONFIG}, and check the device's clock`],
  nats: [`check the device's login in ${AGENT_CONFIG}, and its permissions on the server`],
  buckets: ["check that fleet-operator has created the buckets, and that the device's login may read them"],
  updater: CHECK_UPDATER,
  version: [
    commandStep(
      "the running agent is not the version being activated; on the device, as root",
      shell`fleet-updater status`,
    ),
  ],
  snapshot: ["NATS is responding slowly, so check the server's load; the agent retries automatically"],
};

/** The problems that originate in the updater. The agent only relays them, so its log has no further details. */
const UPDATER_CAUSES = ["ledger", "link", "updater's journal"] as const;

const REPAIR_UPDATER: Steps = [
  commandStep("on the device, as root", shell`fleet-updater status`),
  "then follow docs/troubleshooting/repair.md",
];

/** The problems that last until somebody works on the device itself. */
export const REPAIR_PROBLEMS = {
  DevicesQuarantined: {
    finding: {
      what: "The previous agent could not be restored on",
      next: "Each refuses all upgrades until root runs 'fleet-updater repair' on it",
      unless: ["DevicesQuarantined"],
    },
    adviceCode: "Quarantined",
    advise: ({ status }) => {
      const cause = withDetail("The updater could not restore the previous agent", status.upgrade?.reason);
      return {
        problem: `${cause}, and rejects all upgrades until root repairs it on the device`,
        steps: [
          commandStep("on the device, as root", shell`fleet-updater status`),
          commandStep("restore the previous agent and lift the quarantine", shell`fleet-updater repair`),
          commandStep("wait until it is Online", shell`fleetctl watch devices`),
        ],
      };
    },
  },
  SharedId: {
    finding: {
      what: "Several machines share the id of",
      next: "They get no upgrades until each has its own id and is confirmed",
    },
    adviceCode: "SharedId",
    advise: ({ name, since, status }) => {
      const reporting = joined([`reporting as ${name}`, status.sharedIdSince ?? since], " since ");
      return {
        problem: `Several machines have been ${reporting}; upgrades are on hold`,
        steps: [
          "find each duplicate (often a cloned SD card) and give it a new id: install.sh --device-id NAME",
          "if it joined with a token, delete /var/lib/harmony-fleet/agent/device-key there, and run install.sh --join",
          "a clone also keeps its containers' host names; if they must differ, set it up again from a fresh image",
          commandStep("confirm that only one machine is left", shell`fleetctl device confirm ${name}`),
        ],
      };
    },
  },
} satisfies ProblemTable;

/** The problems of an agent that does not start, or that runs but cannot do all of its work. */
export const AGENT_PROBLEMS = {
  ServerWentBack: {
    finding: {
      what: "The server has gone back in time, according to",
      why: "It has forgotten changes that they have received, as after a return to a snapshot of its disk",
      next: "They keep what they run, and accept nothing new until you resume. Other devices follow the old state",
      fleetFault: {
        lines: ["Before you resume, repeat what happened after the snapshot:", ...FORGOTTEN_DISK],
        command: shell`fleetctl nats resume`,
      },
    },
    adviceCode: "ServerWentBack",
    advise: () => ({
      problem: "The server has gone back in time, so the device keeps what it runs and accepts nothing new",
      steps: RESUME_STEPS,
    }),
  },
  AgentsNotReady: {
    finding: {
      what: "The agent is not ready on",
      next: "Each keeps trying, and installs no release or deployment until it is ready",
    },
    adviceCode: "NotReady",
    advise: startupRemedy,
  },
  AgentsBlocked: {
    finding: { what: "The agent is blocked on", next: "Each keeps trying, and continues once the cause is gone" },
    adviceCode: "Blocked",
    advise: (device) => ({
      problem: withCause("The agent is running but blocked", device.detail),
      steps: unblockingSteps(device),
    }),
  },
  UpdatersUnreachable: {
    finding: {
      what: "The agent cannot reach its updater on",
      why: "fleet-updater is not running there, or does not answer",
      next: "They get no releases or tasks until it answers; on each, check 'systemctl status fleet-updater'",
    },
    adviceCode: "UpdaterUnavailable",
    advise: (device) => {
      if (device.status.step === "updater") return startupRemedy(device);
      const cause = blockedMessage(device.status.blocked ?? "", "updater");
      return { problem: withCause("The agent cannot reach its updater", cause), steps: CHECK_UPDATER };
    },
  },
  AgentsRestarting: {
    finding: {
      what: "The agent keeps restarting on",
      why: "The agent crashes or is killed, or the device keeps rebooting",
      next: `Their work keeps being interrupted; this clears once an agent has run for ${age(AGENT_STEADY_AFTER_MS)}`,
    },
    adviceCode: "Restarting",
    advise: ({ name, since }) => ({
      problem: `The agent has kept restarting since ${since}`,
      steps: [
        commandStep("see why it ended", logsAction(name, { host: "agent" })),
        commandStep("if it never stays up long enough to answer, on the device", shell`journalctl -u fleet-agent`),
      ],
    }),
  },
} satisfies ProblemTable;

function startupRemedy({ detail, name, status: { blocked, step = "ready" } }: AffectedDevice): Remedy {
  // An agent can defer an upgrade as not ready while the device's status names no step.
  if (step === "ready") return { problem: withCause("The agent is not ready", detail), steps: agentLogSteps(name) };
  return {
    code: step === "updater" ? "UpdaterUnavailable" : "NotReady",
    problem: withCause(`The agent is not ready; it is waiting at step ${step}`, blocked),
    steps: STARTUP_STEPS[step] ?? agentLogSteps(name),
  };
}

function unblockingSteps({ name, status }: AffectedDevice): Steps {
  if (status.updaterVersion === undefined) return CHECK_UPDATER;
  // A deferred upgrade counts as this problem only if the updater has refused it, and leaves `blocked` unset.
  if (status.blocked === undefined) return REPAIR_UPDATER;
  const needsRepair = UPDATER_CAUSES.some((cause) => isBlockedBy(status, cause));
  if (needsRepair) return REPAIR_UPDATER;
  return isBlockedBy(status, "podman") ? [CHECK_PODMAN, ...agentLogSteps(name)] : agentLogSteps(name);
}
