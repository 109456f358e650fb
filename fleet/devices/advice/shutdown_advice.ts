/**
 * Warns of the containers whose stop a device's shutdown would cut short.
 *
 * @module
 */
import { cutAtShutdown, SHORT_SHUTDOWN_WAIT_S } from "../../deployments/cut_stops.ts";
import type { Advice } from "../../display/blocks.ts";
import type { DeviceDetails } from "../description/sections.ts";

export function shutdownAdvice({ device, placed }: DeviceDetails): Advice | undefined {
  const names = placed.flatMap(({ metadata, spec }) =>
    cutAtShutdown(spec.podmanV0, device.status).map((name) => `${metadata.name}/${name}`)
  );
  if (names.length === 0) return undefined;
  return {
    code: "ShutdownCutsStops",
    problem: `The updater is too old for the stopTimeoutSeconds of ${names.join(", ")}, so a reboot or shutdown ` +
      `waits only ${SHORT_SHUTDOWN_WAIT_S} seconds`,
    steps: ["upgrade the updater: see docs/guides/upgrading.md"],
  };
}
