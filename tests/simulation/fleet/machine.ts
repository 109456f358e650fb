/**
 * A device. Its power and network, heartbeats and upgrades are scripted, and its containers are run by the agent's real
 * loop. It knows only what the broker tells it, and keeps the truth about what it took and how that went.
 *
 * @module
 */
import { equal } from "@std/assert";
import type { AgentUpgradeAttempt, UpgradePhase } from "../../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS, meteringKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import type { SystemUpgradeAttempt } from "../../../contracts/updater/system_upgrade.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { statusOf } from "../../../testing/samples/agent_samples.ts";
import { AgentLoop, type Mailbox, type Program } from "./agent_loop.ts";
import {
  contentIn,
  type Deployment,
  type Flaw,
  harms,
  type Kind,
  KINDS,
  type Subject,
  type Traits,
  versionOf,
} from "./changes.ts";
import { Pace } from "./pace.ts";
import { bootId, infoOf, type TaskPhase, taskStatusOf } from "./reports.ts";
import { RewindWatch, type Server } from "./rewind_watch.ts";

const REBOOT_MS = 40_000;

/** A device has begun to take a change. */
export interface Start {
  readonly machine: Machine;
  readonly kind: Kind;
  readonly content: number;
  readonly revision: number;
  readonly atMs: number;
  /** Whether its container was failing already. */
  readonly wasFailing: boolean;
}

export interface Surroundings extends Mailbox, Server {
  readonly flaws: ReadonlyMap<number, Flaw>;
  onStart(start: Start): void;
}

export class Machine {
  hasNetwork = true;
  /** Whether it reaches the registry and the host of the artifacts. */
  canDownload: boolean;
  /** Whether its container fails the health check, whatever it runs. */
  isUnhealthy = false;
  /** Whether it puts off agent upgrades, as with a full disk. */
  defers = false;
  /** Set when the broker has news for it. */
  hasMail = true;
  readonly pace = new Pace();
  contact = { isOnline: false, sinceMs: 0 };
  readonly runs: { release: Program } & Partial<Record<Deployment, Program | undefined>>;
  /** Since when a change has made it crash or kept it silent. */
  readonly harmedSinceMs: Partial<Record<Kind, number | undefined>> = {};
  /** When it last began and ended a change of each subject. */
  readonly changed: Partial<Record<Subject, { readonly fromMs: number; readonly untilMs: number }>> = {};
  /** When a change last went wrong on it, for whatever reason. */
  readonly failedAtMs: Partial<Record<Kind, number>> = {};
  /** How its last upgrade failed, until the next one begins. */
  upgradeFailure: { readonly content: number; readonly reason: string } | undefined;
  readonly crashes: { readonly kind: Kind; readonly content: number; readonly atMs: number }[] = [];
  readonly bootedAtMs: number[] = [];
  readonly workload: AgentLoop;
  readonly #world: Surroundings;
  /** The last word on each key, and the keys that the broker has yet to get. */
  readonly #said = new Map<string, readonly [BucketName, string, Uint8Array | null]>();
  readonly #unsent = new Set<string>();
  readonly #attempts = new Set<string>();
  #info: object = {};
  #rewindWatch: RewindWatch | undefined;
  /** Whether the agent has restarted under the watch. It then reports a deployment only once it has read its entry. */
  #hasForgottenEntries = false;
  #boot = 1;
  #bootsAtMs: number | undefined;
  #startedAt: string;
  #deferred: { attemptId: string; reason: string; since: string } | undefined;
  #upgrade: { readonly attempt: AgentUpgradeAttempt; readonly endsAtMs: number } | undefined;
  #task: { readonly attempt: SystemUpgradeAttempt; readonly rebootsAtMs: number } | undefined;

  constructor(readonly id: string, readonly traits: Traits, world: Surroundings, firstBeatMs: number) {
    this.#world = world;
    this.canDownload = !traits.isBroken;
    this.workload = new AgentLoop(this, world);
    this.runs = { release: this.#started(0) };
    this.#startedAt = this.#now;
    this.#sayInfo();
    this.pace.restart(world.nowMs() + firstBeatMs);
  }

  /** The delivered secret that it was last told to use. */
  get secret(): string | undefined {
    return this.workload.secret;
  }

  get bootId(): string {
    return bootId(this.#boot);
  }

  get isSilenced(): boolean {
    return this.silencedBy !== undefined;
  }

  get silencedBy(): Kind | undefined {
    return KINDS.find((kind) => this.#isDue(kind, "silences"));
  }

  get isRebooting(): boolean {
    return this.#bootsAtMs !== undefined;
  }

  get isOnline(): boolean {
    return this.hasNetwork && !this.isRebooting && !this.isSilenced;
  }

  /** Whether it has noticed that the server has gone back, and so accepts nothing. */
  get refusesServer(): boolean {
    return this.#rewindWatch?.isBehind ?? false;
  }

  /**
   * Makes it count what it accepts from now on. Each count is a write that operators react to, so only the stories of
   * snapshots turn this on, and all others keep their course.
   */
  watchForRewinds(): void {
    this.#rewindWatch = new RewindWatch(this.id, this.#world);
    this.hasMail = true;
  }

  isBusyWith(kind: Kind): boolean {
    return kind === "release" ? this.#upgrade !== undefined : this.workload.statusOf(kind)?.phase === "progressing";
  }

  /** Whether its last upgrade has failed or its agent crashes, or whether it reports a deployment as failed. */
  isFailing(kind: Kind): boolean {
    if (kind !== "release") return this.workload.statusOf(kind)?.phase === "failed";
    return this.upgradeFailure !== undefined || this.runs.release.restarts > 0;
  }

  /** The updater never resumes an upgrade that it finds unfinished when it starts. */
  reboot(): void {
    if (this.#upgrade !== undefined) {
      const failure = { failureClass: "environment", reason: "Interrupted", error: "the updater stopped" };
      this.#failUpgrade(this.#upgrade.attempt, failure);
      this.#upgrade = undefined;
    }
    this.workload.powerOff();
    this.#bootsAtMs = this.#world.nowMs() + REBOOT_MS;
  }

  /** An agent publishes again what the broker has lost. */
  onBrokerRestored(storedStatus: (key: string) => Uint8Array | undefined): void {
    for (const [name, [bucket, key, value]] of this.#said) {
      // An agent reads a deployment's status first, and leaves it alone if it is still true.
      const isStored = bucket === BUCKETS.deploymentStatus && value !== null && equal(value, storedStatus(key));
      if (!isStored) this.#unsent.add(name);
    }
    this.hasMail ||= this.#rewindWatch !== undefined;
    this.pace.wake();
  }

  tick(): void {
    const nowMs = this.#world.nowMs();
    if (nowMs >= (this.#bootsAtMs ?? Infinity)) this.#comeUp();
    if (this.isOnline !== this.contact.isOnline) {
      this.contact = { isOnline: this.isOnline, sinceMs: nowMs };
      this.pace.wake();
    }
    if (this.isRebooting) return;
    this.#continueUpgrade();
    if (this.#task !== undefined && nowMs >= this.#task.rebootsAtMs) {
      this.#reportTask(this.#task.attempt, "rebooting");
      this.flush();
      return this.reboot();
    }
    this.#suffer();
    this.workload.tick();
    if (!this.isOnline) return;
    this.#rewindWatch?.publish(this.#info);
    if (this.refusesServer) this.#deferred = undefined;
    else if (this.hasMail) this.#readMail();
    this.#rewindWatch?.publish(this.#info);
    this.flush();
    if (this.#upgrade || this.#task || this.workload.isPulling) this.pace.onChange(nowMs);
    if (this.pace.beats(nowMs)) this.#sendHeartbeat();
  }

  /** What is wrong with a content on this device. */
  flawOf(content: number | undefined): Flaw | undefined {
    const flaw = this.#world.flaws.get(content ?? 0);
    return flaw && harms(flaw, this) ? flaw : undefined;
  }

  #isDue(kind: Kind, symptom: Flaw["symptom"]): boolean {
    const program = this.runs[kind];
    if (program === undefined) return false;
    const flaw = this.flawOf(program.content);
    return flaw?.symptom === symptom && this.#world.nowMs() - program.startedAtMs >= flaw.afterS * 1_000;
  }

  #started(content: number, before?: Program): Program {
    const nowMs = this.#world.nowMs();
    return {
      content,
      installedAtMs: before?.content === content ? before.installedAtMs : nowMs,
      startedAtMs: nowMs,
      restarts: 0,
    };
  }

  run(kind: Kind, content: number): void {
    this.runs[kind] = this.#started(content, this.runs[kind]);
    this.harmedSinceMs[kind] = undefined;
  }

  #suffer(): void {
    for (const kind of KINDS) {
      const program = this.runs[kind];
      const crashes = this.#isDue(kind, "crashes");
      if (crashes || this.#isDue(kind, "silences")) this.harmedSinceMs[kind] ??= this.#world.nowMs();
      if (program === undefined || !crashes || kind !== "release" && !this.workload.isRunning(kind)) continue;
      program.startedAtMs = this.#world.nowMs();
      program.restarts++;
      this.crashes.push({ kind, content: program.content, atMs: this.#world.nowMs() });
      this.failedAtMs[kind] = this.#world.nowMs();
      if (kind === "release") this.#announce();
      else this.workload.crash(kind);
    }
  }

  #comeUp(): void {
    this.#bootsAtMs = undefined;
    this.#boot++;
    this.bootedAtMs.push(this.#world.nowMs());
    this.runs.release.startedAtMs = this.#world.nowMs();
    this.workload.boot();
    this.#announce();
    if (this.#task !== undefined) this.#reportTask(this.#task.attempt, "succeeded");
    this.#task = undefined;
  }

  /** What a new agent process says first. */
  #announce(): void {
    this.pace.restart(this.#world.nowMs());
    this.#hasForgottenEntries = this.#rewindWatch !== undefined;
    [this.hasMail, this.#startedAt] = [true, this.#now];
    this.#sayInfo();
  }

  #sayInfo(): void {
    this.#info = {
      ...infoOf(this.traits, this.runs.release.content, this.pace.isMetered),
      deviceId: this.id,
      bootId: this.bootId,
      startedAt: this.#startedAt,
      updatedAt: this.#now,
    };
    this.say(BUCKETS.deviceInfo, this.id, this.#info);
  }

  #sendHeartbeat(): void {
    const nowMs = this.#world.nowMs();
    const { content, restarts, startedAtMs } = this.runs.release;
    const [{ intervalMs, sequence }, deferred] = [this.pace, this.#deferred];
    const beat = sampleHeartbeat(this.id, {
      agentVersion: versionOf(content),
      bootId: this.bootId,
      sequence,
      at: this.#now,
      uptimeMs: nowMs - startedAtMs,
    });
    const vitals = { ...beat.vitals, restarts };
    const blocked = this.refusesServer && { blocked: "the server has gone back", blockedBy: ["server-went-back"] };
    this.#world.publish(
      BUCKETS.deviceHeartbeat,
      this.id,
      bytesOf({ ...beat, intervalMs, vitals, deferred, ...blocked }),
    );
  }

  #readMail(): void {
    this.#rewindWatch?.countDesiredState(this.#world.inbox(BUCKETS.desiredState, this.id));
    this.workload.followDesiredState();
    this.#followMetering();
    const unseen = <T extends { attemptId: string }>(bucket: BucketName) =>
      this.#world.inbox(bucket, this.id).values().map((value): T => JSON.parse(new TextDecoder().decode(value)))
        .find(({ attemptId }) => attemptId !== undefined && !this.#attempts.has(attemptId));
    const attempt = unseen<AgentUpgradeAttempt>(BUCKETS.upgradeIntent);
    const task = unseen<SystemUpgradeAttempt>(BUCKETS.systemUpgradeIntent);
    this.hasMail = attempt !== undefined || task !== undefined;
    if (this.hasMail) this.pace.onChange(this.#world.nowMs());
    const isPutOff = attempt !== undefined && (this.defers || this.#task !== undefined);
    const since = this.#deferred?.since ?? this.#now;
    this.#deferred = isPutOff ? { attemptId: attempt.attemptId, reason: "DiskLow", since } : undefined;
    if (this.#upgrade !== undefined || this.#task !== undefined) return;
    if (attempt !== undefined && !isPutOff) {
      this.#accept(attempt);
      this.upgradeFailure = undefined;
      if (contentIn(attempt.targetVersion) === this.runs.release.content) {
        return this.#reportUpgrade(attempt, "complete");
      }
      this.#upgrade = {
        attempt,
        endsAtMs: this.begin("release", contentIn(attempt.targetVersion), attempt.releaseRevision),
      };
      this.#reportUpgrade(attempt, "preparing");
    } else if (task !== undefined) {
      this.#accept(task);
      this.#task = { attempt: task, rebootsAtMs: this.#world.nowMs() + this.traits.installS * 1_000 };
      this.#reportTask(task, "upgrading");
    }
  }

  #accept({ attemptId }: { readonly attemptId: string }): void {
    this.#attempts.add(attemptId);
    this.#rewindWatch?.countOrder();
  }

  #followMetering(): void {
    const order = this.#world.inbox(BUCKETS.systemUpgradeIntent, this.id).get(meteringKey(this.id));
    if (order === undefined || JSON.parse(new TextDecoder().decode(order)).metered === this.pace.isMetered) return;
    this.pace.switchOver();
    this.#sayInfo();
  }

  /** @returns when the download ends */
  begin(kind: Kind, content: number, revision = 1): number {
    const atMs = this.#world.nowMs();
    const untilMs = atMs + this.traits.installS * 1_000;
    this.changed[kind] = { fromMs: atMs, untilMs };
    this.#world.onStart({
      machine: this,
      kind,
      content,
      revision,
      atMs,
      wasFailing: kind === "release" ? this.runs.release.restarts > 0 : this.workload.wasFailingBefore(kind),
    });
    return untilMs;
  }

  /** An upgrade cannot end without a network: the new agent must be downloaded, and must reach NATS to be committed. */
  #continueUpgrade(): void {
    const nowMs = this.#world.nowMs();
    if (this.#upgrade === undefined || nowMs < this.#upgrade.endsAtMs) return;
    const { fromMs = nowMs } = this.changed.release ?? {};
    this.changed.release = { fromMs, untilMs: nowMs };
    if (this.hasNetwork) this.#endUpgrade(this.#upgrade.attempt);
  }

  #endUpgrade(attempt: AgentUpgradeAttempt): void {
    this.#upgrade = undefined;
    const content = contentIn(attempt.targetVersion);
    const symptom = this.flawOf(content)?.symptom;
    if (!this.canDownload || symptom === "unavailable") {
      const failure = { failureClass: "environment", reason: "FetchStatus", error: "the server answered 404" };
      return this.#failUpgrade(attempt, failure);
    }
    if (symptom === "neverStarts") {
      const transitions = ["rolling-back", "failed"].map((phase) => ({ phase, at: this.#now }));
      const failure = { failureClass: "version", reason: "ExitedBeforeReady", error: "exited with 1", transitions };
      this.#failUpgrade(attempt, failure);
      this.runs.release.startedAtMs = this.#world.nowMs();
      return this.#announce();
    }
    this.run("release", content);
    this.#announce();
    this.#reportUpgrade(attempt, "complete");
  }

  #failUpgrade(attempt: AgentUpgradeAttempt, failure: { readonly reason: string }): void {
    this.upgradeFailure = { content: contentIn(attempt.targetVersion), reason: failure.reason };
    this.failedAtMs.release = this.#world.nowMs();
    this.#reportUpgrade(attempt, "failed", failure);
  }

  #reportUpgrade(attempt: AgentUpgradeAttempt, phase: UpgradePhase, more = {}): void {
    const { artifact: { sha256: artifactSha256 }, releaseIdentity } = attempt;
    const startedAt = new Date(this.#world.nowMs() - (phase === "preparing" ? 0 : this.traits.installS * 1_000));
    const status = statusOf(attempt, phase, { startedAt: startedAt.toISOString(), updatedAt: this.#now });
    this.say(BUCKETS.upgradeStatus, this.id, { ...status, artifactSha256, releaseIdentity, ...more });
  }

  #reportTask(attempt: SystemUpgradeAttempt, phase: TaskPhase): void {
    const status = taskStatusOf(attempt, phase, this.#boot, this.#now);
    this.say(BUCKETS.systemUpgradeStatus, systemUpgradeKey(this.id, attempt.runId), status);
  }

  /** Publishes a document as soon as there is a connection. Null deletes the key. */
  say(bucket: BucketName, key: string, document: object | null): void {
    this.#said.set(`${bucket} ${key}`, [bucket, key, document && bytesOf(document)]);
    this.#unsent.add(`${bucket} ${key}`);
  }

  /** Call it also once the loop has acted on a tick. */
  flush(): void {
    if (this.#unsent.size === 0 || !this.isOnline) return;
    for (const name of this.#unsent) {
      const said = this.#said.get(name);
      if (said === undefined || this.#lacksEntry(...said)) continue;
      this.#unsent.delete(name);
      if (said[0] === BUCKETS.deviceInfo && this.#rewindWatch !== undefined) this.#rewindWatch.publish(this.#info);
      else this.#world.publish(...said);
    }
  }

  /** Whether this is the status of a deployment whose entry the restarted agent cannot read. */
  #lacksEntry(bucket: BucketName, key: string, value: Uint8Array | null): boolean {
    if (!this.#hasForgottenEntries || bucket !== BUCKETS.deploymentStatus || value === null) return false;
    return this.refusesServer || !this.#world.inbox(BUCKETS.desiredState, this.id).has(key);
  }

  get #now(): string {
    return new Date(this.#world.nowMs()).toISOString();
  }
}
