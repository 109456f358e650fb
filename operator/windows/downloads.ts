/**
 * Devices download images ahead of their change window (the hours in which changes are allowed). To protect the
 * network, this module lets at most `maxInFlight` devices download at once.
 *
 * @module
 */
import type { WindowStatus } from "../../contracts/deployments/change_window.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { nextDownloads, waitsOf, windowStatusOf } from "../../fleet/windows/outlook.ts";
import type { WindowStanding } from "../../fleet/windows/waiting.ts";

export class Downloads {
  readonly #enqueueDevice: (id: string) => void;
  /** The devices that may begin to download, by the deployment's name. */
  readonly #admitted = new Map<string, ReadonlySet<string>>();

  constructor(enqueueDevice: (id: string) => void) {
    this.#enqueueDevice = enqueueDevice;
  }

  mayBegin({ metadata, spec }: FleetDeployment, deviceId: string): boolean {
    return spec.maxInFlight === undefined || this.#admitted.get(metadata.name)?.has(deviceId) === true;
  }

  /**
   * Allows more devices to download images in advance. Call it after each step of the deployment's rollout.
   *
   * @returns a summary of the devices that are waiting for their change window
   */
  review(
    { metadata: { name }, spec }: FleetDeployment,
    standings: ReadonlyMap<string, WindowStanding>,
    nowMs: number,
  ): WindowStatus | undefined {
    const waits = waitsOf(standings);
    const before = this.#admitted.get(name);
    const ids = spec.maxInFlight === undefined ? [] : nextDownloads(waits, spec.maxInFlight, nowMs);
    if (ids.length === 0) this.#admitted.delete(name);
    else this.#admitted.set(name, new Set(ids));
    for (const id of ids) if (!before?.has(id)) this.#enqueueDevice(id);
    return windowStatusOf(waits);
  }
}
