/**
 * Warns of the containers whose stop a device's shutdown would cut short.
 *
 * @module
 */
import { LONG_STOPS_V1 } from "../../../contracts/updater/updater_protocol.ts";
import type { Advice } from "../../display/blocks.ts";
import type { DeviceDetails } from "../description/sections.ts";

/** How long the shutdown script of an updater without {@link LONG_STOPS_V1} waits for a container, in s. */
const SHORT_SHUTDOWN_WAIT_S = 60;

export function shutdownAdvice({ device, placed }: DeviceDetails): Advice | undefined {
  const capabilities = device.status?.capabilities;
  if (capabilities === undefined || capabilities.includes(LONG_STOPS_V1)) return undefined;
  const names = placed.flatMap(({ metadata, spec }) =>
    spec.podmanV0.containers.filter(({ stopTimeoutSeconds = 0 }) => stopTimeoutSeconds > SHORT_SHUTDOWN_WAIT_S)
      .map(({ name }) => `${metadata.name}/${name}`)
  );
  if (names.length === 0) return undefined;
  return {
    code: "ShutdownCutsStops",
    problem: `The updater is too old for the stopTimeoutSeconds of ${names.join(", ")}, so a reboot or shutdown ` +
      `waits only ${SHORT_SHUTDOWN_WAIT_S} seconds`,
    steps: ["upgrade the updater: see docs/guides/upgrading.md"],
  };
}
