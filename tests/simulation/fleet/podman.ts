/**
 * The fake Podman of a device, on which downloads take time and containers show the flaws of their images.
 *
 * @module
 */
import type { PullOptions } from "../../../agent/podman/port.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { contentIn, type Deployment, deploymentOfImage, type Flaw, isTypo, type Traits } from "./changes.ts";
import { TickClock } from "./tick_clock.ts";

/** What Podman needs of its device. `machine.ts` describes each member. */
export interface Hardware {
  readonly traits: Traits;
  readonly hasNetwork: boolean;
  readonly canDownload: boolean;
  readonly isUnhealthy: boolean;
  flawOf(content: number): Flaw | undefined;
}

export interface Container {
  readonly id: string;
  readonly kind: Deployment;
  readonly content: number;
}

interface Observer {
  nowMs(): number;
  onPull(kind: Deployment, content: number): void;
  /** @param survives False if it has exited at once */
  onStart(container: Container, survives: boolean): void;
}

export class Podman extends FakeEngine {
  /** The clock of the agent process that makes the calls. */
  clock: TickClock;
  readonly #hardware: Hardware;
  readonly #observer: Observer;
  /** By image. A download that was interrupted goes on where it stopped. */
  readonly #downloadEndsAtMs = new Map<string, number>();

  constructor(hardware: Hardware, observer: Observer) {
    super();
    this.#hardware = hardware;
    this.#observer = observer;
    this.clock = new TickClock(() => observer.nowMs());
    // An older agent gets no secret delivered, so somebody has created it on the device.
    if (hardware.traits.isOld) this.secrets.add("key");
  }

  override async pull(image: string, signal: AbortSignal, options?: PullOptions): Promise<string> {
    const [{ clock }, hardware, content] = [this, this.#hardware, contentIn(image)];
    this.#observer.onPull(deploymentOfImage(image), content);
    const endsAtMs = this.#downloadEndsAtMs.get(image) ?? clock.nowMs() + hardware.traits.installS * 1_000;
    this.#downloadEndsAtMs.set(image, endsAtMs);
    while (clock.nowMs() < endsAtMs || !hardware.hasNetwork) await clock.sleep(0, signal);
    this.#downloadEndsAtMs.delete(image);
    const isThere = hardware.canDownload && hardware.flawOf(content)?.symptom !== "unavailable";
    this.registry.set(image, isThere ? "image" : { error: "manifest unknown" });
    return await super.pull(image, signal, options);
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    this.#run(id);
  }

  override boot(): void {
    super.boot();
    for (const { id, phase } of this.all) if (phase === "running") this.#run(id);
  }

  /** The container of a deployment that runs now. */
  running(kind: Deployment): Container | undefined {
    return this.all.filter(({ phase }) => phase === "running").map(({ id }) => this.#describe(id))
      .find((container) => container.kind === kind);
  }

  has(kind: Deployment): boolean {
    return this.all.some(({ id }) => this.#describe(id).kind === kind);
  }

  checkHealth(): void {
    for (const { health, id, phase } of this.all) {
      const isSick = this.#hardware.isUnhealthy && this.#describe(id).kind === "deployment";
      const result = isSick ? "unhealthy" : "healthy";
      if (phase === "running" && health !== null && health !== result) this.alter(id, { health: result });
    }
  }

  protected override clockS(): number {
    return Math.floor(this.#observer.nowMs() / 1_000);
  }

  #run(id: string): void {
    const container = this.#describe(id);
    const secrets = this.specOf(id).secrets?.map(({ name }) => new TextDecoder().decode(this.secretValues.get(name)));
    const exits = this.#hardware.flawOf(container.content)?.symptom === "neverStarts" || secrets?.some(isTypo);
    if (exits) this.exit(id, 1);
    this.checkHealth();
    this.#observer.onStart(container, !exits);
  }

  #describe(id: string): Container {
    const { image } = this.specOf(id);
    return { id, kind: deploymentOfImage(image), content: contentIn(image) };
  }
}
