/**
 * Works out why a deployment has not reached a device yet. The device's status does not say: it explains delays only
 * for agent releases.
 *
 * @module
 */
import type { FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { shell } from "../../../lib/shell_command.ts";
import { deploymentChange } from "../../deployments/staged_deployment.ts";
import type { Advice } from "../../display/blocks.ts";
import { isAwaited } from "../../display/waiting_text.ts";
import { commandStep, rolloutAction } from "../../display/suggestions.ts";
import { isWithCanaries } from "../../rollout/conditions.ts";
import { cohortName } from "../../rollout/target.ts";
import { windowOf } from "../../windows/waiting.ts";
import type { DeviceDetails } from "../description/sections.ts";

const AWAITED = {
  Paused: "is paused",
  DeploymentHeld: "is held",
  WaitingForWindow: "waits for its change window",
  WaitingForCanaries: "waits for its canaries",
  WaitingForWave: "waits for an earlier wave",
  Queued: "waits for a free slot",
};

export function awaitedDeployments(details: DeviceDetails): Advice[] {
  const { deployments: { problem }, placed } = details;
  if (problem !== undefined) return [];
  return placed.flatMap((deployment) => {
    const code = whyNotSent(deployment, details);
    if (code === undefined) return [];
    const { name } = deployment.metadata;
    const step = code === "Paused"
      ? commandStep("resume it", rolloutAction("deployment", "resume", name))
      : commandStep("see its progress", shell`fleetctl deployment status ${name}`);
    return {
      code,
      problem: `Deployment ${name} ${AWAITED[code]}, so this device does not have its latest spec`,
      steps: [step],
    };
  });
}

/** Why a rollout has not sent the current workload to one of its targets, as far as the deployment's status shows. */
function whyNotSent(deployment: FleetDeployment, { deployments: { found }, device, nowMs }: DeviceDetails) {
  const { metadata, spec, status: { rollout } = {} } = deployment;
  const { identity } = deploymentChange(deployment);
  const { entry } = found.find(({ deploymentId }) => deploymentId === resourceIdentity(metadata).uid) ?? {};
  if (entry?.identity === identity) return undefined;
  if (spec.paused) return "Paused";
  if (rollout?.identity !== identity) return undefined;
  if (rollout.hold !== undefined) return "DeploymentHeld";
  // Blame the change window only if this device's own window is closed. The rollout's status is not enough to tell,
  // because the rollout could be waiting for devices in another time zone.
  const isWindowClosed = (windowOf(spec, device, nowMs)?.opensMs ?? Infinity) > nowMs;
  if (isWindowClosed && isAwaited(deployment, "Window", "CanariesOffInWindow")) return "WaitingForWindow";
  if (isWithCanaries(rollout)) return "WaitingForCanaries";
  const wave = rollout.waves?.find(({ cohort }) => cohort === cohortName(device.status?.arch));
  const hasRoom = wave?.size === undefined || (wave.started ?? 0) < wave.size;
  if (hasRoom && spec.maxInFlight !== undefined) return "Queued";
  return wave?.size === undefined ? undefined : "WaitingForWave";
}
