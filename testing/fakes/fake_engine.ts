/**
 * A container engine in memory, which passes the conformance suite of the port, with faults on demand.
 *
 * @module
 */
import { MOUNTED_FILE } from "../../agent/podman/checkout/record.ts";
import { VolumeCheckouts } from "../../agent/podman/checkout/volume_checkouts.ts";
import { DiskFullError, engineError, pullFailure } from "../../agent/podman/engine_error.ts";
import type {
  AnonymousVolume,
  Bind,
  ContainerCounters,
  ContainerDetails,
  ContainerEngine,
  ContainerSpec,
  EngineContainer,
  ImageStore,
  OnPulled,
  PullOptions,
  SecretStore,
  StopOutcome,
  StopWatch,
} from "../../agent/podman/port.ts";
import { engineReference, mountedVolumes } from "../../agent/podman/containers/spec_generator.ts";
import { LABELS } from "../../agent/workloads/container_labels.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { pause, untilAborted } from "../../lib/async.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { FakeAddresses } from "./fake_addresses.ts";
import { FakeCheckoutStorage } from "./fake_checkout_storage.ts";
import { FakeClock } from "./fake_clock.ts";
import { FakeNetworking } from "./fake_networking.ts";
import { FakeTransfers } from "./fake_transfers.ts";

interface Made {
  readonly spec: ContainerSpec;
  container: EngineContainer;
  readonly volumes?: readonly AnonymousVolume[];
  /** The engine's version when it was created, if that was noted. */
  readonly version?: string;
  isDamaged?: boolean;
  /** The paths in the container whose hardware was unplugged during its run. */
  lostPaths?: readonly string[];
  /** The device's folders on which a disk was mounted during its run. */
  missedMounts?: readonly string[];
  /** Set while a slow stop is under way. `timer` is Podman's, and `exit` aborts when the process has ended. */
  stop?: { readonly timer: AbortController; readonly exit: AbortController };
}

/** A registry's response to a pull: the image, an error, nothing until released, or a download to play. */
export type RegistryAnswer = "image" | { readonly error: string } | Promise<void> | Download;
type Download = (options: PullOptions) => Promise<void>;

/** Each reference names a separate image here. */
function imageIdOf(image: string): string {
  return `id of ${engineReference(image)}`;
}

/** A container engine in memory. */
export class FakeEngine implements ContainerEngine, ImageStore {
  /** The fake is its own image store, so that one subclass can change how images are pulled and how containers start. */
  readonly imageStore: ImageStore = this;
  /** The paths that do not exist. A container that binds one can be neither created nor started. */
  readonly missingSources = new Set<string>();
  readonly images = new Set<string>();
  readonly registry = new Map<string, RegistryAnswer>();
  /** The images of which a part has arrived. */
  readonly downloads = new Set<string>();
  readonly secrets = new Set<string>();
  /** The value that each secret was last created with. */
  readonly secretValues = new Map<string, Uint8Array>();
  readonly secretStore: SecretStore = {
    names: () => Promise.resolve([...this.secrets]),
    create: async (name, value) => {
      await this.#call(`add secret ${name}`);
      if (this.secrets.has(name)) throw engineError("E_ENGINE_REFUSED", `Cannot create ${name}: secret name in use`);
      this.secrets.add(name);
      this.secretValues.set(name, value);
    },
    remove: async (name) => {
      await this.#call(`drop secret ${name}`);
      this.secrets.delete(name);
    },
  };
  /** The password that every pull needs, if any. */
  password: string | undefined;
  readonly networking = new FakeNetworking(() => [...this.#containers.values()].map(({ spec }) => spec.network?.name));
  /** How far each start or exit moves the engine's own clock, in s. With 0, they all happen in the same second. */
  tickS = 1;
  readonly addresses = new FakeAddresses(
    (id) => this.#containers.get(id)?.container.phase === "running",
    (network) => this.networking.ensure(network),
  );
  readonly volumes = new Map<string, "named" | "anonymous">();
  /** The files of the volumes that have had a checkout. */
  readonly volumeFiles = new FakeCheckoutStorage((volume) =>
    [...this.#containers.values()]
      .filter(({ spec }) => spec.volumes.some(({ checkout, source }) => checkout && source === volume))
      .map(({ spec }) => spec.labels[LABELS.deploymentId])
  );
  checkouts = this.#newCheckouts();
  readonly transfers: FakeTransfers = new FakeTransfers({
    volumes: this.volumes,
    files: this.volumeFiles,
    shippedFiles: (volume) => this.checkouts.shippedFiles(volume),
    usersOf: (names) =>
      this.all.filter(({ id, phase }) =>
        (phase === "running" || phase === "other") &&
        this.specOf(id).volumes.some(({ source }) => names.includes(source))
      ),
    freeBytes: () => this.free,
    call: (what) => this.#call(what),
  });
  /** The paths of each image's `VOLUME`s. By default an image of a registry has `/anonymous`. */
  readonly declared = new Map<string, readonly string[]>();
  /** The layer of each image. By default it has its own. */
  readonly layers = new Map<string, string>();
  /** Containers that cannot be started, by name, with Podman's messages. */
  readonly broken = new Map<string, string>();
  /** By container ID: what it has written outside its volumes, in bytes. Its removal gives that back to {@link free}. */
  readonly written = new Map<string, number>();
  /**
   * How long a container takes to exit after its stop signal, in ms on {@link stopClock}. A second signal ends it at once with
   * the code 1, as it does many servers.
   */
  stopMsOf: (container: EngineContainer) => number = () => 0;
  stopClock: Clock = systemClock;
  /** The name of the container for each stop signal that was sent. */
  readonly signalled: string[] = [];
  /** Each call, as `create web.app`, before it has happened. */
  readonly calls: string[] = [];
  /** Called before each call, with its number from 0; what it throws comes in the call's place. */
  before: (call: number, what: string) => void | Promise<void> = () => {};
  /** Called after each change, before it is answered. */
  after: (call: number, what: string) => void | Promise<void> = () => {};
  /** The counters of a running container. By default it idles, and has no memory limit. */
  countersOf: (container: EngineContainer) => Pick<ContainerCounters, "cpu" | "memoryBytes" | "memoryMaxBytes"> =
    () => ({
      cpu: { usedMs: 1, atMs: Date.now() },
      memoryBytes: 1_048_576,
    });
  /** Whether the program in a container is ready, so that an early health check passes. */
  isReady: (id: string) => boolean = () => false;
  /** A new value stands for an upgrade of Podman. */
  installedVersion = "4.3.1";
  /** Whether the agent can read Podman's events, which alone keep an exit code across a restart. */
  hasEvents = true;
  away = false;
  /** The space left for images and containers, in bytes. */
  free = 1e9;
  /** Whether there is a reserve, with which every step but a pull works on a full disk. */
  isSpaceReserved = false;
  readonly storageFolder = undefined;
  readonly #unplugged = new Set<string>();
  readonly #containers = new Map<string, Made>();
  readonly #damagedLayers = new Set<string>();
  #ids = 0;
  #nowS = 1_780_000_000;

  constructor() {
    this.volumeFiles.isFull = () => this.#lacksRoom;
  }

  /** Drops what the agent's process holds in memory, such as the lock of an interrupted checkout. */
  restartAgent(): void {
    this.checkouts = this.#newCheckouts();
  }

  #newCheckouts(): VolumeCheckouts {
    return new VolumeCheckouts(this.volumeFiles, Object.assign(new FakeClock(), { nowMs: () => this.#tick() * 1_000 }));
  }

  async version(signal?: AbortSignal): Promise<string> {
    signal?.throwIfAborted();
    await this.#call("version");
    return this.installedVersion;
  }

  async lacksMemoryController(): Promise<boolean> {
    return false;
  }

  async list(labels: Readonly<Record<string, string | null>>, signal?: AbortSignal): Promise<EngineContainer[]> {
    signal?.throwIfAborted();
    await this.#call("list");
    return [...this.#containers.values()].map(({ container }) => container).filter((container) =>
      Object.entries(labels).every(([key, value]) =>
        Object.hasOwn(container.labels, key) && (value === null || container.labels[key] === value)
      )
    );
  }

  async readCounters(label: string, signal?: AbortSignal): Promise<ContainerCounters[]> {
    return (await this.list({ [label]: null }, signal)).filter(({ phase }) => phase === "running").map((container) => {
      const { id, labels, name, startedAtS } = container;
      return { id, name, labels, startedAtS, ...this.countersOf(container) };
    });
  }

  async imageId(image: string, signal?: AbortSignal): Promise<string | null> {
    signal?.throwIfAborted();
    await this.#call(`look ${image}`);
    const reference = engineReference(image).replace(/^id of /, "");
    const isThere = this.images.has(reference) || this.all.some(({ imageId }) => imageId === image);
    return isThere && !this.#damagedLayers.has(this.#layerOf(reference)) ? imageIdOf(reference) : null;
  }

  imageDigest(id: string): Promise<string | null> {
    const isThere = [...this.images].some((image) => imageIdOf(image) === id);
    return Promise.resolve(isThere ? `sha256:${sha256Hex(new TextEncoder().encode(id))}` : null);
  }

  async imagesSharingDamage(id: string): Promise<string[]> {
    await this.#call(`trace ${id}`);
    const layer = this.#layerOf(id.replace(/^id of /, ""));
    return [...new Set([...this.images].filter((image) => this.#layerOf(image) === layer).map(imageIdOf)).add(id)];
  }

  async inspect(id: string, signal?: AbortSignal): Promise<ContainerDetails> {
    signal?.throwIfAborted();
    await this.#call(`inspect ${this.#nameOf(id)}`);
    return { volumes: this.volumesOf(id), isDamaged: this.#must(id, "inspect").isDamaged ?? false };
  }

  /** A container's start period lasts until a check has a result. */
  async checkHealthEarly(id: string): Promise<boolean> {
    if (this.#containers.get(id)?.container.health !== "starting") return false;
    if (this.isReady(id)) this.check(id, true);
    return true;
  }

  async layerBytes(id: string): Promise<number> {
    await this.#call(`measure ${this.#nameOf(id)}`);
    return this.written.get(id) ?? 0;
  }

  async hasLostHardware({ id }: EngineContainer, paths: readonly string[]): Promise<boolean> {
    await this.#call(`look into ${this.#nameOf(id)}`);
    return paths.some((path) => this.#containers.get(id)?.lostPaths?.includes(path));
  }

  async hasMissedMount(id: string, binds: readonly Bind[]): Promise<boolean> {
    await this.#call(`look into ${this.#nameOf(id)}`);
    return binds.some(({ source }) => this.#containers.get(id)?.missedMounts?.includes(source));
  }

  async canBind(binds: readonly Bind[]): Promise<boolean> {
    return binds.every(({ source }) => !this.missingSources.has(source));
  }

  async isFromOtherVersion({ id }: EngineContainer): Promise<boolean> {
    return this.#containers.get(id)?.version !== this.installedVersion;
  }

  /** Its containers print nothing. */
  async limitLogs(): Promise<void> {}

  async pull(image: string, signal: AbortSignal, options: PullOptions = {}): Promise<string> {
    signal.throwIfAborted();
    await this.#call(`pull ${image}`);
    if (this.password !== undefined && options.login?.password !== this.password) {
      throw pullFailure(image, "unauthorized");
    }
    const listed = this.registry.get(image) ?? { error: "manifest unknown" };
    const answer = typeof listed === "function" ? listed(options) : listed;
    if (answer instanceof Promise) {
      this.downloads.add(image);
      const aborted = new Promise<never>((_, reject) =>
        signal.addEventListener("abort", () => reject(signal.reason), { once: true })
      );
      await Promise.race([answer, aborted]);
    } else if (answer !== "image") throw pullFailure(image, answer.error);
    this.downloads.delete(image);
    this.images.add(engineReference(image));
    return imageIdOf(image);
  }

  async discardDownloads(isWanted: (image: string) => boolean, _onPulled?: OnPulled): Promise<void> {
    for (const image of this.downloads) if (!isWanted(image)) this.downloads.delete(image);
  }

  /** Its pulls unpack nothing until they succeed. */
  async discardLayers(_image: string): Promise<void> {}

  freeBytes(): Promise<number> {
    return Promise.resolve(this.free);
  }

  async removeImage(id: string): Promise<boolean> {
    return await this.#change(`remove image ${id}`, () => {
      if (this.all.some(({ imageId }) => imageId === id)) return false;
      for (const image of this.images) if (imageIdOf(image) === id) this.images.delete(image);
      const used = new Set([...this.images].map((image) => this.#layerOf(image)));
      for (const layer of this.#damagedLayers.difference(used)) this.#damagedLayers.delete(layer);
      return true;
    });
  }

  async create(given: ContainerSpec): Promise<string> {
    const spec = { ...given, image: given.image.replace(/^id of /, "") };
    return await this.#change(`create ${spec.name}`, () => {
      if (this.named(spec.name) !== undefined) {
        throw engineError("E_ENGINE_NAME_TAKEN", `Cannot create ${spec.name}: that name is already in use`);
      }
      if (!this.images.has(engineReference(spec.image))) {
        throw engineError("E_ENGINE_NO_IMAGE", `Cannot create ${spec.name}: ${spec.image}: no such image`);
      }
      const missing = spec.secrets?.find(({ name }) => !this.secrets.has(name));
      if (missing !== undefined) {
        throw engineError("E_ENGINE_NO_SECRET", `Cannot create ${spec.name}: ${missing.name}: no such secret`);
      }
      this.#requirePaths(spec, "create");
      for (const { source } of spec.volumes.filter(({ file }) => file)) {
        if (this.volumeFiles.volume(source).nodes.has(MOUNTED_FILE)) continue;
        throw engineError("E_ENGINE_REFUSED", `Cannot create ${spec.name}: ${source}: no such file or directory`);
      }
      if (this.#lacksRoom) throw new DiskFullError(`Cannot create ${spec.name}: no space left on device`);
      const id = (++this.#ids).toString(16).padStart(64, "0");
      const container: EngineContainer = {
        id,
        imageId: imageIdOf(spec.image),
        name: spec.name,
        labels: spec.labels,
        phase: "created",
        state: "created",
        startedAtS: 0,
        exitedAtS: 0,
        exitCode: 0,
        health: null,
      };
      const declared = this.declaredBy(spec.image);
      const inheritedVolumes = declared.map((target, index) =>
        spec.inheritedVolumes?.find((volume) => volume.target === target) ??
          { name: `anonymous-${this.#ids}-${index}`, target }
      );
      const volumes = mountedVolumes({ ...spec, inheritedVolumes }, declared);
      this.#containers.set(id, { spec, container, volumes, version: this.installedVersion });
      this.#join(id, spec);
      for (const { source, type } of spec.volumes) if (type === "named") this.volumes.set(source, "named");
      for (const { name } of volumes) this.volumes.set(name, "anonymous");
      return id;
    });
  }

  async start(id: string): Promise<void> {
    await this.#change(`start ${this.#nameOf(id)}`, () => {
      const { container, isDamaged, spec } = this.#must(id, "start");
      const problem = isDamaged
        ? "creating overlay mount: no such file or directory"
        : container.state === "stopping"
        ? "container state improper"
        : this.broken.get(spec.name) ?? this.broken.get(container.name) ?? this.#portProblem(id);
      if (problem !== undefined) throw engineError("E_ENGINE_REFUSED", `Cannot start ${container.name}: ${problem}`);
      if (container.phase !== "running") {
        this.#requirePaths(spec, "start");
        const conflict = this.addresses.conflictOf(id);
        if (conflict) throw engineError("E_ENGINE_ADDRESS_TAKEN", `Cannot start ${container.name}: ${conflict}`);
        const health = spec.healthCheck === undefined ? null : "starting";
        this.#put(id, { phase: "running", state: "running", startedAtS: this.#tick(), health, restarts: 0 });
      }
    });
  }

  async unpause(id: string): Promise<void> {
    await this.#change(`unpause ${this.#nameOf(id)}`, () => this.#put(id, { phase: "running", state: "running" }));
  }

  async rename(id: string, name: string): Promise<void> {
    await this.#change(`rename ${this.#nameOf(id)} to ${name}`, () => {
      const { container } = this.#must(id, "rename");
      const other = this.named(name);
      if (other !== undefined && other.id !== container.id) {
        throw engineError("E_ENGINE_NAME_TAKEN", `Cannot rename ${container.name}: name "${name}" is already in use`);
      }
      this.#put(id, { name });
    });
  }

  async stop(id: string, kill = false, watch: StopWatch = {}): Promise<StopOutcome> {
    const timeoutS = this.#containers.get(id)?.spec.stopTimeoutS ?? 0;
    let leftMs = timeoutS * 1_000;
    const exit = await this.#change(`stop ${this.#nameOf(id)}`, () => {
      const made = this.#containers.get(id);
      if (made === undefined || made.container.phase !== "running" && made.container.state !== "stopping") return;
      // Podman 5 first writes to its database.
      if (this.#lacksRoom) throw new DiskFullError(`Cannot stop ${this.#nameOf(id)}: database or disk is full`);
      if (kill) return this.exit(id, 137);
      if (made.container.state === "stopping") leftMs = Math.min(leftMs, watch.leftMs ?? Infinity);
      else this.signal(id);
      watch.onSignalled?.({ leftMs, timeoutS });
      if (this.#containers.get(id)?.container.state !== "stopping") return;
      return (made.stop ??= { timer: new AbortController(), exit: new AbortController() }).exit.signal;
    });
    if (exit === undefined) return "stopped";
    const overdue = pause(this.stopClock, leftMs, exit);
    await (watch.signal === undefined ? overdue : untilAborted(overdue, watch.signal));
    if (!exit.aborted) this.exit(id, 137);
    return this.#containers.get(id)?.container.exitCode === 137 ? "killed" : "stopped";
  }

  /** What Podman does for a stop request: it sends the stop signal, and kills the container after its timeout. */
  signal(id: string): void {
    const made = this.#must(id, "stop");
    this.signalled.push(made.container.name);
    if (made.container.state === "stopping") return this.exit(id, 1);
    const stopMs = this.stopMsOf(made.container);
    if (stopMs === 0) return this.exit(id, 0);
    this.#put(id, { phase: "other", state: "stopping" });
    const { exit, timer } = made.stop = { timer: new AbortController(), exit: new AbortController() };
    const exitAfter = (ms: number, code: number, signal: AbortSignal) =>
      this.stopClock.sleep(ms, signal).then(() => this.exit(id, code), () => {});
    if (stopMs < Infinity) exitAfter(stopMs, 0, exit.signal);
    exitAfter(made.spec.stopTimeoutS * 1_000, 137, AbortSignal.any([exit.signal, timer.signal]));
  }

  /** What a restart of Podman's service does to the stops under way: nothing kills their containers any more. */
  loseStopTimers(): void {
    for (const { stop } of this.#containers.values()) stop?.timer.abort();
  }

  /** @param withVolumes Also removes its anonymous volumes, which older agents ask for */
  async remove(id: string, withVolumes = false): Promise<void> {
    await this.#change(`remove ${this.#nameOf(id)}`, () => {
      const made = this.#containers.get(id);
      if (made === undefined) return;
      const { name, phase, state } = made.container;
      if (phase === "running" || state === "stopping") {
        throw engineError("E_ENGINE_REFUSED", `Cannot remove ${name}: it is ${state}`);
      }
      this.#containers.delete(id);
      this.addresses.joined.delete(id);
      this.free += this.written.get(id) ?? 0;
      for (const { name } of made.volumes ?? []) if (withVolumes) this.#removeUnused(name);
    });
  }

  async reserveSpace(): Promise<void> {
    this.isSpaceReserved ||= this.free > 0;
  }

  isDiskFull(): boolean {
    return this.free <= 0;
  }

  withRoom<T>(step: () => Promise<T>): Promise<T> {
    return step();
  }

  get #lacksRoom(): boolean {
    return this.isDiskFull() && !this.isSpaceReserved;
  }

  /** Only notes the call, because these volumes have no owners. */
  async restoreOwners(id: string): Promise<void> {
    const made = this.#containers.get(id);
    const setsOwner = made?.spec.volumes.some(({ gid, uid }) => (uid ?? gid) !== undefined);
    if (setsOwner) await this.#call(`restore owners ${made?.container.name}`);
  }

  #removeUnused(volume: string): boolean {
    const hasIt = ({ spec, volumes = [] }: Made) =>
      volumes.some(({ name }) => name === volume) || spec.volumes.some(({ source }) => source === volume);
    return !this.#containers.values().some(hasIt) && this.volumes.delete(volume);
  }

  /** The paths of an image's `VOLUME`s. */
  declaredBy(reference: string): readonly string[] {
    const image = reference.replace(/^id of /, "");
    return this.declared.get(image) ?? (this.registry.has(image) ? ["/anonymous"] : []);
  }

  /** A container's anonymous volumes, without a call. */
  volumesOf(id: string): readonly AnonymousVolume[] {
    return this.#containers.get(id)?.volumes ?? [];
  }

  /** What a power cut does to an image that is not on the disk yet, or to a layer that a pull has left behind. */
  damageImage(image: string): void {
    this.#damagedLayers.add(this.#layerOf(image));
  }

  /** What a power cut does to a container that is not on the disk yet. */
  damageContainer(id: string): void {
    this.#must(id, "damage").isDamaged = true;
  }

  /** Removes a device node. The containers that have it keep a dead node until they start again. */
  unplug(node: string): void {
    this.#unplugged.add(node);
    for (const made of this.#containers.values()) {
      const lost = (made.spec.devices ?? []).filter(({ source }) => source === node);
      made.lostPaths = [...made.lostPaths ?? [], ...lost.map(({ source, target = source }) => target)];
    }
  }

  plug(node: string): void {
    this.#unplugged.delete(node);
  }

  /** Mounts a disk. The containers that bind the folder do not see the disk until they start again. */
  mountDisk(folder: string): void {
    for (const made of this.#containers.values()) made.missedMounts = [...made.missedMounts ?? [], folder];
  }

  #requirePaths({ devices = [], name, volumes = [] }: ContainerSpec, what: string): void {
    const bind = volumes.find(({ source }) => this.missingSources.has(source));
    if (bind) throw engineError("E_ENGINE_REFUSED", `Cannot ${what} ${name}: statfs ${bind.source}: no such file`);
    const missing = devices.find(({ source }) => this.#unplugged.has(source));
    if (missing === undefined) return;
    throw engineError("E_ENGINE_NO_HARDWARE", `Cannot ${what} ${name}: statfs ${missing.source}: no such file`);
  }

  /** All containers, without a call. */
  get all(): EngineContainer[] {
    return [...this.#containers.values()].map(({ container }) => container);
  }

  /** The container of a name, without a call. */
  named(name: string): EngineContainer | undefined {
    return this.all.find((container) => container.name === name);
  }

  /** Ends a container by itself. */
  exit(id: string, exitCode: number): void {
    this.#put(id, { phase: "exited", state: "exited", exitCode, exitedAtS: this.#tick() });
  }

  /** Runs a health check once: `exit N`, or any other command, which succeeds. `passes` overrides that. */
  check(id: string, passes = false): void {
    const { command = [] } = this.#containers.get(id)?.spec.healthCheck ?? {};
    this.#put(id, { health: !passes && /^exit [1-9]/.test(command.at(-1) ?? "") ? "unhealthy" : "healthy" });
  }

  /** Fails the image's own `HEALTHCHECK`, which Podman runs for a container that was created without a check. */
  failImageCheck(id: string): void {
    this.#put(id, { health: "unhealthy" });
  }

  /** What Podman does by a restart policy: the container ends and is started again at once, however often. */
  restart(id: string, times = 1, exitCode = 1): void {
    const restarts = (this.#containers.get(id)?.container.restarts ?? 0) + times;
    this.exit(id, exitCode);
    const ended = this.#containers.get(id)?.container;
    if (ended === undefined) return;
    const health = ended.health === null ? null : "starting";
    this.#put(id, { phase: "running", state: "running", startedAtS: this.#tick(), exitCode: 0, health, restarts });
    if (this.hasEvents) this.#put(id, { previousExitCode: ended.exitCode });
  }

  /** What a power cut leaves: nothing runs, no end was written down, and the restart counts are gone. */
  powerCut(): void {
    this.addresses.powerCut();
    for (const { container } of this.#containers.values()) {
      const isAlive = container.phase === "running" || container.state === "stopping";
      if (isAlive) this.#put(container.id, { phase: "exited", state: "exited", exitedAtS: 0 });
      this.#put(container.id, { restarts: 0 });
    }
  }

  /** What `fleet-containers-start.service` does at boot: it starts every container with the policy `always`, even a stopped one. */
  boot(): void {
    for (const [id, { container, isDamaged, spec }] of this.#containers) {
      if (spec.restartPolicy !== "always" || container.phase === "running" || isDamaged) continue;
      if (spec.volumes?.some(({ source }) => this.missingSources.has(source))) continue;
      if (this.broken.has(spec.name) || this.#portProblem(id) || this.addresses.conflictOf(id)) continue;
      const health = spec.healthCheck === undefined ? null : "starting";
      this.#put(id, { phase: "running", state: "running", startedAtS: this.#tick(), health });
    }
  }

  /** What a container was created from, without a call. */
  specOf(id: string): ContainerSpec {
    return this.#must(id, "inspect").spec;
  }

  /** Changes what a list shows of a container. */
  alter(id: string, change: Partial<EngineContainer>): void {
    this.#put(id, change);
  }

  /** Adds a container that someone else has made. */
  add(container: Partial<EngineContainer> & { readonly name: string }): string {
    const id = (++this.#ids).toString(16).padStart(64, "f");
    const spec = {
      name: container.name,
      image: "localhost/other:1",
      labels: {},
      env: {},
      ports: [],
      volumes: [],
      restartPolicy: "no",
      stopTimeoutS: 10,
    } as const;
    const whole = {
      id,
      imageId: imageIdOf(spec.image),
      labels: {},
      phase: "running",
      state: "running",
      startedAtS: 1,
      exitedAtS: 0,
      exitCode: 0,
      health: null,
    } as const;
    this.#containers.set(id, { spec, container: { ...whole, ...container } });
    return id;
  }

  /** Puts back a container of another fake engine, with its id and times. */
  restore(container: EngineContainer, spec: ContainerSpec): void {
    this.#containers.set(container.id, { spec, container });
    this.#ids = Math.max(this.#ids, Number.parseInt(container.id, 16));
    this.#nowS = Math.max(this.#nowS, container.startedAtS, container.exitedAtS);
    this.#join(container.id, spec);
    this.addresses.started(container.id);
  }

  #join(id: string, { network }: ContainerSpec): void {
    if (network === undefined) return;
    this.networking.ensure(network);
    this.addresses.joined.set(id, network);
  }

  #portProblem(id: string): string | undefined {
    const portsOf = (id: string) => (this.#containers.get(id)?.spec.ports ?? []).map(({ hostPort }) => hostPort);
    const taken = this.all.flatMap((other) => other.id !== id && other.phase === "running" ? portsOf(other.id) : []);
    return portsOf(id).some((port) => taken.includes(port)) ? "bind: address already in use" : undefined;
  }

  #layerOf(image: string): string {
    return this.layers.get(image) ?? image;
  }

  /** Moves the engine's own clock, so that the present runs last that much longer. */
  passTime(seconds: number): void {
    this.#nowS += seconds;
  }

  /** The earliest time of the next start or exit, in s since the epoch. */
  protected clockS(): number {
    return 0;
  }

  #tick(): number {
    return this.#nowS = Math.max(this.#nowS + this.tickS, this.clockS());
  }

  #put(id: string, change: Partial<EngineContainer>): void {
    const made = this.#containers.get(id);
    if (made === undefined) return;
    if (change.startedAtS !== undefined) {
      this.networking.started(id);
      this.addresses.started(id);
      made.lostPaths = [];
      made.missedMounts = [];
    }
    const { restarts, ...container } = { ...made.container, ...change };
    if (container.phase !== "running") delete container.previousExitCode;
    made.container = restarts ? { ...container, restarts } : container;
    if (container.state === "stopping") return;
    made.stop?.exit.abort();
    delete made.stop;
  }

  #must(id: string, what: string): Made {
    const made = this.#containers.get(id);
    if (made === undefined) throw engineError("E_ENGINE_NO_CONTAINER", `Cannot ${what} ${id}: no such container`);
    return made;
  }

  #nameOf(id: string): string {
    return this.#containers.get(id)?.container.name ?? id;
  }

  async #call(what: string): Promise<number> {
    const call = this.calls.length;
    this.calls.push(what);
    // A real answer comes after the turn that asked.
    await Promise.resolve();
    if (this.away) throw engineError("E_ENGINE_UNREACHABLE", `Cannot ${what}: nothing is listening on the socket`);
    await this.before(call, what);
    return call;
  }

  async #change<T>(what: string, change: () => T): Promise<T> {
    const call = await this.#call(what);
    const result = change();
    await this.after(call, what);
    return result;
  }
}
