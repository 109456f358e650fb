/**
 * The container of a scripted device, by the rules of `agent/workloads`: a replacement that fails leaves the old
 * container running, and is tried again when the entry changes or some time has passed.
 *
 * @module
 */
import { WORKLOAD_RETRY_MAX_MS } from "../../../agent/config.ts";
import { identityOf } from "../../../agent/workloads/deployment_view.ts";
import { applySnapshot, type HeldEntry, NOTHING_HELD, readSnapshot } from "../../../agent/workloads/desired_state.ts";
import { REPLACE_RETRY_MS } from "../../../agent/workloads/slot_history.ts";
import { type BucketName, BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import type { DeploymentPhase, DeploymentReason } from "../../../contracts/fleet_deployment.ts";
import { sameJson } from "../../../fleet/same_json.ts";
import { contentIn, type Flaw, isTypo, type Kind, type Subject, type Traits } from "./changes.ts";
import type { Pace } from "./pace.ts";

/** A current agent takes a container back after this many restarts. */
const ROLL_BACK_AFTER_RESTARTS = 3;

/** An agent or a container. */
export interface Program {
  readonly content: number;
  startedAtMs: number;
  restarts: number;
}

/** What a device reads from the broker. */
export interface Mailbox {
  nowMs(): number;
  /** The values that the bucket holds for this device. */
  inbox(bucket: BucketName, deviceId: string): ReadonlyMap<string, Uint8Array>;
  /** The value that `device-secrets` holds for a device. */
  secret(deviceId: string, version: string): string | undefined;
}

/** What a workload needs of its device. `machine.ts` describes each member. */
interface Host {
  readonly id: string;
  readonly traits: Traits;
  readonly pace: Pace;
  readonly canDownload: boolean;
  readonly isUnhealthy: boolean;
  readonly runs: { deployment?: Program | undefined };
  readonly harmedSinceMs: { deployment?: number | undefined };
  readonly failedAtMs: { deployment?: number };
  readonly changed: Partial<Record<Subject, { readonly fromMs: number; readonly untilMs: number }>>;
  flawOf(content: number): Flaw | undefined;
  begin(kind: Kind, content: number, revision?: number): number;
  run(kind: Kind, content: number): void;
  say(bucket: BucketName, key: string, document: object | null): void;
}

interface Outcome {
  readonly phase: DeploymentPhase;
  readonly reason?: DeploymentReason;
}

export class Workload {
  /** The delivered secret that it was last told to use. */
  secret: string | undefined;
  /** Whether the container was failing when that secret came. */
  wasFailingBeforeSecret = false;
  /** When it last stopped a running container for a new one, and whether that was a fix. */
  lastSwitch: { readonly atMs: number; readonly isFix: boolean } | undefined;
  /** The images that it has downloaded before a window, or is downloading. */
  download: { readonly version: string; readonly endsAtMs: number; state: "pulling" | "done" } | undefined;
  /** The `startBy` that it was too late for. */
  #missed: string | undefined;
  #isFix = false;
  readonly #machine: Host;
  readonly #world: Mailbox;
  #held = NOTHING_HELD;
  #entry: HeldEntry | undefined;
  #pullEndsAtMs: number | undefined;
  #triesAgainAtMs: number | undefined;
  /** The content that it would go back to. */
  #previous: number | undefined;
  #reportedIdentity: ReturnType<typeof identityOf> | undefined;
  /** The secret with which the running container was made. */
  #runningSecret: string | undefined;
  #outcome: Outcome = { phase: "pending" };
  #outcomeSince = "";
  #published: object | undefined;

  constructor(machine: Host, world: Mailbox) {
    this.#machine = machine;
    this.#world = world;
  }

  get isPulling(): boolean {
    return this.#pullEndsAtMs !== undefined;
  }

  get isFailing(): boolean {
    return this.#outcome.phase === "failed";
  }

  get lacksImage(): boolean {
    return this.#outcome.reason === "ImageUnavailable";
  }

  tick(): void {
    const nowMs = this.#world.nowMs();
    if (nowMs >= (this.#pullEndsAtMs ?? this.#triesAgainAtMs ?? Infinity)) this.#replace();
    if (this.isPulling && this.#isTooLate()) this.#miss();
    if (this.download?.state === "pulling" && nowMs >= this.download.endsAtMs) {
      this.download.state = "done";
      this.#report(this.#outcome);
    }
    const container = this.#machine.runs.deployment;
    const followsHealth = this.#outcome.phase === "ready" || this.#outcome.reason === "ContainerUnhealthy";
    if (container === undefined || !followsHealth || this.#triesAgainAtMs !== undefined) return;
    if (this.#machine.isUnhealthy !== this.isFailing) this.#reportRunning(container);
  }

  /** Reads the desired state by the agent's own rule. */
  followDesiredState(): void {
    const machine = this.#machine;
    const [before, entry] = [this.#entry, this.#readEntry()];
    this.#entry = entry;
    if (before !== undefined && before.deploymentId !== entry?.deploymentId) this.#remove(before);
    if (entry === undefined || JSON.stringify(entry) === JSON.stringify(before)) return;
    machine.pace.onChange(this.#world.nowMs());
    const isDownloaded = this.download?.state === "done" && this.download.version === entry.version;
    this.#followNext(entry);
    const isRekeyed = entry.values?.secrets?.key !== before?.values?.secrets?.key;
    if (isRekeyed) this.#takeSecret(entry.values?.secrets?.key);
    const content = contentOf(entry);
    const isSame = before?.deploymentId === entry.deploymentId && contentOf(before) === content;
    // What the agent has taken back waits for a new revision. Any other failure is tried again at a new generation.
    const stamp = this.#outcome.reason === "RolledBack" ? "revision" : "generation";
    const isRetried = this.isFailing && entry[stamp] !== before?.[stamp];
    const isRenewed = this.#missed !== undefined && entry.startBy !== this.#missed;
    if (isSame && (this.isPulling || !isRekeyed && !isRetried && !isRenewed)) return this.#report(this.#outcome);
    this.#pullEndsAtMs = this.#triesAgainAtMs = this.#missed = undefined;
    this.#isFix = this.isFailing && !this.lacksImage;
    const container = machine.runs.deployment;
    // Nobody else knows which container it has gone back to, or has kept.
    if (!isSame) machine.changed.deployment = { fromMs: this.#world.nowMs(), untilMs: this.#world.nowMs() };
    if (container?.content !== content) {
      if (this.#isTooLate()) return this.#miss();
      this.#pullEndsAtMs = machine.begin("deployment", content, entry.revision);
      if (isDownloaded || isRenewed) this.#pullEndsAtMs = this.#world.nowMs();
      this.#report({ phase: "progressing", reason: "Pulling" });
    } else if (this.#runningSecret === this.secret) this.#reportRunning(container);
    else this.#replace();
  }

  #followNext({ next }: HeldEntry): void {
    if (this.#machine.traits.isOld || next?.version === this.download?.version) return;
    const endsAtMs = this.#world.nowMs() + this.#machine.traits.installS * 1_000;
    this.download = next && { version: next.version, endsAtMs, state: "pulling" };
  }

  #isTooLate(): boolean {
    const { harmedSinceMs, runs, traits } = this.#machine;
    const isServing = runs.deployment !== undefined && harmedSinceMs.deployment === undefined;
    return !traits.isOld && isServing && this.#world.nowMs() >= Date.parse(this.#entry?.startBy ?? "");
  }

  /** The failure of an earlier try stays in view. */
  #miss(): void {
    this.#pullEndsAtMs = undefined;
    if (this.#triesAgainAtMs !== undefined) return;
    this.#missed = this.#entry?.startBy;
    this.#report({ phase: "pending", reason: "WaitingForWindow" });
  }

  onCrash(container: Program): void {
    // It may be left over from an earlier entry, because the present one could not be pulled or started.
    if (this.isPulling || this.#triesAgainAtMs !== undefined || container.content !== contentOf(this.#entry)) return;
    const mayGoBack = !this.#machine.traits.isOld && this.#entry?.rollBack !== false;
    if (!mayGoBack || this.#previous === undefined || container.restarts < ROLL_BACK_AFTER_RESTARTS) {
      return this.#reportRunning(container);
    }
    this.#machine.run("deployment", this.#previous);
    this.#previous = undefined;
    this.#report({ phase: "failed", reason: "RolledBack" });
  }

  #readEntry(): HeldEntry | undefined {
    const { id } = this.#machine;
    const values = [...this.#world.inbox(BUCKETS.desiredState, id)].map(([key, value]) => ({ key, value }));
    this.#held = applySnapshot(this.#held, readSnapshot(id, values)).held;
    return [...this.#held.entries.values()].at(-1);
  }

  #remove({ deploymentId }: HeldEntry): void {
    const machine = this.#machine;
    machine.say(BUCKETS.deploymentStatus, deploymentStatusKey(machine.id, deploymentId), null);
    machine.runs.deployment = machine.harmedSinceMs.deployment = undefined;
    this.#pullEndsAtMs =
      this.#triesAgainAtMs =
      this.#previous =
      this.#published =
        undefined;
    this.#outcome = { phase: "pending" };
  }

  #takeSecret(version: string | undefined): void {
    const nowMs = this.#world.nowMs();
    this.secret = version && (this.#world.secret(this.#machine.id, version) ?? "undelivered");
    this.wasFailingBeforeSecret = this.isFailing;
    this.#machine.changed.secret = { fromMs: nowMs, untilMs: nowMs };
  }

  /** Puts a container of the entry in the place of the running one, if it passes its trial. */
  #replace(): void {
    const machine = this.#machine;
    const [content, running] = [contentOf(this.#entry), machine.runs.deployment];
    const symptom = machine.flawOf(content)?.symptom;
    const isNew = running?.content !== content;
    if (this.#isTooLate()) return this.#miss();
    this.#pullEndsAtMs = this.#triesAgainAtMs = undefined;
    if (isNew && (!machine.canDownload || symptom === "unavailable")) {
      return this.#fail("ImageUnavailable", WORKLOAD_RETRY_MAX_MS);
    }
    if (running !== undefined) this.lastSwitch = { atMs: this.#world.nowMs(), isFix: this.#isFix };
    if (symptom === "neverStarts" || isTypo(this.secret)) return this.#fail("ContainerFailed", REPLACE_RETRY_MS);
    // The first container has no trial, as there is nothing to go back to.
    if (machine.isUnhealthy && running !== undefined) return this.#fail("ContainerUnhealthy", REPLACE_RETRY_MS);
    if (isNew && machine.harmedSinceMs.deployment === undefined) this.#previous = running?.content;
    this.#runningSecret = this.secret;
    machine.run("deployment", content);
    this.#reportRunning({ restarts: 0 });
  }

  #fail(reason: DeploymentReason, tryAgainAfterMs: number): void {
    this.#triesAgainAtMs = this.#world.nowMs() + tryAgainAfterMs;
    this.#report({ phase: "failed", reason });
  }

  #reportRunning({ restarts }: Pick<Program, "restarts">): void {
    if (this.#machine.isUnhealthy) this.#report({ phase: "failed", reason: "ContainerUnhealthy" });
    else this.#report(restarts === 0 ? { phase: "ready" } : { phase: "failed", reason: "ContainerRestarts" });
  }

  #report(outcome: Outcome): void {
    if (this.#entry === undefined) return;
    const { failedAtMs, id, runs, traits: { isOld } } = this.#machine;
    const identity = identityOf(this.#entry);
    const { phase, reason } = outcome;
    const now = new Date(this.#world.nowMs()).toISOString();
    // As in the agent, the answer to another entry begins a new spell, even in the same phase.
    const isSameEntry = sameJson(identity, this.#reportedIdentity);
    if (phase !== this.#outcome.phase || !isSameEntry) this.#outcomeSince = now;
    this.#reportedIdentity = identity;
    this.#outcome = outcome;
    if (this.isFailing) failedAtMs.deployment = this.#world.nowMs();
    const restarts = isOld ? undefined : runs.deployment?.restarts || undefined;
    const states = { pending: "pending", progressing: "pulling", ready: "running", failed: "failed" };
    const status = {
      ...{ schema: 1, deviceId: id, ...identity, phase, reason },
      ...isOld && { version: undefined, revision: undefined },
      missed: this.#missed,
      download: this.download && { version: this.download.version, state: this.download.state },
      error: this.isFailing ? `app: ${reason}` : undefined,
      containers: [{ name: "app", state: reason === "ContainerRestarts" ? "restarting" : states[phase], restarts }],
      since: this.#outcomeSince,
    };
    // An agent does not publish a status again that has not changed.
    if (sameJson(status, this.#published)) return;
    this.#published = status;
    this.#machine.say(BUCKETS.deploymentStatus, deploymentStatusKey(id, identity.deploymentId), {
      ...status,
      updatedAt: now,
    });
  }
}

function contentOf(entry: HeldEntry | undefined): number {
  return contentIn(entry?.workload.kind === "containers" ? entry.workload.containers[0]?.image ?? "" : "");
}
