/**
 * Remembers the anonymous volumes of the agent's containers, which Podman creates for an image's `VOLUME`. Volumes are
 * looked up by deployment name and container name, so a replacement container inherits them.
 *
 * A deployment may leave the device by mistake, such as through a mistyped label. So its volumes are deleted only if no
 * deployment of that name returns within 30 days. Those days are measured in the agent's running time, because a wrong
 * clock must not delete data.
 *
 * @module
 */
import { accepts } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { AnonymousVolume, ContainerEngine } from "../../podman/port.ts";
import type { Ownership } from "../container_labels.ts";
import type { DesiredState } from "../desired_state.ts";
import { KEPT_VOLUMES_MAX, type KeptVolume, keptVolume } from "../kept_workloads.ts";
import { slotKey } from "../plan/plan_slots.ts";

/** How long the volumes of a deployment that has left the device wait for its return, in hours. */
const VOLUMES_WAIT_HOURS = 30 * 24;
const HOUR_MS = 60 * 60_000;

interface Remembered extends Omit<KeptVolume, "isSpared" | "leftHours"> {
  /** When the volume is to be deleted, on the monotonic clock. Undefined while its deployment is on the device. */
  readonly endsMs?: number | undefined;
}

/**
 * Whether a volume belongs to a deployment, by name or by ID. The ID is needed for volumes that older agents recorded,
 * because they did not save the deployment's name.
 */
function isOfDeployment(volume: Remembered, deploymentId: string, name: string): boolean {
  return volume.deployment === name || volume.slot.startsWith(slotKey(deploymentId, ""));
}

function isOfContainer(volume: Remembered, { container, deployment, deploymentId }: Ownership): boolean {
  return isOfDeployment(volume, deploymentId, deployment) && volume.slot.endsWith(slotKey("", container));
}

export class AnonymousVolumes {
  readonly #engine: Pick<ContainerEngine, "removeVolume">;
  readonly #clock: Clock;
  readonly #log: Logger;
  /** The remembered volumes, newest last. */
  #volumes: readonly Remembered[] = [];

  constructor(engine: Pick<ContainerEngine, "removeVolume">, clock: Clock, log: Logger) {
    this.#engine = engine;
    this.#clock = clock;
    this.#log = log;
  }

  /** Restores the list of anonymous volumes that the previous agent process saved. */
  restore(volumes: readonly KeptVolume[]): void {
    const nowMs = this.#clock.monotonicMs();
    this.#volumes = volumes.map(({ isSpared, leftHours = VOLUMES_WAIT_HOURS, ...volume }) =>
      isSpared ? { ...volume, endsMs: nowMs + leftHours * HOUR_MS } : volume
    );
  }

  /** The list of anonymous volumes to save for the next agent process. */
  get kept(): KeptVolume[] {
    const nowMs = this.#clock.monotonicMs();
    return this.#volumes.map(({ endsMs, ...volume }): KeptVolume => {
      if (endsMs === undefined) return volume;
      return { ...volume, isSpared: true, leftHours: Math.max(0, Math.ceil((endsMs - nowMs) / HOUR_MS)) };
    }).filter((volume) => accepts(keptVolume, volume));
  }

  /** Notes the volumes of a container that exists. */
  remember(owner: Ownership, volumes: readonly AnonymousVolume[]): void {
    const slot = slotKey(owner.deploymentId, owner.container);
    for (const { name, target } of volumes) {
      const volume = { slot, deployment: owner.deployment, name, target };
      const index = this.#volumes.findLastIndex((known) => known.target === target && isOfContainer(known, owner));
      // Update a known volume in place, so that the saved file does not change with the order of Podman's list.
      this.#volumes = index < 0
        ? [...this.#volumes, volume].slice(-KEPT_VOLUMES_MAX)
        : this.#volumes.with(index, volume);
    }
  }

  /** The volumes that the next container with the same deployment name and container name inherits. */
  inheritedBy(owner: Ownership): AnonymousVolume[] {
    const own = this.#volumes.filter((volume) => isOfContainer(volume, owner));
    return [...new Map(own.map(({ name, target }) => [target, { name, target }])).values()];
  }

  /**
   * Schedules the deletion of the volumes whose deployment has left the device, and cancels it if the deployment has
   * returned. A deployment that stays keeps even its unused volumes, because an undo may bring back any container.
   *
   * @param entries All of the device's deployments
   */
  follow(entries: DesiredState["entries"]): void {
    const endsMs = this.#clock.monotonicMs() + VOLUMES_WAIT_HOURS * HOUR_MS;
    this.#volumes = this.#volumes.map((volume) => {
      const isWanted = entries.values().some(({ deploymentId, name }) => isOfDeployment(volume, deploymentId, name));
      return defined({ ...volume, endsMs: isWanted ? undefined : volume.endsMs ?? endsMs });
    });
  }

  /**
   * Deletes the volumes of deployments that left the device and have not returned in time.
   *
   * @throws `E_ENGINE_*`
   */
  async prune(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    for (const expired of this.#volumes.filter(({ endsMs = Infinity }) => endsMs <= nowMs)) {
      const { deployment, name: volume, target } = expired;
      if (await this.#engine.removeVolume(volume)) {
        this.#log.info("deleted a volume whose deployment has not returned", { deployment, volume, target });
      }
      this.#volumes = this.#volumes.filter((other) => other !== expired);
    }
  }
}
