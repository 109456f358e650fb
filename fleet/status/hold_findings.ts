/**
 * Findings about a rollout that has stopped by itself, in the same words for releases and deployments.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { workloadVersion } from "../../contracts/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import type { RolloutHold } from "../../contracts/rollout.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../conditions.ts";
import { counted } from "../display/format.ts";
import { dyingText, holdInForce } from "../rollout/conditions.ts";
import { isDyingHold } from "../rollout/survival.ts";
import type { Finding } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";

type Staged = AgentRelease | FleetDeployment;

const WORDS = {
  AgentRelease: { noun: "release", held: "ReleaseHeld", dying: "ReleaseDying" },
  FleetDeployment: { noun: "deployment", held: "DeploymentHeld", dying: "DeploymentDying" },
} as const;

/** Such as `Version 1.2.0`. */
export function changeTitle(resource: Staged): string {
  return resource.kind === "AgentRelease"
    ? `Version ${resource.spec.version}`
    : `Workload ${workloadVersion(resource.spec.podmanV0)}`;
}

function succeededOn(resource: Staged): number {
  return (resource.kind === "AgentRelease" ? resource.status?.current : resource.status?.ready) ?? 0;
}

export function holdOn(resource: Staged): RolloutHold | undefined {
  return holdInForce(resource.status?.rollout, succeededOn(resource), resource.status?.targets ?? 0);
}

/** The end of a finding's `next`; empty if there is nothing to go back to. */
export function undoHint({ kind, metadata }: Staged, { undoable }: FleetView): string {
  return undoable.has(metadata.uid)
    ? `; '${shell`fleetctl ${WORDS[kind].noun} undo ${metadata.name}`}' takes it back`
    : "";
}

/** @param failures What is known about the devices on which the change has failed */
export function holdFinding(resource: Staged, view: FleetView, failures: readonly string[]): Finding | undefined {
  const { metadata: { name }, status } = resource;
  const { dying, held, noun } = WORDS[resource.kind];
  const [hold, title, subject] = [holdOn(resource), changeTitle(resource), `${noun}/${name}`];
  const [proceed, undo] = [shell`fleetctl ${noun} proceed ${name}`, undoHint(resource, view)];
  const describe = shell`fleetctl describe ${noun} ${name}`;
  if (hold === undefined) {
    return !status?.rollout?.dying ? undefined : {
      code: dying,
      // They are one or two, or it will be clear within a minute whether an outage hit them.
      urgent: false,
      subject,
      what: `${title} may not work`,
      why: [dyingText(status.rollout.dying), ...failures],
      since: undefined,
      next: `It does not count as a success until they recover${undo}`,
      command: shell`fleetctl ${noun} devices ${name}`,
    };
  }
  const common = { subject, since: conditionOf(resource, "Held")?.lastTransitionTime };
  const why = [`${hold.reason}: ${hold.message}`, ...failures];
  if (!isDyingHold(hold)) {
    // It has stopped by itself and has done little harm, which is why nobody needs to get up.
    return {
      ...common,
      code: held,
      urgent: false,
      what: `${title} is held at ${succeededOn(resource)} of ${counted(status?.targets ?? 0, "device")}`,
      why,
      next: `No more devices get it until the cause is gone, or someone runs '${proceed}'${undo}`,
      command: describe,
    };
  }
  const isSilent = hold.reason === "DevicesSilent";
  return {
    ...common,
    code: dying,
    urgent: true,
    what: `${title} is held: devices ${isSilent ? "fall silent" : "keep restarting or failing"} after they take it`,
    why: why.toSpliced(1, 0, `One of them is ${hold.device}`),
    next: isSilent
      ? `No more devices get it until these are heard from again; if they were only switched off, run '${proceed}'`
      : "No more devices get it, but those that have it keep it until someone takes it back",
    command: undo === "" ? describe : shell`fleetctl ${noun} undo ${name}`,
  };
}
