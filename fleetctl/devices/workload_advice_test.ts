import { assertEquals } from "@std/assert";
import type { DeploymentReason } from "../../contracts/fleet_deployment.ts";
import { ago } from "../../tests/fakes/memory_fleet.ts";
import type { DeviceView } from "./device_view.ts";
import { workloadAdvice } from "./workload_advice.ts";

const UID = "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11";

/** What is advised about one deployment that failed for a reason. */
function adviceFor(reason: DeploymentReason): { readonly problem: string; readonly step: string | undefined } {
  const value = {
    schema: 1,
    deviceId: "d1",
    deploymentId: UID,
    name: "web",
    phase: "failed",
    reason,
    containers: [],
    since: ago(1_000),
    updatedAt: ago(1_000),
  } as const;
  const found = [{ deviceId: "d1", deploymentId: UID, told: { kind: "absent" }, status: { kind: "value", value } }];
  const [advice] = workloadAdvice({ deployments: { found } } as unknown as DeviceView);
  return { problem: advice?.problem ?? "", step: advice?.steps[0] };
}

Deno.test("workloadAdvice() names the setting, the agent, the document or the secret, where a look at Podman is no help", () => {
  const cases: readonly [DeploymentReason, string, boolean][] = [
    [
      "PodmanDisabled",
      'on the device: set "podman": {"enabled": true} in /etc/harmony-fleet/agent.json, then systemctl restart fleet-agent',
      false,
    ],
    ["UnknownWorkload", "upgrade its agent: fleetctl apply -f RELEASE.yaml", false],
    [
      "InvalidWorkload",
      "change the deployment: fleetctl apply --dry-run -f DEPLOYMENT.yaml names what is wrong",
      false,
    ],
    ["SecretMissing", "on the device, as the agent's user: podman secret create NAME FILE", true],
    ["StartFailed", "on the device, as the agent's user: podman ps --all; podman logs NAME", true],
  ];
  for (const [reason, step, triesAgain] of cases) {
    const { problem, step: first } = adviceFor(reason);
    assertEquals([first, problem.includes("tries again by itself")], [step, triesAgain], reason);
  }
});
