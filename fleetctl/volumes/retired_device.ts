/**
 * Lets an export from a retired device wait until that device has removed the deployment. Just after `device replace`,
 * the application still runs there, and what it wrote after the export would never reach the successor.
 *
 * @module
 */
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { systemClock } from "../../lib/deadline.ts";
import { note } from "../render/terminal.ts";
import type { FleetctlWorld } from "../runner.ts";

/** How long an export waits for the removal, in ms. Each container of a stack may take 30 seconds to stop. */
const REMOVAL_WAIT_MS = 120_000;
const POLL_MS = 500;

/** Waits while the device reports the deployment. It gives up in the end, so that an export needs no operator. */
export async function awaitRemoval(
  { deployment, deviceId }: { readonly deployment: string; readonly deviceId: string },
  fleet: FleetAccess,
  { signal, terminal }: Pick<FleetctlWorld, "signal" | "terminal">,
): Promise<void> {
  const isReported = async () => {
    const statuses = (await fleet.deploymentStatuses([deviceId])).found.get(deviceId) ?? [];
    return statuses.some(({ name }) => name === deployment);
  };
  if (!await isReported()) return;
  await note(terminal, `${deviceId} is retired; waiting until it has removed the containers of ${deployment}`);
  const deadlineMs = systemClock.monotonicMs() + REMOVAL_WAIT_MS;
  do {
    await systemClock.sleep(POLL_MS, signal);
  } while (systemClock.monotonicMs() < deadlineMs && await isReported());
}
