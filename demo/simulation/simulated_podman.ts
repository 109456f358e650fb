/**
 * The Podman of a demo's device. It has every image, and its containers are records in memory that run nothing.
 *
 * @module
 */
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";

/** The log of every container, in Podman's format. */
export function containerLog(at: Date): string {
  return `${at.toISOString()} stdout F Podman is simulated in the demo: this container runs nothing\n`;
}

export class SimulatedPodman extends FakeEngine {
  override pull(image: string, signal: AbortSignal): Promise<string> {
    this.registry.set(image, "image");
    return super.pull(image, signal);
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    this.#checkHealth(id);
  }

  override boot(): void {
    super.boot();
    for (const { id } of this.all) this.#checkHealth(id);
  }

  protected override clockS(): number {
    return Math.floor(Date.now() / 1_000);
  }

  #checkHealth(id: string): void {
    if (this.specOf(id).healthCheck !== undefined) this.check(id);
  }
}
