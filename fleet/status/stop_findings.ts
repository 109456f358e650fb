/**
 * Reports the deployments whose containers were killed at their stop timeout, or would be at a shutdown.
 *
 * @module
 */
import { recentKills, SHORT_SHUTDOWN_WAIT_S } from "../deployments/cut_stops.ts";
import { ageOf, counted } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { type Finding, suggest } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";

export function* stopFindings(view: FleetView, nowMs: number): Generator<Finding> {
  for (const [name, { status }] of view.deployments) {
    const common = { urgent: false, subject: `deployment/${name}`, since: undefined };
    const kills = recentKills(status, nowMs);
    if (kills !== undefined) {
      yield {
        ...common,
        code: "ContainerKilled",
        what: `A container did not stop in time and was killed on ${counted(kills.devices, "device")}`,
        why: [`It has lost any unsaved work, most recently on ${kills.lastDevice}, ${ageOf(kills.lastAt, nowMs)} ago`],
        next:
          "This finding ends after a week, or once the container has stopped in time or has a higher stopTimeoutSeconds",
        ...suggest(describeAction("device", kills.lastDevice)),
      };
    }
    const cut = status?.cutAtShutdown;
    if (cut !== undefined) {
      yield {
        ...common,
        code: "ShutdownCutsStops",
        what: `A reboot or shutdown would cut a container's stop short on ${counted(cut.devices, "device")}`,
        why: [`An older updater, such as that of ${cut.firstDevice}, waits only ${SHORT_SHUTDOWN_WAIT_S} seconds`],
        next:
          "Changes, restarts and exports give the container its whole time; a shutdown does once the updater is upgraded",
        ...suggest(describeAction("device", cut.firstDevice)),
      };
    }
  }
}
