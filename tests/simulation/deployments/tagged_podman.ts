/**
 * A fake Podman on which the image's tag decides what a container does:
 *
 * - `missing` cannot be pulled.
 * - `flaky` exits at once, and so does a container with `typo` in its tag, a secret or a variable.
 * - `crash` crashes 20 s after each start.
 *
 * @module
 */
import type { PullOptions } from "../../../agent/podman/port.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";

const CRASH_AFTER_MS = 20_000;

export function tagOf(image: string): string {
  return image.slice(image.lastIndexOf(":") + 1);
}

export class TaggedPodman extends FakeEngine {
  /** Each container that has run, as its tag, secrets and variables, such as `a+one`. A `-` says that none was left. */
  readonly past: string[] = [];
  /** The result of every health check. */
  health: "starting" | "healthy" | "unhealthy" = "healthy";
  readonly #clock: Clock;
  readonly #onStart: (tag: string) => void;
  #lastStartedId: string | undefined;
  #startedAtMs = 0;

  constructor(clock: Clock, onStart: (tag: string) => void) {
    super();
    this.#clock = clock;
    this.#onStart = onStart;
  }

  override pull(image: string, signal: AbortSignal, options?: PullOptions): Promise<string> {
    if (tagOf(image) !== "missing") this.registry.set(image, "image");
    return super.pull(image, signal, options);
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    const description = this.#describe(id);
    if (id !== this.#lastStartedId) this.past.push(description);
    this.#lastStartedId = id;
    this.#startedAtMs = this.#clock.monotonicMs();
    if (/flaky|typo/.test(description)) this.exit(id, 1);
    this.#checkHealth();
    this.#onStart(tagOf(this.specOf(id).image));
  }

  /** Crashes the running container, which Podman starts again at once. */
  crash(): void {
    for (const { id, phase } of this.all) if (phase === "running") this.restart(id);
    this.#startedAtMs = this.#clock.monotonicMs();
  }

  /** Pauses the containers or resumes them, as a person on the device can. */
  setPaused(isPaused: boolean): void {
    for (const { id } of this.all) {
      this.alter(id, isPaused ? { phase: "other", state: "paused" } : { phase: "running", state: "running" });
    }
  }

  /** Lets the containers do what is due by now. */
  tick(): void {
    const latest = this.past.at(-1) ?? "-";
    if (latest !== "-" && this.all.length === 0) this.past.push("-");
    if (latest.startsWith("crash") && this.#clock.monotonicMs() - this.#startedAtMs >= CRASH_AFTER_MS) this.crash();
    this.#checkHealth();
  }

  protected override clockS(): number {
    return Math.floor(this.#clock.nowMs() / 1_000);
  }

  #checkHealth(): void {
    for (const { health, id, phase } of this.all) {
      if (phase === "running" && health !== null) this.alter(id, { health: this.health });
    }
  }

  #describe(id: string): string {
    const { env, image, secrets = [] } = this.specOf(id);
    const values = secrets.map(({ name }) => new TextDecoder().decode(this.secretValues.get(name)));
    return [tagOf(image), ...values, ...Object.values(env)].filter((part) => part !== "").join("+");
  }
}
