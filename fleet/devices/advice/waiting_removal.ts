/**
 * Explains why a device removes no deployment yet. `firstGeneration()` of `fleet/deployments/desired_plan.ts` has the rule.
 *
 * @module
 */
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { shell } from "../../../lib/shell_command.ts";
import type { Advice } from "../../display/blocks.ts";
import { commandStep } from "../../display/suggestions.ts";
import { reportedValue } from "../../ports/fleet_access.ts";
import type { DeviceDetails } from "../description/sections.ts";

/** Names the deployments that a device must receive, and report on, before it removes any other. */
export function waitingRemovalAdvice(
  { deployments: { found, isUncounted }, placed }: DeviceDetails,
): Advice | undefined {
  if (!isUncounted) return undefined;
  const targeting = new Map(placed.map(({ metadata }) => [resourceIdentity(metadata).uid, metadata.name]));
  const answered = found.filter(({ desired, status }) => desired.kind !== "absent" && status.kind !== "absent");
  const awaited = [...targeting].flatMap(([uid, name]) => answered.some((one) => one.deploymentId === uid) ? [] : name);
  const kept = found.filter(({ deploymentId, desired }) => desired.kind === "absent" && !targeting.has(deploymentId))
    .flatMap(({ status }) => reportedValue(status)?.name ?? []).filter((name) => !awaited.includes(name));
  const [first] = awaited;
  if (first === undefined) return undefined;
  // A restarted agent does not report what it has no entry for, so the device may keep more than its reports show.
  const effect = kept.length === 0 ? "removes no deployment" : `keeps ${kept.join(", ")}, and removes no deployment,`;
  return {
    code: "RemovalsWait",
    problem: `The device ${effect} until it has received ${awaited.join(", ")}`,
    steps: [commandStep("see its progress", shell`fleetctl deployment status ${first}`)],
  };
}
