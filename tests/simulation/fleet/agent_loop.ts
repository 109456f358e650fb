/**
 * The agent's real workload loop on one device of the model. This file gives the loop its desired state, publishes its
 * statuses, and tells the machine what the containers really do.
 *
 * @module
 */
import { CONTAINER_PROVEN_MS, WORKLOAD_RESYNC_MS } from "../../../agent/config.ts";
import type { DeploymentView } from "../../../agent/workloads/report/deployment_view.ts";
import {
  applySnapshot,
  type DesiredStateEntry,
  NO_DESIRED_STATE,
  readSnapshot,
} from "../../../agent/workloads/desired_state.ts";
import { plainState } from "../../../agent/workloads/desired/plain_workload.ts";
import type { WorkloadLoop } from "../../../agent/workloads/loop/workload_loop.ts";
import { type BucketName, BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { contentOf, type Deployment, DEPLOYMENTS, type Kind, RESOURCES, type Subject } from "./changes.ts";
import type { Pace } from "./pace.ts";
import { type Container, type Hardware, Podman } from "./podman.ts";
import { KeptInMemory, startLoop } from "./start_loop.ts";
import { TickClock } from "./tick_clock.ts";

/** An agent or a container. */
export interface Program {
  readonly content: number;
  /** Since when the device has run this content, with whichever secret. */
  readonly installedAtMs: number;
  startedAtMs: number;
  restarts: number;
}

/** What a device reads from the broker. */
export interface Mailbox {
  nowMs(): number;
  /** The values that the bucket holds for this device. */
  inbox(bucket: BucketName, deviceId: string): ReadonlyMap<string, Uint8Array>;
  /** The document that `device-secrets` holds for a device. */
  delivered(deviceId: string, version: string): Uint8Array | null;
}

/** What the loop needs of its device. `machine.ts` describes each member. */
interface Host extends Hardware {
  readonly id: string;
  readonly bootId: string;
  readonly pace: Pace;
  readonly runs: { readonly release: Program } & Partial<Record<Deployment, Program | undefined>>;
  readonly harmedSinceMs: Partial<Record<Kind, number | undefined>>;
  readonly failedAtMs: Partial<Record<Kind, number>>;
  readonly changed: Partial<Record<Subject, { readonly fromMs: number; readonly untilMs: number }>>;
  begin(kind: Kind, content: number, revision?: number): number;
  run(kind: Kind, content: number): void;
  say(bucket: BucketName, key: string, document: object | null): void;
}

/** What a deployment's entry asks for. Only another content, revision or secret makes it another order. */
interface Order {
  readonly content: number;
  readonly images: readonly string[];
  readonly revision: number | undefined;
  readonly secretVersion: string | undefined;
  /** Whether the device was failing when the order came, and whether an earlier change had caused that. */
  readonly wasFailing: boolean;
  readonly isFix: boolean;
  hasBegun: boolean;
}

export class AgentLoop {
  /** The delivered secret that it was last told to use. */
  secret: string | undefined;
  /** Whether the container was failing when that secret came. */
  wasFailingBeforeSecret = false;
  /** When it last stopped a running container for one that it was told to run. */
  lastSwitch: { readonly atMs: number; readonly content: number; readonly isFix: boolean } | undefined;
  /** Each time at which it reported that the first deployment had failed. */
  readonly failureReportsMs: number[] = [];
  readonly #machine: Host;
  readonly #world: Mailbox;
  readonly #podman: Podman;
  readonly #orders = new Map<Deployment, Order>();
  /** Each deployment's last container that survived its start. */
  readonly #survivors = new Map<Deployment, Container>();
  /** By deployment ID. */
  readonly #statuses = new Map<string, { readonly view: DeploymentView; readonly since: string }>();
  #loop: WorkloadLoop | undefined;
  #processStartedAtMs = 0;
  #desiredState = NO_DESIRED_STATE;
  #plain = NO_DESIRED_STATE;
  readonly #kept = new KeptInMemory();

  constructor(machine: Host, world: Mailbox) {
    this.#machine = machine;
    this.#world = world;
    this.#podman = new Podman(machine, {
      nowMs: () => world.nowMs(),
      onPull: (image) => this.#notePull(image),
      onBegin: (kind, content) => this.#noteBeginning(kind, content),
      onStart: (container, survives) => this.#noteStart(container, survives),
    });
  }

  /** What the agent last said about a deployment. */
  statusOf(kind: Deployment): DeploymentView | undefined {
    for (const { view } of this.#statuses.values()) if (view.name === RESOURCES[kind].name) return view;
    return undefined;
  }

  /** Whether any deployment is on its way to another container. */
  get isPulling(): boolean {
    return this.#statuses.values().some(({ view }) => view.phase === "progressing");
  }

  /** This and the next two are about the first deployment. */
  get isFailing(): boolean {
    return this.statusOf("deployment")?.phase === "failed";
  }

  get lacksImage(): boolean {
    return this.statusOf("deployment")?.reason === "ImageUnavailable";
  }

  /** The images that it has downloaded before a window, or is downloading. */
  get download(): DeploymentView["download"] {
    return this.statusOf("deployment")?.download;
  }

  /** Whether a deployment was failing when its last change came. */
  wasFailingBefore(kind: Deployment): boolean {
    return this.#orders.get(kind)?.wasFailing ?? false;
  }

  /** Whether the stack's volume holds what another job than the installed one has written. */
  get hasForeignOutput(): boolean {
    return this.#podman.hasForeignOutput;
  }

  /** Whether the first deployment has a container of this content. A stack has one before it runs the whole content. */
  hasContainerOf(content: number): boolean {
    return this.#podman.has("deployment", content);
  }

  isRunning(kind: Deployment): boolean {
    return this.#podman.running(kind) !== undefined;
  }

  tick(): void {
    // A device that has never had a deployment needs no loop, which keeps the stories of releases quick.
    if (this.#desiredState === NO_DESIRED_STATE) return;
    const { harmedSinceMs, runs } = this.#machine;
    for (const kind of DEPLOYMENTS) {
      if (runs[kind] && !this.#podman.has(kind)) runs[kind] = harmedSinceMs[kind] = undefined;
    }
    if (runs.release.startedAtMs !== this.#processStartedAtMs) this.#kill();
    this.#podman.tick();
    this.#loop ??= this.#startLoop();
    this.#podman.clock.tick();
  }

  /** Podman restarts a container that has crashed. */
  crash(kind: Deployment): void {
    this.#podman.crash(kind);
  }

  /** The loop ends with the agent's process, wherever it is. */
  #kill(): void {
    this.#loop = undefined;
    this.#podman.clock = new TickClock(() => this.#world.nowMs());
  }

  powerOff(): void {
    this.#kill();
    this.#podman.powerCut();
  }

  boot(): void {
    this.#podman.boot();
  }

  followDesiredState(): void {
    const { id, pace } = this.#machine;
    const values = [...this.#world.inbox(BUCKETS.desiredState, id)].map(([key, value]) => ({ key, value }));
    if (values.length === 0 && this.#desiredState === NO_DESIRED_STATE) return;
    const before = this.#desiredState;
    const { added, changed, desiredState, removed } = applySnapshot(before, readSnapshot(id, values));
    this.#desiredState = desiredState;
    const hasNews = added.length + changed.length + removed.length > 0;
    if (!hasNews && desiredState.whole === before.whole && sameJson([...desiredState.entries], [...before.entries])) {
      return;
    }
    pace.onChange(this.#world.nowMs());
    this.#plain = plainState(desiredState, id);
    for (const kind of DEPLOYMENTS) {
      this.#noteOrder(kind, [...desiredState.entries.values()].findLast(({ name }) => name === RESOURCES[kind].name));
    }
    this.#loop ??= this.#startLoop();
    this.#loop.wake();
  }

  #startLoop(): WorkloadLoop {
    const { bootId, id, runs } = this.#machine;
    this.#processStartedAtMs = runs.release.startedAtMs;
    return startLoop({
      deviceId: id,
      bootId,
      engine: this.#podman,
      desiredState: () => this.#plain,
      readDelivered: (version) => Promise.resolve(this.#world.delivered(id, version)),
      statuses: { show: (views, isWhole) => this.#show(views, isWhole) },
      clock: this.#podman.clock,
      kept: this.#kept,
      resyncMs: WORKLOAD_RESYNC_MS,
      provenMs: CONTAINER_PROVEN_MS,
    });
  }

  #noteOrder(kind: Deployment, entry: DesiredStateEntry | undefined): void {
    if (entry?.workload.kind !== "containers") return void this.#orders.delete(kind);
    const [machine, before, nowMs] = [this.#machine, this.#orders.get(kind), this.#world.nowMs()];
    const content = contentOf(entry.workload);
    const [revision, secretVersion] = [entry.revision, entry.values?.secrets?.key];
    if (before?.content === content && before.revision === revision && before.secretVersion === secretVersion) return;
    if (before?.content !== content) machine.changed[kind] = { fromMs: nowMs, untilMs: nowMs };
    if (before?.secretVersion !== secretVersion) this.#noteSecret(secretVersion);
    const wasFailing = this.statusOf(kind)?.phase === "failed";
    const isFix = wasFailing && !this.lacksImage && !machine.isUnhealthy;
    const isUnderWay = before?.content === content && before.hasBegun && this.statusOf(kind)?.phase === "progressing";
    const hasBegun = isUnderWay || machine.runs[kind]?.content === content;
    const images = entry.workload.containers.map(({ image }) => image);
    this.#orders.set(kind, { content, images, revision, secretVersion, wasFailing, isFix, hasBegun });
  }

  #noteSecret(version: string | undefined): void {
    const nowMs = this.#world.nowMs();
    const document = version === undefined ? null : this.#world.delivered(this.#machine.id, version);
    const value = document === null ? "undelivered" : atob(JSON.parse(new TextDecoder().decode(document)).base64);
    this.secret = version && value;
    this.wasFailingBeforeSecret = this.isFailing;
    this.#machine.changed.secret = { fromMs: nowMs, untilMs: nowMs };
  }

  /** A device that has missed a release of a stack may first download a part that still has that release's tag. */
  #notePull(image: string): void {
    for (const [kind, { content, images }] of this.#orders) {
      if (images.includes(image)) this.#noteBeginning(kind, content);
    }
  }

  /** A change begins with its download, or with its container if the image is there already. */
  #noteBeginning(kind: Deployment, content: number): void {
    const order = this.#orders.get(kind);
    if (order?.content !== content || order.hasBegun) return;
    order.hasBegun = true;
    this.#machine.begin(kind, content, order.revision);
  }

  #noteStart(container: Container, survives: boolean): void {
    const { content, kind } = container;
    const [machine, order, atMs] = [this.#machine, this.#orders.get(kind), this.#world.nowMs()];
    const program = machine.runs[kind];
    this.#noteBeginning(kind, content);
    const isRestart = sameJson(this.#survivors.get(kind), container);
    if (program !== undefined && isRestart) return void (program.startedAtMs = atMs);
    if (program !== undefined && order?.content === content) this.lastSwitch = { atMs, content, isFix: order.isFix };
    if (!survives) return;
    this.#survivors.set(kind, container);
    machine.run(kind, content);
  }

  /** Does the work of the agent's `StatusPublisher`, which needs a real connection. */
  #show(views: readonly DeploymentView[], isWhole: boolean): void {
    const machine = this.#machine;
    const now = new Date(this.#world.nowMs()).toISOString();
    for (const whole of views) {
      const view = { ...whole, bootId: machine.bootId };
      const before = this.#statuses.get(view.deploymentId);
      if (JSON.stringify(view) === JSON.stringify(before?.view)) continue;
      const since = before !== undefined && isSameSpell(before.view, view) ? before.since : now;
      this.#statuses.set(view.deploymentId, { view, since });
      const status = { schema: 1, deviceId: machine.id, ...view, since, updatedAt: now };
      machine.say(BUCKETS.deploymentStatus, deploymentStatusKey(machine.id, view.deploymentId), status);
      const kind = DEPLOYMENTS.find((kind) => RESOURCES[kind].name === view.name);
      if (kind === undefined || view.phase !== "failed") continue;
      machine.failedAtMs[kind] = this.#world.nowMs();
      if (kind === "deployment") this.failureReportsMs.push(this.#world.nowMs());
    }
    for (const id of this.#statuses.keys()) {
      if (!isWhole || views.some(({ deploymentId }) => deploymentId === id)) continue;
      this.#statuses.delete(id);
      machine.say(BUCKETS.deploymentStatus, deploymentStatusKey(machine.id, id), null);
    }
  }
}

function isSameSpell(before: DeploymentView, view: DeploymentView): boolean {
  return (["phase", "generation", "values", "version", "revision"] as const).every((key) => before[key] === view[key]);
}
