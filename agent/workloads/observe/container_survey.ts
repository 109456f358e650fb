/**
 * Inspects the agent's containers for details that Podman's container list omits: anonymous volumes, image digests and
 * damage from a power failure. Each container is inspected once per agent process. That is safe because a container's
 * volumes never change, and a power failure restarts the agent too.
 *
 * The exit status of a damaged container is kept after its removal, so that a finished one-off job does not run again.
 *
 * @module
 */
import { accepts } from "../../../contracts/core/codec.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import { ignoreRefusal, isOtherRefusal } from "../../podman/engine_error.ts";
import type { AnonymousVolume, ContainerEngine, EngineContainer } from "../../podman/port.ts";
import { labelsOf, type Ownership, ownershipOf, podmanName } from "../container_labels.ts";
import { type EndedJob, endedJob } from "../kept_workloads.ts";
import { type Inspection, slotKey, type SlotPlan } from "../plan/plan_slots.ts";
import type { AnonymousVolumes } from "./anonymous_volumes.ts";

type Engine = Pick<ContainerEngine, "imageStore" | "inspect">;

export class ContainerSurvey {
  readonly #engine: Engine;
  readonly #deviceId: string;
  /** The result of each container's inspection, keyed by container ID. */
  readonly #inspections = new Map<string, Inspection>();
  /** The digest of each container's image, keyed by container ID; null if Podman reported none. */
  readonly #digests = new Map<string, string | null>();
  readonly #volumes: AnonymousVolumes;
  /** The exit statuses of damaged containers, keyed by deployment id and container name. */
  readonly #endedJobs = new Map<string, EndedJob>();
  /** The errors from failed inspections, keyed by deployment id and container name. */
  readonly #failures = new Map<string, unknown>();
  /** IDs of containers that Podman has refused to remove. */
  readonly #stuck = new Set<string>();

  constructor(engine: Engine, deviceId: string, volumes: AnonymousVolumes) {
    this.#engine = engine;
    this.#volumes = volumes;
    this.#deviceId = deviceId;
  }

  /** Loads the exit statuses of finished containers that the agent saved before it restarted. */
  restore(jobs: readonly EndedJob[]): void {
    for (const job of jobs) this.#rememberJob(job);
  }

  /** The exit statuses of damaged containers, which the agent saves so that they survive its restart. */
  get endedJobs(): EndedJob[] {
    return [...this.#endedJobs.values()];
  }

  /**
   * Returns the saved exit status of a damaged container, so that a finished job does not run again. The result looks
   * like an exited container. `key` is `<deployment id>/<container name>`.
   */
  endedJobOf(key: string): EngineContainer | undefined {
    const job = this.#endedJobs.get(key);
    return job && { ...job, id: "", imageId: "", phase: "exited", state: "exited", health: null };
  }

  #rememberJob(job: EndedJob): void {
    const owner = ownershipOf(this.#deviceId, job);
    if (owner === null || this.#endedJobs.size >= DEVICE_CONTAINERS_MAX) return;
    const { exitCode, exitedAtS, name, startedAtS } = job;
    const kept = { name, labels: labelsOf(owner), startedAtS, exitedAtS, exitCode };
    if (accepts(endedJob, kept)) this.#endedJobs.set(slotKey(owner.deploymentId, owner.container), kept);
  }

  /** Inspects the agent's containers that are new in a listing. @throws `E_ENGINE_UNREACHABLE` */
  async update(containers: readonly EngineContainer[], onProgress: () => void, signal: AbortSignal): Promise<void> {
    const ids = new Set(containers.map(({ id }) => id));
    for (const id of this.#inspections.keys()) if (!ids.has(id)) this.#inspections.delete(id);
    for (const id of this.#digests.keys()) if (!ids.has(id)) this.#digests.delete(id);
    for (const id of this.#stuck.difference(ids)) this.#stuck.delete(id);
    this.#failures.clear();
    const own = containers.flatMap((container) => {
      const owner = ownershipOf(this.#deviceId, container);
      if (owner === null) return [];
      const key = slotKey(owner.deploymentId, owner.container);
      return [{ container, key, owner, isInService: container.name === podmanName(owner) }];
    });
    const intactImages = new Set<string>();
    // A half-finished update can leave both an active container and its replacement. Process the active one last, so
    // that its volumes are the ones remembered.
    for (const { container, key, owner } of own.sort((a, b) => Number(a.isInService) - Number(b.isInService))) {
      onProgress();
      this.#endedJobs.delete(key);
      try {
        const inspection = this.#inspections.get(container.id) ?? await this.#inspect(container, intactImages, signal);
        this.#inspections.set(container.id, inspection);
        this.#volumes.remember(owner, inspection.volumes);
        if (inspection.damage !== null && container.phase === "exited") this.#rememberJob(container);
        await this.#readDigest(container, signal);
      } catch (error) {
        ignoreRefusal(error);
        this.#failures.set(key, error);
      }
    }
  }

  async #inspect(
    { id, imageId }: EngineContainer,
    intactImages: Set<string>,
    signal: AbortSignal,
  ): Promise<Inspection> {
    const { isDamaged, volumes } = await this.#engine.inspect(id, signal);
    if (isDamaged) return { volumes, damage: "container" };
    if (imageId !== "" && !intactImages.has(imageId) && await this.#isImageDamaged(imageId, signal)) {
      return { volumes, damage: "image" };
    }
    intactImages.add(imageId);
    return { volumes, damage: null };
  }

  async #readDigest({ id, imageId }: EngineContainer, signal: AbortSignal): Promise<void> {
    if (imageId === "" || this.#digests.has(id)) return;
    this.#digests.set(id, await this.#engine.imageStore.imageDigest(imageId, signal).catch(ignoreRefusal) ?? null);
  }

  digestOf(id: string): string | undefined {
    return this.#digests.get(id) ?? undefined;
  }

  /**
   * Whether an image is damaged or missing. If Podman refuses the check, the image counts as intact. Otherwise a
   * lasting refusal would keep the agent from ever replacing the container.
   */
  async #isImageDamaged(imageId: string, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#engine.imageStore.imageId(imageId, signal) === null;
    } catch (error) {
      if (!isOtherRefusal(error)) throw error;
      return false;
    }
  }

  /**
   * Records a new container's anonymous volumes right away. If the container fails to start, its replacement reuses
   * them.
   */
  async recordCreation(owner: Ownership, id: string): Promise<void> {
    try {
      const { volumes } = await this.#engine.inspect(id);
      this.#inspections.set(id, { volumes, damage: null });
      this.#volumes.remember(owner, volumes);
    } catch (error) {
      // Ignoring the failure is safe, because the next call to `update` inspects the container again.
      if (!isFleetError(error)) throw error;
    }
  }

  recordRefusedRemoval(id: string): void {
    this.#stuck.add(id);
  }

  resistsRemoval(id: string): boolean {
    return this.#stuck.has(id);
  }

  inspectionOf(id: string): Inspection | undefined {
    return this.#inspections.get(id);
  }

  /**
   * Returns the anonymous volumes that a container passes on to its replacement.
   *
   * @throws `E_ENGINE_*` if the container could not be inspected, because the list might then be incomplete
   */
  volumesOf(owner: Ownership): AnonymousVolume[] {
    const key = slotKey(owner.deploymentId, owner.container);
    if (this.#failures.has(key)) throw this.#failures.get(key);
    return this.#volumes.inheritedBy(owner);
  }

  /** Forgets the saved exit statuses, except those of the planned containers in `slots`. */
  keepOnly(slots: readonly SlotPlan[]): void {
    const keys = new Set(slots.map(({ key }) => key));
    for (const key of this.#endedJobs.keys()) if (!keys.has(key)) this.#endedJobs.delete(key);
  }
}
