/**
 * The fake Podman of a device, on which downloads take time and containers show the flaws of their images.
 *
 * @module
 */
import type { EngineContainer, PullOptions } from "../../../agent/podman/port.ts";
import { memoize } from "../../../lib/memoize.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { contentIn, type Deployment, deploymentOfImage, type Flaw, isTypo, type Traits } from "./changes.ts";
import { type Part, partOf, PARTS } from "./stack.ts";
import { TickClock } from "./tick_clock.ts";

/** How long a health check with the default interval and retries fails before its container is unhealthy. */
const UNHEALTHY_AFTER_S = 90;

/** What Podman needs of its device. `machine.ts` describes each member. */
export interface Hardware {
  readonly traits: Traits;
  readonly hasNetwork: boolean;
  readonly canDownload: boolean;
  readonly isUnhealthy: boolean;
  flawOf(content: number): Flaw | undefined;
}

/** A deployment's only container, or the client of its stack. */
export interface Container {
  readonly id: string;
  readonly kind: Deployment;
  /** For a client, the content of the whole stack. */
  readonly content: number;
}

interface Described extends EngineContainer {
  readonly kind: Deployment;
  readonly part: Part;
  readonly tag: number;
}

interface Observer {
  nowMs(): number;
  /** An image is being downloaded. */
  onPull(image: string): void;
  /** A server or job starts. */
  onBegin(kind: Deployment, content: number): void;
  /**
   * A container has started, or a stack has got another content beneath its running client.
   *
   * @param survives False if it has exited at once
   */
  onStart(container: Container, survives: boolean): void;
}

export class Podman extends FakeEngine {
  /** The clock of the agent process that makes the calls. */
  clock: TickClock;
  readonly #hardware: Hardware;
  readonly #observer: Observer;
  /** By image. A download that was interrupted goes on where it stopped. */
  readonly #downloadEndsAtMs = new Map<string, number>();
  /** The tag of the last server that survived its start. Zero without a stack. */
  #serverTag = 0;
  /** The tag of the last job that has written to the volume. */
  #outputTag: number | undefined;
  /** The content with which the client was last reported. */
  #reportedContent = 0;

  constructor(hardware: Hardware, observer: Observer) {
    super();
    this.#hardware = hardware;
    this.#observer = observer;
    this.clock = new TickClock(() => observer.nowMs());
  }

  override async pull(image: string, signal: AbortSignal, options?: PullOptions): Promise<string> {
    const [{ clock }, hardware, content] = [this, this.#hardware, contentIn(image)];
    this.#observer.onPull(image);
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
    for (const container of this.#described) if (container.id === id) this.#run(container);
  }

  override boot(): void {
    super.boot();
    for (const container of this.#described) if (container.phase === "running") this.#run(container);
  }

  /** The container of a deployment that runs now. */
  running(kind: Deployment): Container | undefined {
    const found = this.#described.find((one) => one.kind === kind && one.part === "app" && one.phase === "running");
    return found && this.#withContent(found);
  }

  /** Lets a container of a deployment exit as the flaw of its content says, and restarts it. */
  crash(kind: Deployment): void {
    const client = this.running(kind);
    if (client === undefined) return;
    const { exitsWithZero } = this.#hardware.flawOf(client.content) ?? {};
    if (exitsWithZero === undefined) return this.restart(client.id);
    const running = this.#described.filter((one) => one.kind === kind && one.phase === "running");
    for (const { id, part } of running) if (part === exitsWithZero) this.restart(id, 1, 0);
  }

  /** Whether a deployment has a container, or one that this content has brought. */
  has(kind: Deployment, content?: number): boolean {
    return this.#described.some((container) => container.kind === kind && container.tag === (content ?? container.tag));
  }

  /** Whether the volume holds what another job than the installed one has written. */
  get hasForeignOutput(): boolean {
    return this.#outputTag !== undefined && this.has("deployment") && this.#outputTag !== this.#jobTag;
  }

  /** Lets the containers do what they do in one tick. */
  tick(): void {
    if (this.#serverTag > 0) this.#tickStack();
    this.#checkHealth();
  }

  protected override clockS(): number {
    return Math.floor(this.#observer.nowMs() / 1_000);
  }

  #tickStack(): void {
    const running = this.#described.filter(({ phase }) => phase === "running");
    for (const { id, part } of running) if (part === "migrate") this.exit(id, 0);
    const client = this.running("deployment");
    if (client === undefined) return;
    const isServed = running.some((container) => container.part === "db" && this.#isWarm(container));
    if (!isServed) this.restart(client.id);
    if (!isServed || client.content !== this.#reportedContent) this.#report(client, true);
  }

  #isWarm({ id, startedAtS }: Described): boolean {
    return Math.max(0, this.clockS() - startedAtS) >= Number(this.specOf(id).env.WARM_UP_S);
  }

  #checkHealth(): void {
    for (const { health, id, kind, phase, previousExitCode, startedAtS, tag } of this.#described) {
      const startS = previousExitCode === 0 ? this.#hardware.flawOf(tag)?.startsAgainInS : undefined;
      if (startS !== undefined && this.clockS() < startedAtS + startS) continue;
      const { afterS = 0, checkHangs, symptom } = this.#hardware.flawOf(tag) ?? {};
      const runsS = this.clockS() - startedAtS;
      const isSlow = symptom === "startsSlowly" && runsS < afterS;
      if (isSlow && (checkHangs || runsS < UNHEALTHY_AFTER_S)) continue;
      const isSick = isSlow || this.#hardware.isUnhealthy && kind === "deployment";
      const result = isSick ? "unhealthy" : "healthy";
      if (phase === "running" && health !== null && health !== result) this.alter(id, { health: result });
    }
  }

  #run(container: Described): void {
    const { id, kind, part, tag } = container;
    const exits = this.#exitsAtOnce(container);
    if (exits) this.exit(id, 1);
    this.#checkHealth();
    if (part === "app") return this.#report(this.#withContent(container), !exits);
    this.#observer.onBegin(kind, tag);
    if (part === "db" && !exits) this.#serverTag = tag;
    if (part === "migrate" && this.specOf(id).volumes.length > 0) this.#outputTag = tag;
  }

  /** Of the parts that a flawed change replaces, the last one fails, so that the earlier ones have run by then. */
  #exitsAtOnce({ id, kind, part, tag }: Described): boolean {
    const secrets = this.specOf(id).secrets?.map(({ name }) => new TextDecoder().decode(this.secretValues.get(name)));
    if (secrets?.some(isTypo)) return true;
    const laterParts: readonly Part[] = PARTS.slice(PARTS.indexOf(part) + 1);
    const isLast = !this.#described.some((one) =>
      one.kind === kind && one.tag === tag && laterParts.includes(one.part)
    );
    return isLast && this.#hardware.flawOf(tag)?.symptom === "neverStarts";
  }

  #report(container: Container, survives: boolean): void {
    if (container.kind === "deployment") this.#reportedContent = container.content;
    this.#observer.onStart(container, survives);
  }

  #withContent({ id, kind, tag }: Described): Container {
    return { id, kind, content: kind === "deployment" ? Math.max(tag, this.#serverTag, this.#jobTag) : tag };
  }

  /** The tag of the newest job that has succeeded. Zero if there is none. */
  get #jobTag(): number {
    const isDone = ({ exitCode, part, phase }: Described) => part === "migrate" && phase === "exited" && exitCode === 0;
    return this.#described.findLast(isDone)?.tag ?? 0;
  }

  get #described(): Described[] {
    return this.all.map(this.#describe);
  }

  /** The fake engine replaces a container's object at each change, so what is remembered here stays true. */
  readonly #describe = memoize((container: EngineContainer): Described => {
    const { image } = this.specOf(container.id);
    return { ...container, kind: deploymentOfImage(image), part: partOf(image), tag: contentIn(image) };
  });
}
