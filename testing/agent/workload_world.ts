/**
 * A device with a fake engine and clock, on which successive agent processes run the workload loop.
 *
 * @module
 */
import { CONTAINER_PROVEN_MS, UNUSED_IMAGES_KEPT, WORKLOAD_RESYNC_MS } from "../../agent/config.ts";
import type { ExposedBinds } from "../../agent/podman/volumes/exposed_binds.ts";
import { Blockers } from "../../agent/reporting/heartbeat.ts";
import type { DeploymentView } from "../../agent/workloads/report/deployment_view.ts";
import { type DesiredState, type DesiredStateEntry, NO_DESIRED_STATE } from "../../agent/workloads/desired_state.ts";
import type { FormerIds } from "../../agent/workloads/former_ids.ts";
import { type KeptWorkloads, NOTHING_KEPT } from "../../agent/workloads/kept_workloads.ts";
import { MutationGate } from "../../agent/workloads/mutation_gate.ts";
import type { StartsVerdict } from "../../agent/workloads/report/container_starts.ts";
import { plainState } from "../../agent/workloads/desired/plain_workload.ts";
import { WorkloadLoop } from "../../agent/workloads/loop/workload_loop.ts";
import { defined } from "../../contracts/core/defined.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../fakes/fake_clock.ts";
import { FakeEngine } from "../fakes/fake_engine.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";
import { desiredStateOf, IMAGE } from "../samples/workload_samples.ts";

/** The loop of one agent process. */
class WorkloadLife {
  readonly gate = new MutationGate();
  readonly blockers = new Blockers();
  /** What was shown, newest last, as `web-1 ready` or `web-1 failed StartFailed`. */
  readonly shown: string[] = [];
  views: readonly DeploymentView[] = [];
  /** How often the loop has told the watchdog that it makes progress. */
  progressReports = 0;
  startsVerdict: StartsVerdict = { kind: "pending" };
  readonly loop: WorkloadLoop;
  readonly #ending = new AbortController();
  readonly ended: Promise<void>;

  constructor(world: WorkloadWorld, isOpen: boolean) {
    if (isOpen) this.gate.open();
    this.loop = new WorkloadLoop({
      deviceId: world.deviceId,
      bootId: world.bootId,
      formerIds: world.formerIds,
      engine: world.engine,
      exposedBinds: world.exposedBinds,
      gate: this.gate,
      desiredState: () => world.desiredState,
      readDelivered: (version) => Promise.resolve(world.delivered.get(version) ?? null),
      statuses: { show: (views) => this.#show(views) },
      blockers: this.blockers,
      clock: world.clock,
      log: world.log,
      backoff: { random: () => 0.99 },
      resyncMs: WORKLOAD_RESYNC_MS,
      kept: {
        read: () => Promise.resolve(world.kept),
        write: (kept) => {
          if (!world.isDiskFull) world.kept = kept;
          return Promise.resolve(!world.isDiskFull);
        },
      },
      unusedImages: UNUSED_IMAGES_KEPT,
      provenMs: CONTAINER_PROVEN_MS,
      onProgress: () => void this.progressReports++,
      onStartsVerdict: (verdict) => this.startsVerdict = verdict,
    });
    this.ended = this.loop.run(this.#ending.signal);
    this.ended.catch(() => {});
  }

  #show(views: readonly DeploymentView[]): void {
    this.views = views;
    for (const { deploymentId, name = deploymentId, phase, reason } of views) {
      const line = reason === undefined ? `${name} ${phase}` : `${name} ${phase} ${reason}`;
      const last = this.shown.findLast((said) => said.startsWith(`${name} `));
      if (last !== line) this.shown.push(line);
    }
  }

  /** A deployment's current status. */
  view(name: string): DeploymentView | undefined {
    return this.views.find((view) => view.name === name);
  }

  /** Its containers, without their images and start times. */
  states(name: string): DeploymentView["containers"] | undefined {
    return this.view(name)?.containers.map(({ name, pull, reason, restarts, state }) =>
      defined({ name, state, reason, restarts, pull })
    );
  }

  /** Ends it as the agent's end does: no more admission, then the loops. */
  end(): void {
    this.gate.close();
    this.#ending.abort(new Error("drain"));
  }
}

/** A device with an engine in memory. */
export class WorkloadWorld {
  readonly clock = new FakeClock();
  readonly engine = new FakeEngine();
  deviceId = DEVICE_ID;
  bootId = "first-boot";
  formerIds: FormerIds | undefined;
  desiredState: DesiredState = NO_DESIRED_STATE;
  /** State that survives an agent restart. */
  kept: KeptWorkloads = NOTHING_KEPT;
  /** The device's documents in `device-secrets`, by version. */
  readonly delivered = new Map<string, Uint8Array>();
  isDiskFull = false;
  log = silentLogger;
  /** What a path of the device leads to. */
  exposedBinds: ExposedBinds = () => Promise.resolve(undefined);
  #life: WorkloadLife | null = null;

  constructor() {
    this.engine.images.add(IMAGE);
    this.engine.stopClock = this.clock;
  }

  /** Runs a test, and ends the life that it has left. */
  static async use(test: (world: WorkloadWorld) => Promise<void>): Promise<void> {
    const world = new WorkloadWorld();
    try {
      await test(world);
    } finally {
      world.engine.before = () => {};
      world.engine.after = () => {};
      await world.end();
    }
  }

  /** The life that runs. */
  get life(): WorkloadLife {
    if (this.#life === null) throw new Error("no life has begun");
    return this.#life;
  }

  /** Begins a life. */
  begin(isOpen = true): WorkloadLife {
    this.engine.restartAgent();
    this.#life = new WorkloadLife(this, isOpen);
    return this.#life;
  }

  /** Ends the life that runs, if one does, and waits for it. */
  async end(): Promise<void> {
    this.#life?.end();
    const ended = this.#life?.ended.catch(() => {}) ?? Promise.resolve();
    // An exiting agent still waits a while for a container that is stopping.
    await (this.engine.all.some(({ state }) => state === "stopping") ? this.clock.advanceUntil(ended, 60_000) : ended);
    this.#life = null;
  }

  /** Leaves the life that runs as a kill does: it hangs where it is, and says and does nothing more. */
  forsake(): void {
    this.#life?.end();
    this.#life = null;
  }

  /** Desires entries, as a whole snapshot does. */
  desire(entries: readonly DesiredStateEntry[], changes: Partial<DesiredState> = {}): void {
    this.desiredState = plainState(desiredStateOf(entries, changes), this.deviceId);
    this.#life?.loop.wake();
  }

  /** Names of what runs. */
  running(): string[] {
    return this.engine.all.filter(({ phase }) => phase === "running").map(({ name }) => name).sort();
  }

  /** Changes that the engine was asked to make. */
  changes(): string[] {
    return this.engine.calls.filter((call) => /^(?:create|start|stop|remove|rename) /.test(call));
  }

  /** Advances time until a condition holds. @throws {Error} when it does not within half an hour of fake time */
  async until(what: string, condition: () => boolean, limitMs = 1_800_000): Promise<void> {
    for (let waitedMs = 0; waitedMs <= limitMs; waitedMs += 250) {
      if (condition()) return;
      await this.clock.advance(250);
    }
    throw new Error(`not within ${limitMs} ms of fake time: ${what}; shown: ${this.#life?.shown.join(", ")}`);
  }
}
