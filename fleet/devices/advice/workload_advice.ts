/**
 * What to do about the deployments that a device cannot run or download, or that have displaced its local edits.
 *
 * @module
 */
import type { FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { shell } from "../../../lib/shell_command.ts";
import type { Advice } from "../../display/blocks.ts";
import { joined, withCause, withDetail } from "../../display/format.ts";
import { commandStep, logsAction, type Step } from "../../display/suggestions.ts";
import { type FleetAccess, reportedValue } from "../../ports/fleet_access.ts";
import { failureLogsAction } from "./logs_command.ts";
import { editSavedAtMs, isNewEdit } from "../../deployments/new_saved_edits.ts";
import { isUpAfterRollback } from "../../deployments/rolled_back.ts";
import { setSecretCommand } from "../../secrets/advice.ts";
import { memberOf, namedBy } from "../../secrets/device_values.ts";
import { type DeviceDetails, isReportOutdated } from "../description/sections.ts";

interface WorkloadHelp {
  readonly steps: readonly Step[];
  readonly retries?: true;
  /** Whether the agent's log says more about the cause. */
  readonly isInAgentLog?: true;
}

const INSPECT_CONTAINERS: WorkloadHelp = {
  steps: [commandStep("on the device, as the agent's user", shell`podman ps --all; podman logs NAME`)],
  retries: true,
};

const NOT_A_TARGET = "or change the deployment so that it does not target this device";

/** The advice for each reason why a deployment fails. Any other reason gets `INSPECT_CONTAINERS`. */
const WORKLOAD_HELP: Readonly<Record<string, WorkloadHelp>> = {
  PodmanDisabled: { steps: ["on the device, as root: run install.sh --podman", NOT_A_TARGET] },
  NotGranted: { steps: ["on the device, as root: run install.sh with those options", NOT_A_TARGET] },
  PackageMissing: { steps: ["on the device, as root: install those packages", NOT_A_TARGET] },
  FeatureMissing: {
    steps: [
      "for init: on the device, as root: install the package catatonit",
      "otherwise, on the device, as root: upgrade Podman, or add cgroup_enable=memory to the kernel's command line; then reboot",
      "or remove that field from the manifest",
    ],
  },
  HardwareMissing: { steps: ["plug the hardware in, or correct its path in the manifest"], retries: true },
  ImageUnavailable: {
    steps: [
      "check the image's name in the manifest, and the device's login if the registry needs one",
      "if the error says that the registry was down or limits pulls, devices pull again by themselves",
      "on the device: check that it reaches the registry and has free disk space",
    ],
    isInAgentLog: true,
    retries: true,
  },
  LabelMissing: { steps: ["give the device that label, or the variable a default"] },
  UnknownWorkload: { steps: [commandStep("upgrade its agent", shell`fleetctl apply -f RELEASE.yaml`)] },
  InvalidWorkload: {
    steps: [commandStep("find the error in the manifest", shell`fleetctl apply --dry-run -f DEPLOYMENT.yaml`)],
  },
  // Omit `retries`, because the agent does not rerun a one-off container that has failed.
  ContainerFailed: { steps: INSPECT_CONTAINERS.steps },
  RolledBack: { steps: ["apply a corrected manifest; the device does not try this one again by itself"] },
  SecretMissing: { steps: missingSecretSteps([], []), retries: true },
};

function stepsOn(device: string, { isInAgentLog, steps }: WorkloadHelp): readonly Step[] {
  return isInAgentLog ? [...steps, commandStep("read the agent's log", logsAction(device, { host: "agent" }))] : steps;
}

function missingSecretSteps(names: readonly string[], groups: readonly string[]): Step[] {
  return [
    commandStep("see whether it is set under another name or for another group", shell`fleetctl secret list`),
    commandStep("deliver it", setSecretCommand(names, groups)),
    commandStep("or on the device, as the agent's user", shell`podman secret create NAME FILE`),
  ];
}

export function workloadAdvice({ deployments, device }: DeviceDetails): Advice[] {
  return deployments.found.flatMap((found) => {
    const { deploymentId, desired, deviceId, status } = found;
    if (status.kind !== "value" || status.value.phase !== "failed" || isReportOutdated(found)) return [];
    const { containers, error, name = deploymentId, reason } = status.value;
    const failed = containers.filter(({ state }) => state === "failed").map((container) => container.name);
    const help = WORKLOAD_HELP[reason ?? ""] ?? INSPECT_CONTAINERS;
    const { retries } = help;
    const steps = stepsOn(deviceId, help);
    const problem = device.status?.liveness === "Online" && isUpAfterRollback(status.value)
      ? `${name} is up on the previous version, and the new one has failed`
      : `The device cannot run ${withDetail(name, joined(failed))}${retries ? " and keeps retrying" : ""}`;
    const compare = commandStep("see whether other devices fail too", shell`fleetctl describe deployment ${name}`);
    const logs = failureLogsAction(deviceId, name, status.value);
    return {
      code: "DeploymentFailed",
      problem: withCause(problem, error ?? reason),
      steps: [
        ...logs ? [commandStep("see what it printed", logs)] : [],
        ...desired.kind === "absent" ? [] : [compare],
        ...steps,
      ],
    };
  });
}

/** Advises on the registries that limit a device's pulls. An offline device's reports on that can be outdated. */
export function registryLimitAdvice({ deployments, device }: DeviceDetails): Advice[] {
  if (device.status?.liveness !== "Online") return [];
  const registries = new Set(deployments.found.flatMap(({ status }) => reportedValue(status)?.limitedBy ?? []));
  return [...registries].map((registry) => ({
    code: "RegistryLimits",
    problem: `The registry ${registry} limits the device's pulls`,
    steps: [
      "wait: the device pulls again as soon as the registry allows",
      "to avoid the limit, set a login or run a mirror at the site: see docs/guides/networks.md",
    ],
  }));
}

/** Advises on the deployments whose changes have lately displaced a device's local edits. */
export function savedEditsAdvice({ deployments, nowMs }: DeviceDetails): Advice[] {
  return deployments.found.flatMap(({ deploymentId, status }) => {
    if (status.kind !== "value") return [];
    const savedAtMs = editSavedAtMs(status.value, status.receivedAtMs);
    if (savedAtMs === undefined || !isNewEdit(savedAtMs, nowMs)) return [];
    const { name = deploymentId } = status.value;
    return {
      code: "EditsSaved",
      problem:
        `A change of ${name} replaced or removed locally edited files, so its containers run without those edits`,
      steps: ["if you need the edits, fetch their copies as shown under Saved edits, or undo the change"],
    };
  });
}

/**
 * Advice on the cause of a deployment's failures, which its status does not record. To avoid reading the whole fleet,
 * it looks at one device: the device that caused the rollout's hold, or else the last device that failed.
 */
export async function causeAdvice({ metadata, spec, status }: FleetDeployment, fleet: FleetAccess): Promise<Advice[]> {
  const deviceId = status?.rollout?.hold?.device ?? status?.lastFailure?.device;
  if (!status?.failed || deviceId === undefined) return [];
  const { uid } = resourceIdentity(metadata);
  const found = (await fleet.deployments({ deviceId })).found.find(({ deploymentId }) => deploymentId === uid);
  if (found === undefined || isReportOutdated(found)) return [];
  const { phase, reason = "" } = reportedValue(found.status) ?? {};
  if (phase !== "failed" || !Object.hasOwn(WORKLOAD_HELP, reason)) return [];
  // Failing containers are already covered by other advice in the deployment's description.
  if (reason === "ContainerFailed" || reason === "RolledBack") return [];
  const advice = { code: "DeploymentFailed", problem: `${deviceId} cannot run it because of ${reason}` };
  if (reason !== "SecretMissing") {
    return [{ ...advice, steps: stepsOn(deviceId, WORKLOAD_HELP[reason] ?? INSPECT_CONTAINERS) }];
  }
  const delivered = found.entry?.document.values?.secrets;
  const unset = namedBy(spec.podmanV0).secrets.filter((name) => memberOf(delivered, name) === undefined);
  // If the secret is missing because somebody removed it, other advice covers that and names the secret's owner.
  if (status.valueChange?.action === "removed" && unset.includes(status.valueChange.name)) return [];
  const { groups = [] } = (await fleet.store.get("Device", deviceId))?.spec ?? {};
  return [{ ...advice, steps: missingSecretSteps(unset, spec.allowedGroups.filter((one) => groups.includes(one))) }];
}
