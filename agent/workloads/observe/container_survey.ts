/**
 * What Podman's list does not show about the agent's containers: their anonymous volumes, their images' digests, and
 * whether a power failure has damaged them. Each container is inspected once per process, because its volumes never
 * change and the agent does not outlive a power failure.
 *
 * The result of a damaged job is remembered after its container is removed, so that the job does not run again.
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

type Engine = Pick<ContainerEngine, "imageDigest" | "imageId" | "inspect">;

export class ContainerSurvey {
  readonly #engine: Engine;
  readonly #deviceId: string;
  /** The result of each container's inspection, keyed by container ID. */
  readonly #inspections = new Map<string, Inspection>();
  /** The digest of each container's image, keyed by container ID; null if Podman reported none. */
  readonly #digests = new Map<string, string | null>();
  readonly #volumes: AnonymousVolumes;
  /** The damaged containers that have exited, keyed by slot. */
  readonly #endedJobs = new Map<string, EndedJob>();
  /** Why a container of a slot could not be inspected. */
  readonly #failures = new Map<string, unknown>();
  /** IDs of containers that Podman has refused to remove. */
  readonly #stuck = new Set<string>();

  constructor(engine: Engine, deviceId: string, volumes: AnonymousVolumes) {
    this.#engine = engine;
    this.#volumes = volumes;
    this.#deviceId = deviceId;
  }

  /** Restores what the previous agent process saved. */
  restore(jobs: readonly EndedJob[]): void {
    for (const job of jobs) this.#rememberJob(job);
  }

  /** The jobs to save for the next agent process. */
  get endedJobs(): EndedJob[] {
    return [...this.#endedJobs.values()];
  }

  /** A slot's last container, if that was damaged and had exited. */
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
    // The container in service comes last, so that its volumes win over those of an unfinished replacement.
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
    this.#digests.set(id, await this.#engine.imageDigest(imageId, signal).catch(ignoreRefusal) ?? null);
  }

  digestOf(id: string): string | undefined {
    return this.#digests.get(id) ?? undefined;
  }

  /**
   * Whether an image is damaged or missing. If Podman refuses the check, the image counts as intact. The refusal may
   * last, and must not block a replacement.
   */
  async #isImageDamaged(imageId: string, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#engine.imageId(imageId, signal) === null;
    } catch (error) {
      if (!isOtherRefusal(error)) throw error;
      return false;
    }
  }

  /** Notes the volumes of a container that was just created, so that another try reuses them if this one fails. */
  async recordCreation(owner: Ownership, id: string): Promise<void> {
    try {
      const { volumes } = await this.#engine.inspect(id);
      this.#inspections.set(id, { volumes, damage: null });
      this.#volumes.remember(owner, volumes);
    } catch (error) {
      // The next `update` inspects the container.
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

  /** The volumes that a slot's next container inherits. @throws `E_ENGINE_*` if some of them may be unknown */
  volumesOf(owner: Ownership): AnonymousVolume[] {
    const key = slotKey(owner.deploymentId, owner.container);
    if (this.#failures.has(key)) throw this.#failures.get(key);
    return this.#volumes.inheritedBy(owner);
  }

  /** Forgets the ended jobs of all slots except these. */
  keepOnly(slots: readonly SlotPlan[]): void {
    const keys = new Set(slots.map(({ key }) => key));
    for (const key of this.#endedJobs.keys()) if (!keys.has(key)) this.#endedJobs.delete(key);
  }
}
