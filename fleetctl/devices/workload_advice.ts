/**
 * What the person on call does next about the deployments of a device.
 *
 * @module
 */
import type { Advice } from "../advice.ts";
import type { DeviceView } from "./device_view.ts";

/** What helps where no look at the containers does, and whether the device tries again by itself meanwhile. */
const HELP: Readonly<Record<string, { readonly steps: readonly string[]; readonly triesAgain?: true }>> = {
  PodmanDisabled: {
    steps: [
      'on the device: set "podman": {"enabled": true} in /etc/harmony-fleet/agent.json, then systemctl restart fleet-agent',
      "or place the deployment on other devices",
    ],
  },
  UnknownWorkload: { steps: ["upgrade its agent: fleetctl apply -f RELEASE.yaml"] },
  InvalidWorkload: {
    steps: ["change the deployment: fleetctl apply --dry-run -f DEPLOYMENT.yaml names what is wrong"],
  },
  SecretMissing: { steps: ["on the device, as the agent's user: podman secret create NAME FILE"], triesAgain: true },
};
const LOOK = { steps: ["on the device, as the agent's user: podman ps --all; podman logs NAME"], triesAgain: true };

/**
 * An advice for each deployment that the device cannot run as it is.
 *
 * @param view Everything that is known of the device
 */
export function workloadAdvice({ deployments }: DeviceView): Advice[] {
  return deployments.found.flatMap(({ deploymentId, status, told }): Advice[] => {
    if (status.kind !== "value" || status.value.phase !== "failed") return [];
    const { containers, error, name = deploymentId, reason } = status.value;
    const failed = containers.filter(({ state }) => state === "failed").map((container) => container.name);
    const which = failed.length === 0 ? "" : ` (${failed.join(", ")})`;
    const said = error ?? reason;
    const { steps, triesAgain } = HELP[reason ?? ""] ?? LOOK;
    const again = triesAgain === true ? ", and tries again by itself" : "";
    return [{
      code: "DeploymentFailed",
      problem: `It cannot run ${name}${which} as it is${again}${said === undefined ? "" : `: ${said}`}`,
      steps: [
        ...(told.kind === "absent" ? [] : [`fleetctl describe deployment ${name}   # whether others fail too`]),
        ...steps,
      ],
    }];
  });
}
