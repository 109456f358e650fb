/**
 * The promise that the right change is blamed: `fleetctl status` neither wakes anybody over a good release, workload or
 * secret, nor tells them to undo it, unless trouble has followed it that nothing visible explains.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { Finding } from "../../../fleet/status/finding.ts";
import { commandFor, isTypo, type Kind, KINDS, type Subject } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { QUIET_MS } from "./pace.ts";
import { HARMED_MIN, SILENCE_NOTICED_WITHIN_S } from "./plain_harm.ts";
import { findingsOn } from "./report_referee.ts";
import type { Outage, Trouble, Truth } from "./truth.ts";
import { type Status, TICK_S, type World } from "./world.ts";

/** Enough for a heartbeat, for an operator that lags, and for its successor. */
const CLEARED_WITHIN_MS = 90_000;
const HOUR_MS = 3_600_000;
/** So many reboots look like an agent that keeps crashing. */
const REBOOTS_LIKE_CRASHES = 4;

export class BlameReferee {
  /** The subjects whose present change succeeded long ago. Later trouble is never their fault. */
  readonly final = new Set<Subject>();
  /** The devices whose last changes or earlier health a restore has lost, or the loss of the heartbeats has blurred. */
  readonly forgotten = new Set<Machine>();
  readonly #world: World;
  readonly #truth: Truth;
  /** The last moment at which each subject's present change was bad. */
  readonly #guiltyUntilMs: Partial<Record<Subject, number>> = {};
  /** The devices that have ever been sent a mistyped secret. */
  readonly #mistyped = new Set<Machine>();

  constructor(world: World, truth: Truth) {
    this.#world = world;
    this.#truth = truth;
  }

  excuseRestore(): void {
    for (const machine of this.#world.machines.values()) {
      if (!machine.isOnline || machine.workload.isFailing) this.forgotten.add(machine);
    }
  }

  /** Call it after each tick. */
  observe(): void {
    const { machines, secrets } = this.#world;
    const nowMs = this.#world.nowMs();
    for (const kind of KINDS) if (this.#truth.flawOf(kind)) this.#guiltyUntilMs[kind] = nowMs;
    const mistyped = [...machines.values()].filter(({ secret }) => isTypo(secret));
    for (const machine of mistyped) this.#mistyped.add(machine);
    if (mistyped.length > 0 || secrets.values().some(isTypo)) this.#guiltyUntilMs.secret = nowMs;
  }

  judge({ findings }: Status): void {
    const sinceMs = this.#world.nowMs() - CLEARED_WITHIN_MS;
    if (this.#truth.unattendedUntilMs > sinceMs) return;
    for (const finding of findings) {
      for (const subject of this.#blamedBy(finding)) {
        assert(
          (this.#guiltyUntilMs[subject] ?? 0) >= sinceMs || this.mayBlame(subject, this.#namedBy(finding)),
          `status blames a good ${subject} with ${finding.code}: ${finding.why[0]}\n${JSON.stringify(finding)}`,
        );
      }
    }
  }

  /** What a finding offers for undo, in whichever words, or wakes somebody over. */
  #blamedBy(finding: Finding): Subject[] {
    const { code, command, next, urgent, what } = finding;
    const advice = urgent ? `${command} ${next}` : command;
    const blamed: Subject[] = KINDS.filter((kind) => advice.includes(commandFor(kind, "undo")));
    if (advice.includes("secret undo")) blamed.push("secret");
    if (!urgent || !code.endsWith("Dying")) return blamed;
    // It may be about an earlier content, and is right if that one was bad.
    const named = this.#namedBy(finding);
    if (named !== undefined && this.#world.flaws.has(named)) return blamed;
    const kinds = KINDS.filter((kind) => findingsOn(kind, [finding]).length > 0);
    return [...blamed, ...what.includes("secret") ? ["secret" as const] : kinds];
  }

  /** The content that a finding is about, which may have been replaced since. */
  #namedBy({ what }: Finding): number | undefined {
    return [...this.#truth.names].find(([, name]) => what.includes(name))?.[0];
  }

  /**
   * Whether three devices have got into trouble after a good change, and nothing shows that it is innocent.
   *
   * @param named See {@link #namedBy}. The devices that still have that content count besides those with the present one
   */
  mayBlame(subject: Subject, named?: number): boolean {
    if (this.final.has(subject)) return false;
    const sinceMs = this.#world.nowMs() - CLEARED_WITHIN_MS;
    const troubles = this.#truth.troubles.filter((trouble) =>
      countsUntilMs(trouble, subject) >= sinceMs && this.#follows(trouble, subject, named)
    );
    const unexplained = Map.groupBy(troubles, ({ cause }) => cause).values()
      .filter((alike) => !this.#isExplained(alike, subject)).flatMap((alike) => alike.map(({ machine }) => machine));
    // An agent restarts with its machine, whatever makes that reboot.
    const rebooting = this.#world.machines.values().filter((one) => subject === "release" && rebootsOften(one));
    return new Set([...unexplained, ...rebooting]).size >= HARMED_MIN;
  }

  /** Whether the trouble began after the device took the present or the named change, and is of a kind that it could cause. */
  #follows({ fromMs, machine, symptom }: Trouble, subject: Subject, named?: number): boolean {
    const [changed, kind] = [machine.changed[subject], kindOf(subject)];
    if (changed === undefined) return false;
    if (this.forgotten.has(machine)) return true;
    const isPresent = subject === "secret" || changed.fromMs >= (this.#truth.wishes[kind]?.sinceMs ?? Infinity);
    const last = this.#truth.starts.findLast((start) => start.machine === machine && start.kind === kind);
    const isNamed = last !== undefined && last.content === named;
    // A change is sent a tick before the device reads it.
    if (!(isPresent || isNamed) || fromMs < changed.fromMs - TICK_S * 1_000) return false;
    if (symptom === "silence") return this.#onlineMs(machine, changed.untilMs, fromMs) <= HOUR_MS;
    const wasBroken = machine.isUnhealthy ? !this.#looksHarmed(machine) : !machine.canDownload;
    return symptom === kind && (kind === "release" || !wasBroken);
  }

  /**
   * Whether an unhealthy device looks like a victim of its workload. A change that leaves a stack's unhealthy client
   * alone is not rolled back, so a device that an earlier change seems to have harmed then stays ill on the present one.
   */
  #looksHarmed(machine: Machine): boolean {
    const truth = this.#truth;
    const hasKeptChange = truth.takers("deployment").includes(machine) ||
      machine.workload.hasContainerOf(truth.wishes.deployment?.content ?? 0);
    return truth.isNewlyUnhealthy(machine) || hasKeptChange && truth.fellIllAfterChange(machine);
  }

  /** For how long a device was online between two times. */
  #onlineMs(machine: Machine, startMs: number, endMs: number): number {
    const silences = this.#truth.troubles.filter((one) => one.machine === machine && one.symptom === "silence");
    const overlapsMs = silences.map(({ fromMs, untilMs = endMs }) =>
      Math.min(untilMs, endMs) - Math.max(fromMs, startMs)
    );
    return overlapsMs.reduce((onlineMs, overlapMs) => onlineMs - Math.max(0, overlapMs), endMs - startMs);
  }

  /** @param troubles They all have one cause */
  #isExplained(troubles: readonly Trouble[], subject: Subject): boolean {
    const [cause, machines] = [troubles[0]?.cause, [...this.#world.machines.values()]];
    const victims = new Set(troubles.map(({ machine }) => machine));
    const areEnough = ({ length }: readonly Machine[]) => length >= Math.max(HARMED_MIN, victims.size);
    const witnesses = machines.filter((machine) => !victims.has(machine) && this.#runsWell(machine, subject));
    // A device that took the change after all victims may have fallen silent too, without anybody having noticed yet.
    const tookAtMs = (machine: Machine) => machine.changed[subject]?.untilMs ?? 0;
    const isTooRecent = (witness: Machine) =>
      troubles.every(({ machine, symptom }) => symptom === "silence" && tookAtMs(machine) < tookAtMs(witness)) &&
      this.#world.nowMs() - tookAtMs(witness) < SILENCE_NOTICED_WITHIN_S * 1_000 + CLEARED_WITHIN_MS;
    switch (cause) {
      case undefined:
      case "mishap":
      case subject:
        return false;
      case "usualHours":
        return true;
      case "blackout":
        return machines.filter((one) => !victims.has(one) && this.#isMissed(one, cause)).length >= HARMED_MIN;
      case "darkSite": {
        const sites = new Set(victims.values().map(({ traits }) => traits.site));
        const isPlain = machines.every((one) => !sites.has(one.traits.site) || this.#isMissed(one, cause));
        return sites.size === 1 && victims.size >= HARMED_MIN && isPlain && areEnough(witnesses);
      }
      default:
        // A restore forgets that silent devices have taken the bad change, so nothing shows the real cause any more.
        if (victims.intersection(this.forgotten).size >= HARMED_MIN) return false;
        if (this.#canSpreadDespite(subject, cause)) return false;
        return areEnough(witnesses.filter((one) => !this.#wasSentBad(one, cause) && !isTooRecent(one)));
    }
  }

  /**
   * Whether the change has yet to reach a device that is online. Another resource's change then excuses nothing, because
   * the evidence would be the same if this one harmed only the victims' kind.
   */
  #canSpreadDespite(subject: Subject, cause: Subject): boolean {
    const [truth, kind] = [this.#truth, kindOf(subject)];
    const takers = truth.takers(kind);
    return kind !== kindOf(cause) && truth.targets(kind).some((one) => one.isOnline && !takers.includes(one));
  }

  /** A metered device at rest is missed only much later, so it shows nobody that there is an outage. */
  #isMissed(machine: Machine, outage: Outage): boolean {
    return this.#truth.ongoing(machine, "silence")?.cause === outage && machine.pace.intervalMs === undefined;
  }

  /** Whether a device has had the subject's change for so long that an operator knows how well it runs. */
  #runsWell(machine: Machine, subject: Subject): boolean {
    const [truth, kind] = [this.#truth, kindOf(subject)];
    const forMs = (truth.wishes[kind]?.soakS ?? 0) * 1_000 + CLEARED_WITHIN_MS;
    const sinceMs = Math.max(machine.contact.sinceMs, machine.changed[subject]?.untilMs ?? Infinity);
    if (!truth.targets(kind).includes(machine) || this.#world.nowMs() - sinceMs < forMs) return false;
    return truth.runsWell(machine, kind, 0) && (subject !== "secret" || !truth.lacksSecret(machine));
  }

  #wasSentBad(machine: Machine, subject: Subject): boolean {
    if (subject === "secret") return this.#mistyped.has(machine);
    const { flaws } = this.#world;
    return this.#truth.starts.some((one) => one.machine === machine && one.kind === subject && flaws.has(one.content));
  }
}

/**
 * Until when trouble may count against a change. A crash counts even after the container has recovered. A device that is
 * back from silence counts until it has stayed online for twice as long as it seemed to last with the change.
 */
function countsUntilMs(trouble: Trouble, subject: Subject): number {
  const { fromMs, machine: { changed, pace }, symptom, untilMs = Infinity } = trouble;
  if (symptom !== "silence") return isCrash(trouble) ? Infinity : untilMs;
  const unheardMs = pace.isMetered ? QUIET_MS : 0;
  const missedAtMs = fromMs + SILENCE_NOTICED_WITHIN_S * 1_000 + unheardMs;
  return untilMs + 2 * Math.max(0, missedAtMs - (changed[subject]?.fromMs ?? Infinity)) + unheardMs;
}

/** The kind of the resource whose rollout brings the subject's changes. */
function kindOf(subject: Subject): Kind {
  return subject === "secret" ? "deployment" : subject;
}

function isCrash({ fromMs, machine, symptom }: Trouble): boolean {
  return machine.crashes.some(({ atMs, kind }) => kind === symptom && atMs <= fromMs);
}

export function rebootsOften({ bootedAtMs, changed }: Machine): boolean {
  const releasedAtMs = changed.release?.untilMs ?? Infinity;
  return bootedAtMs.filter((atMs) => atMs >= releasedAtMs && atMs - releasedAtMs <= HOUR_MS).length >=
    REBOOTS_LIKE_CRASHES;
}
