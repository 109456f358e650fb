/**
 * Lets `fleetctl device replace` wait until a successor on hold has its images, while the old device still serves.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { canDownloadAhead } from "../../fleet/deployments/predecessor.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import type { Clock } from "../../lib/deadline.ts";
import { note, type Terminal } from "../render/terminal.ts";

const POLL_MS = 1_000;
/** How long the operator and the successor get to begin the downloads, in ms. No operator may be running. */
const BEGIN_WITHIN_MS = 15_000;

interface Waiting {
  readonly fleet: FleetAccess;
  readonly terminal: Terminal;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

/** Returns once no download is under way, or one of the two devices is offline. A failed download gets a warning. */
export async function awaitDownloads(from: string, to: string, waiting: Waiting): Promise<void> {
  const { clock, fleet, signal, terminal } = waiting;
  const beginsByMs = clock.monotonicMs() + BEGIN_WITHIN_MS;
  const served = (await fleet.deployments({ deviceId: from })).found.filter(({ entry }) => entry !== undefined);
  let hasTold = false;
  while (isWorthWaiting(await fleet.store.get("Device", from), await fleet.store.get("Device", to), fleet.nowMs())) {
    const { found } = await fleet.deployments({ deviceId: to });
    const downloads = served.map(({ deploymentId }) => found.find((one) => one.deploymentId === deploymentId))
      .filter((one) => one?.entry === undefined).map((one) => one && reportedValue(one.status)?.download);
    const isPulling = downloads.some((download) => download?.state === "pulling");
    if (!isPulling && (!downloads.includes(undefined) || clock.monotonicMs() >= beginsByMs)) {
      const error = downloads.find((download) => download?.state === "failed")?.error;
      if (error !== undefined) await note(terminal, `warning: ${to} cannot download an image yet: ${error}`);
      return;
    }
    if (isPulling && !hasTold) await note(terminal, `waiting for ${to} to download its images; ${from} keeps serving`);
    hasTold ||= isPulling;
    await clock.sleep(POLL_MS, signal);
  }
}

function isWorthWaiting(old: Device | null, successor: Device | null, nowMs: number): boolean {
  const areOnline = [old, successor].every((device) => device?.status?.liveness === "Online");
  return areOnline && old?.spec.retired === undefined && isOnHold(successor, nowMs) && canDownloadAhead(successor);
}
