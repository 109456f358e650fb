/**
 * The promise that a bad change stops: it harms at most ten devices of an architecture if the harm shows within the
 * soak, spreads no further once the harm is plain, and shows in `fleetctl status`.
 *
 * @module
 */
import { assert } from "@std/assert";
import { SOON_AFTER_MS } from "../../../fleet/rollout/target.ts";
import type { Finding } from "../../../fleet/status/finding.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { harms, isTypo, type Kind, KINDS, RESOURCES } from "./changes.ts";
import type { Machine, Start } from "./machine.ts";
import { GROUP, namesOf, type Truth } from "./truth.ts";
import type { World } from "./world.ts";

const HARMED_MAX = 10;
/** Fewer harmed devices may be bad luck. */
export const HARMED_MIN = 3;
/** Silence takes 132 s to show, and as long again to tell from an outage. */
const NOTICED_WITHIN_S = 300;

/** One tick, in which an operator that lags has not read a device's report. */
const REPORTED_WITHIN_MS = 5_000;

/** Devices that turn silent this close together may be in the same outage: their last heartbeats may be only 45 s apart. */
const SAME_OUTAGE_MS = 75_000;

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
  /** Contents that had harmed devices before a restore which cannot say what they run: silent ones, and old agents. */
  readonly #forgotten = new Set<number | undefined>();
  /** What offline devices had installed since the backup when it was restored. */
  readonly #forgottenChanges = new Set<Machine["changed"][Kind]>();
  #judged = 0;

  constructor(world: World, truth: Truth) {
    this.#world = world;
    this.#truth = truth;
  }

  /** A restore forgets what devices have taken since the backup, if they are offline, on hold or no targets any more. */
  excuseRestore(backedUpAtMs = 0): void {
    const truth = this.#truth;
    for (const kind of KINDS) {
      for (const { changed, isOnline } of this.#world.machines.values()) {
        if (!isOnline && (changed[kind]?.untilMs ?? 0) >= backedUpAtMs) this.#forgottenChanges.add(changed[kind]);
      }
      const isUntold = ({ isSilenced, traits }: Machine) => isSilenced || (kind === "deployment" && traits.isOld);
      if (this.#harmed(kind).some(isUntold)) this.#forgotten.add(truth.wishes[kind]?.content);
    }
    for (const toll of this.#tolls.values()) {
      const targets = truth.targets(toll.kind);
      for (const machine of toll.machines) {
        if (!machine.isOnline || !targets.includes(machine) || machine.runs[toll.kind] === undefined) {
          toll.machines.delete(machine);
        }
      }
      if (toll.kind === "deployment") toll.beforeRestore = [...toll.machines];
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

  #judgeStart({ content, kind, machine, revision, wasFailing }: Start): void {
    const [flaw, wish] = [machine.flawOf(content), this.#truth.wishes[kind]];
    if (flaw === undefined || wish?.content !== content) return;
    // A device that has its place already tries again with a corrected secret.
    const attempts = this.#truth.starts.filter((one) =>
      one.machine === machine && one.content === content && one.revision === revision
    );
    const isAllowed = (kind === "deployment" && wasFailing && attempts.length > 1) || !this.#isPlainlyBad(kind);
    assert(isAllowed, `${machine.id} takes ${kind} ${content}, long after it began to harm devices`);
    // A download that fails harms nobody. It must stop all the same if it fails everywhere.
    const isHarmless = flaw.symptom === "unavailable" && (flaw.only !== undefined || flaw.spares !== undefined);
    const wasBroken = !machine.canDownload || kind === "deployment" && (wasFailing || machine.isUnhealthy);
    if (isHarmless || wasBroken || flaw.afterS >= wish.soakS) return;
    // A retry starts the waves over, but the devices that fell silent still count.
    const silent = this.#harmed(kind).filter((one) =>
      one.isSilenced && flaw.symptom === "silences" && !this.#forgottenChanges.has(one.changed[kind])
    );
    this.#count(kind, `${kind} ${content}, revision ${revision},`, machine, silent);
  }

  #judgeSecret(machine: Machine): void {
    const { id, secret, workload } = machine;
    if (secret === this.#secrets.get(machine)) return;
    this.#secrets.set(machine, secret);
    assert(secret !== undefined, `${id} has lost its secret`);
    assert(secret !== "undelivered", `${id} was told of a secret that it cannot fetch`);
    if (!isTypo(secret) || workload.wasFailingBeforeSecret || !machine.canDownload || machine.isUnhealthy) return;
    const revision = this.#truth.wishes.deployment?.revision;
    this.#count("deployment", `secret ${secret}, revision ${revision},`, machine, []);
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

  /** The targets on which the present content crashes, or that it keeps silent. */
  #harmed(kind: Kind, forMs = 0): Machine[] {
    const sinceMs = this.#world.nowMs() - forMs;
    return this.#truth.takers(kind).filter(({ harmedSinceMs }) => (harmedSinceMs[kind] ?? Infinity) <= sinceMs);
  }

  /** How long the present content may harm devices before it must have been noticed. An old agent takes four restarts. */
  noticedWithinS(kind: Kind): number {
    const flaw = this.#truth.flawOf(kind);
    return flaw?.symptom === "crashes" ? 120 + 4 * flaw.afterS : NOTICED_WITHIN_S;
  }

  /** Whether the present content has harmed so many devices, for so long, that anybody would have noticed. */
  #isPlainlyBad(kind: Kind): boolean {
    const truth = this.#truth;
    const flaw = truth.flawOf(kind);
    if (flaw === undefined || this.#forgotten.has(truth.wishes[kind]?.content)) return false;
    // A silenced device that was no target at the restore, and has become one again, looks like an outage.
    if (this.#harmed(kind).some((one) => one.isSilenced && this.#forgottenChanges.has(one.changed[kind]))) return false;
    const noticedMs = 1_000 * this.noticedWithinS(kind);
    if (this.#world.nowMs() - Math.max(truth.outageUntilMs, truth.unattendedUntilMs) < noticedMs) return false;
    // To this change, the devices that the other one silences are an outage.
    const other = kind === "release" ? "deployment" : "release";
    if (this.#harmed(other).some(({ isSilenced }) => isSilenced)) return false;
    if (flaw.symptom === "silences" && this.#coincidesWithOutage(kind)) return false;
    const symptom = flaw.symptom === "silences" ? "silence" : kind;
    const harmed = this.#harmed(kind, noticedMs).filter((machine) => {
      const trouble = truth.troubles.findLast((one) => one.machine === machine && one.symptom === symptom);
      // Whoever retries asks for new attempts. Of the earlier ones, only those of the silent devices still count.
      const start = truth.starts.findLast((one) => one.machine === machine && one.kind === kind);
      const counts = flaw.symptom === "silences" || start?.revision === truth.wishes[kind]?.revision;
      return counts && machine.hasNetwork && trouble?.suspects.join() === kind;
    }).length;
    const takers = truth.takers(kind);
    if (flaw.symptom === "silences" && this.#looksLikeChurn(kind, harmed)) return false;
    const exposed = takers.filter((machine) => harms(flaw, machine));
    return harmed >= HARMED_MIN && 2 * harmed > exposed.length && 10 * harmed > takers.length;
  }

  /** Whether about as many devices come and go anyway. Without a baseline, two that went offline before the change suggest that. */
  #looksLikeChurn(kind: Kind, harmed: number): boolean {
    const { restless, starts, troubles, wishes } = this.#truth;
    const [fleet, takers] = [this.#world.machines.size, this.#truth.takers(kind).length];
    if (harmed * fleet <= restless.size * takers) return true;
    const beganMs = starts.find((one) => one.kind === kind && one.content === wishes[kind]?.content)?.atMs ?? 0;
    const targets = this.#truth.targets(kind);
    const gone = troubles.filter(({ machine, symptom }) => symptom === "silence" && targets.includes(machine))
      .filter(({ fromMs, untilMs = Infinity }) =>
        fromMs < beganMs && fromMs > beganMs - SOON_AFTER_MS && untilMs > beganMs
      );
    if (gone.length !== 2 || targets.length - takers - gone.length >= HARMED_MAX) return false;
    const expected = takers * gone.length / targets.length;
    return harmed < takers && harmed <= expected + 3 * Math.sqrt(expected);
  }

  /** Whether an outage that still lasts began with the first deaths, or came to light with them because the operator saw it late. */
  #coincidesWithOutage(kind: Kind): boolean {
    const harmed = this.#harmed(kind);
    const diedAtMs = Math.min(...harmed.map(({ harmedSinceMs }) => harmedSinceMs[kind] ?? Infinity));
    const { troubles, watchedSinceMs } = this.#truth;
    const cutOff = troubles.filter(({ machine, symptom, untilMs }) =>
      symptom === "silence" && untilMs === undefined && !machine.hasNetwork
    );
    const isRevealed = diedAtMs <= watchedSinceMs + SAME_OUTAGE_MS;
    const coinciding = cutOff.filter(({ fromMs }) => isRevealed || Math.abs(diedAtMs - fromMs) <= SAME_OUTAGE_MS);
    const takers = this.#truth.takers(kind).length;
    const others = this.#world.machines.size - takers;
    // In a small fleet, one or two devices without the change may be as large a share as those that it has harmed.
    const isAsCommon = coinciding.length > 0 && 2 * coinciding.length * takers >= harmed.length * others;
    return coinciding.length >= HARMED_MIN || isAsCommon;
  }

  /** Call it once a bad change has had time to show. */
  async judgeStatus(kind: Kind): Promise<void> {
    const truth = this.#truth;
    const content = truth.wishes[kind]?.content;
    // The operator has not counted a failure of this very tick yet.
    const recent = truth.troubles.filter(({ fromMs }) => fromMs > this.#world.nowMs() - REPORTED_WITHIN_MS);
    const failing = truth.failing(kind).filter((one) => !recent.some(({ machine }) => machine === one));
    const victims = truth.targets(kind).filter((machine) =>
      machine.flawOf(content) && machine.hasNetwork && truth.startedSince(kind, 0).includes(machine) &&
      (failing.includes(machine) || this.#harmed(kind, 1_000 * NOTICED_WITHIN_S).includes(machine))
    );
    if (victims.length === 0) return;
    const { code, findings } = await statusOf(this.#world);
    const named = findingsOn(kind, findings);
    const shown = JSON.stringify(findings);
    // One or two silent devices may be bad luck, and a finding about devices tells of them.
    const isHeard = victims.some(({ isSilenced }) => !isSilenced);
    const isPlainlyBad = this.#isPlainlyBad(kind);
    if (!isHeard && !isPlainlyBad) return;
    // So may one or two agents that crash only after their upgrade went well.
    const noticeable = this.#harmed(kind, 1_000 * this.noticedWithinS(kind)).filter((one) => victims.includes(one));
    const isLate = kind === "release" && noticeable.length < HARMED_MIN && victims.every((one) => !one.upgradeFailure);
    if (isLate) return assert(findings.length > 0, `status says nothing about the agents that ${content} crashes`);
    assert(named.length > 0, `status says nothing about ${kind} ${content}\n${shown}`);
    const waited = await this.#world.fleetctl(`wait ${kind} ${RESOURCES[kind].name} --for condition=Ready --timeout 0`);
    assert(waited.code !== EXIT.ok, `wait calls ${kind} ${content} ready`);
    const isAlarmed = code === EXIT.urgent && named.some(({ urgent }) => urgent);
    assert(isAlarmed || !isPlainlyBad, `status is calm although ${kind} ${content} harms devices\n${shown}`);
  }

  /** Call it once a mistyped secret has had time to show. */
  async judgeTypoStatus(): Promise<void> {
    const truth = this.#truth;
    const typo = this.#world.secrets.get(GROUP);
    // A device that has joined with the typo has never run well, so it says nothing about the secret.
    const victims = truth.failing("deployment").filter(({ isOnline, runs, secret, workload }) =>
      isOnline && runs.deployment && secret === typo && !workload.wasFailingBeforeSecret
    );
    // The status shows one rollout of a deployment, which may be that of a bad workload.
    if (victims.length < HARMED_MIN || truth.flawOf("deployment") !== undefined) return;
    // If half of the devices without the typo begin to fail too, that looks like an outage.
    const sinceMs = Math.min(...victims.map(({ changed }) => changed.secret?.fromMs ?? Infinity));
    const others = truth.troubles.filter(({ fromMs, machine, symptom, untilMs }) =>
      symptom === "deployment" && untilMs === undefined && fromMs >= sinceMs && machine.secret !== typo
    );
    const spared = truth.targets("deployment").filter(({ secret }) => secret !== undefined && secret !== typo);
    if (others.length >= HARMED_MIN && 2 * others.length >= spared.length) return;
    const shown = JSON.stringify(findingsOn("deployment", (await statusOf(this.#world)).findings));
    assert(shown.includes("secret"), `status never mentions the mistyped secret\n${shown}`);
  }
}

export async function statusOf(world: World): Promise<{ code: number; findings: Finding[] }> {
  const { code, out } = await world.fleetctl("status -o json");
  return { code, findings: JSON.parse(out).findings };
}

export function findingsOn(kind: Kind, findings: readonly Finding[]): Finding[] {
  return findings.filter(({ subject }) => subject === `${kind}/${RESOURCES[kind].name}`);
}
