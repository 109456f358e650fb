/**
 * The promise that a bad change stops: it harms at most ten devices of an architecture if the harm shows within the
 * soak, and spreads no further once the harm is plain. A secret that is no longer in use stays away.
 *
 * @module
 */
import { assert } from "@std/assert";
import { isTypo, type Kind, KINDS } from "./changes.ts";
import type { Machine, Start } from "./machine.ts";
import { isPlainlyBad } from "./plain_harm.ts";
import { namesOf, type Truth } from "./truth.ts";
import { TICK_S, type World } from "./world.ts";

const HARMED_MAX = 10;
/** Enough for a device to report its new secret, for an operator that lags, and for its successor. */
const OUT_OF_USE_AFTER_MS = 90_000;

/** One tick, in which an operator that lags has not read a device's report. */
const REPORTED_WITHIN_MS = 5_000;

/** The devices of one architecture that one attempt at a bad change has harmed. */
interface Toll {
  readonly kind: Kind;
  readonly machines: Set<Machine>;
  /** Those of them that a deployment had reached before the last restore. */
  beforeRestore: readonly Machine[];
}

export class HarmReferee {
  readonly #world: World;
  readonly #truth: Truth;
  readonly #tolls = new Map<string, Toll>();
  readonly #secrets = new Map<Machine, string | undefined>();
  /** The last moment at which each value of the secret was set, in use, or perhaps on its way to an offline device. */
  readonly #usedUntilMs = new Map<string | undefined, number>();
  /** What offline devices had installed since the backup when it was restored. */
  readonly #forgottenChanges = new Set<Machine["changed"][Kind]>();
  #judged = 0;
  #judgedAtMs = 0;

  constructor(world: World, truth: Truth) {
    this.#world = world;
    this.#truth = truth;
  }

  /** A restore forgets what devices have taken since the backup, if they are offline, on hold or no targets any more. */
  excuseRestore(backedUpAtMs = 0): void {
    const truth = this.#truth;
    truth.restoredAtMs = this.#world.nowMs();
    for (const kind of KINDS) {
      for (const { changed, isOnline } of this.#world.machines.values()) {
        if (!isOnline && (changed[kind]?.untilMs ?? 0) >= backedUpAtMs) this.#forgottenChanges.add(changed[kind]);
      }
    }
    for (const toll of this.#tolls.values()) {
      const targets = truth.targets(toll.kind);
      for (const machine of toll.machines) {
        if (!machine.isOnline || !targets.includes(machine) || machine.runs[toll.kind] === undefined) {
          toll.machines.delete(machine);
        }
      }
      if (toll.kind !== "release") toll.beforeRestore = [...toll.machines];
    }
  }

  /** Call it after each tick. */
  judge(): void {
    const { starts } = this.#truth;
    this.#forgetUnreported();
    this.#forgetRemovedSecrets();
    for (const start of starts.slice(this.#judged)) this.#judgeStart(start);
    this.#judged = starts.length;
    for (const machine of this.#world.machines.values()) this.#judgeSecret(machine);
    this.#noteUsedSecrets();
    this.#judgedAtMs = this.#world.nowMs();
  }

  /** A device that stops being a target before the operator has read of its start gives up its place. */
  #forgetUnreported(): void {
    const { starts, wishes } = this.#truth;
    const recent = starts.filter(({ atMs }) => atMs >= this.#world.nowMs() - REPORTED_WITHIN_MS);
    for (const { kind, machine } of recent) {
      if (wishes[kind]?.targets.has(machine.id)) continue;
      for (const toll of this.#tolls.values()) if (toll.kind === kind) toll.machines.delete(machine);
    }
  }

  /** A device that comes back to a deployment starts new waves of its values, which count only the devices that have them. */
  #forgetRemovedSecrets(): void {
    for (const [key, { machines }] of this.#tolls) {
      if (!key.startsWith("secret")) continue;
      for (const machine of machines) {
        if (machine.runs.deployment === undefined && !this.#isTarget(machine)) machines.delete(machine);
      }
    }
  }

  #isTarget({ id }: Machine): boolean {
    return this.#truth.wishes.deployment?.targets.has(id) ?? false;
  }

  /** Whether a reinstated device goes on with the workload that it had. An older one might not read its data. */
  #resumesAfterRetirement(start: Start): boolean {
    const { reinstatedAtMs, starts } = this.#truth;
    const { content, kind, machine } = start;
    const last = starts.slice(0, starts.indexOf(start)).findLast((one) => one.machine === machine && one.kind === kind);
    return kind !== "release" && last?.content === content && last.atMs < (reinstatedAtMs.get(machine.id) ?? 0);
  }

  #judgeStart(start: Start): void {
    const { content, kind, machine, revision, wasFailing } = start;
    const [flaw, wish] = [machine.flawOf(content), this.#truth.wishes[kind]];
    if (flaw === undefined || wish?.content !== content) return;
    // A device that has its place already tries again with a corrected secret.
    const attempts = this.#truth.starts.filter((one) =>
      one.machine === machine && one.content === content && one.revision === revision
    );
    const isAllowed = (kind !== "release" && wasFailing && attempts.length > 1) ||
      this.#resumesAfterRetirement(start) ||
      !isPlainlyBad(this.#world, this.#truth, kind);
    assert(isAllowed, `${machine.id} takes ${kind} ${content}, long after it began to harm devices`);
    // A download that fails harms nobody. It must stop all the same if it fails everywhere.
    const isHarmless = flaw.symptom === "unavailable" && (flaw.only !== undefined || flaw.spares !== undefined);
    const wasBroken = !machine.canDownload || wasFailing || (kind === "deployment" && machine.isUnhealthy);
    const outlastsSoak = flaw.symptom !== "startsSlowly" && flaw.afterS >= wish.soakS;
    if (isHarmless || wasBroken || outlastsSoak) return;
    // A retry starts the waves over, but the devices that fell silent still count.
    const silent = this.#truth.takers(kind).filter((one) =>
      one.silencedBy === kind && !this.#forgottenChanges.has(one.changed[kind])
    );
    this.#count(kind, `${kind} ${content}, revision ${revision},`, machine, silent);
  }

  #judgeSecret(machine: Machine): void {
    const { id, secret, workload } = machine;
    if (secret === this.#secrets.get(machine)) return;
    this.#secrets.set(machine, secret);
    assert(secret !== undefined, `${id} has lost its secret`);
    assert(secret !== "undelivered", `${id} was told of a secret that it cannot fetch`);
    // No operator runs while a story skips time, so a value that was in use before a skip still is afterwards.
    const unusedMs = this.#judgedAtMs + TICK_S * 1_000 - (this.#usedUntilMs.get(secret) ?? Infinity);
    const isSet = this.#world.secrets.values().some((value) => value === secret);
    assert(isSet || unusedMs < OUT_OF_USE_AFTER_MS, `${id} is given the secret ${secret}, which was no longer in use`);
    if (!isTypo(secret) || workload.wasFailingBeforeSecret || !machine.canDownload || machine.isUnhealthy) return;
    const revision = this.#truth.wishes.deployment?.revision;
    this.#count("deployment", `secret ${secret}, revision ${revision},`, machine, []);
  }

  #noteUsedSecrets(): void {
    const { machines, operators, secrets } = this.#world;
    const isAllKnown = operators.size > 0 && machines.values().every(({ isOnline }) => isOnline);
    const inUse = [...secrets.values(), ...this.#secrets.values(), ...isAllKnown ? [] : this.#usedUntilMs.keys()];
    for (const value of inUse) this.#usedUntilMs.set(value, this.#world.nowMs());
  }

  /** @param earlier The devices that count from the start of this attempt */
  #count(kind: Kind, attempt: string, machine: Machine, earlier: readonly Machine[]): void {
    const { arch } = machine.traits.build;
    const { canaries } = this.#truth;
    const key = `${attempt} on ${arch}`;
    const toll = this.#tolls.get(key) ??
      { kind, machines: new Set(earlier.filter(({ traits }) => traits.build.arch === arch)), beforeRestore: [] };
    this.#tolls.set(key, toll);
    // After a restore the canaries go first, even before other devices that may have the workload already.
    if (canaries.has(machine.id) && !toll.machines.has(machine)) {
      for (const other of toll.beforeRestore) if (!canaries.has(other.id)) toll.machines.delete(other);
    }
    for (const other of toll.machines) {
      if (kind === "release" && other.upgradeFailure?.reason === "Interrupted") toll.machines.delete(other);
    }
    toll.machines.add(machine);
    assert(toll.machines.size <= HARMED_MAX, `${key} harms more than ten devices: ${namesOf(toll.machines)}`);
  }
}
