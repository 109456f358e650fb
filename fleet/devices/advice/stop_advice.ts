/**
 * Tells which of a device's containers are stopping or slow to start, and which it had to kill.
 *
 * @module
 */
import { migrationAdvice } from "../../deployments/migration_advice.ts";
import type { Advice } from "../../display/blocks.ts";
import { age } from "../../display/format.ts";
import type { DeviceDetails } from "../description/sections.ts";

/** What to do about a container that was killed at its stop timeout. */
export const KILL_REMEDIES = [
  "if it needs more time, raise its stopTimeoutSeconds",
  "if it ignores the stop signal, set its stopSignal, or set init: true",
] as const;

export function stopAdvice({ deployments, nowMs }: Pick<DeviceDetails, "deployments" | "nowMs">): Advice[] {
  return deployments.found.flatMap(({ deploymentId, status }) => {
    if (status.kind !== "value") return [];
    const { killed = [], name = deploymentId, overdue, stopping = [], updatedAt } = status.value;
    // The device's clock may be wrong, so its times count from when the broker received the report.
    const fromNowMs = (instant: string) => Date.parse(instant) - Date.parse(updatedAt) + status.receivedAtMs - nowMs;
    return [
      ...stopping.map(({ container, until }): Advice => {
        const leftMs = fromNowMs(until);
        const end = `${new Date(nowMs + leftMs).toISOString().slice(0, 19)}Z`;
        const left = leftMs > 0 ? `in ${age(leftMs)}` : `${age(-leftMs)} ago`;
        return {
          code: "ContainerStopping",
          problem: `${name}/${container} is stopping, until ${end} (${left}) at the latest`,
          steps: ["wait: the container may finish its work until then, and is killed if it has not exited"],
        };
      }),
      ...overdue ? [migrationAdvice(name, status.value.deviceId)] : [],
      ...killed.map(({ at, container, stopTimeoutSeconds }): Advice => ({
        code: "ContainerKilled",
        problem: `${name}/${container} was killed ${age(-fromNowMs(at))} ago, because it had not ` +
          `stopped within its stopTimeoutSeconds of ${stopTimeoutSeconds}; any work that it had not saved is lost`,
        steps: [
          ...KILL_REMEDIES,
          "only the new container gets such a setting, so the change that brings it may kill the old one once more",
          "this notice ends when the container next stops in time, for example in a restart, or after a week",
        ],
      })),
    ];
  });
}
