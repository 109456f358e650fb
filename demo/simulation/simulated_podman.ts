/**
 * The Podman of a demo's device. Its containers are records in memory that run nothing. It has every image, but two
 * endings of a tag let a person see failures: `missing` cannot be pulled, and `broken` exits as soon as it starts.
 * A container with the restart policy `no` and no health check counts as a job, and succeeds at once.
 *
 * @module
 */
import type { EngineContainer } from "../../agent/podman/port.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";

const LOG_LINES = {
  working: "stdout F Podman is simulated in the demo: this container runs nothing",
  broken: "stderr F broken on purpose: this container exits with 1",
};

/** Writes the two logs that all containers share, in Podman's format. */
export async function writeContainerLogs(directory: string, at: Date): Promise<void> {
  for (const [kind, line] of Object.entries(LOG_LINES)) {
    await Deno.writeTextFile(`${directory}/${kind}-container.log`, `${at.toISOString()} ${line}\n`);
  }
}

export class SimulatedPodman extends FakeEngine {
  /** A container's name decides its share of a core, 0.5 to 10%, and its memory, 16 to 143 MiB. */
  override countersOf = ({ name }: EngineContainer) => {
    const seed = Number.parseInt(sha256Hex(name).slice(0, 4), 16);
    const atMs = Date.now();
    return { cpu: { usedMs: atMs * (5 + seed % 96) / 1_000, atMs }, memoryBytes: (16 + seed % 128) * 1_048_576 };
  };

  override pull(image: string, signal: AbortSignal): Promise<string> {
    if (!image.endsWith("missing")) this.registry.set(image, "image");
    return super.pull(image, signal);
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    this.#run(id);
    if (this.#isJob(id) && !this.#isBroken(id)) this.exit(id, 0);
  }

  override boot(): void {
    super.boot();
    for (const { id } of this.all) this.#run(id);
  }

  /** Which of the files of {@link writeContainerLogs} is a container's log. */
  logFileOf(directory: string, id: string): string {
    return `${directory}/${this.#isBroken(id) ? "broken" : "working"}-container.log`;
  }

  protected override clockS(): number {
    return Math.floor(Date.now() / 1_000);
  }

  #run(id: string): void {
    if (this.#isBroken(id)) this.exit(id, 1);
    else if (this.specOf(id).healthCheck !== undefined) this.check(id);
  }

  #isJob(id: string): boolean {
    const { healthCheck, restartPolicy } = this.specOf(id);
    return restartPolicy === "no" && healthCheck === undefined;
  }

  #isBroken(id: string): boolean {
    return this.specOf(id).image.endsWith("broken");
  }
}
