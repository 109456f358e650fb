/**
 * The promise that the right change is blamed: `fleetctl status` neither wakes anybody over a good release, workload or
 * secret, nor tells them to undo it.
 *
 * @module
 */
import { assert } from "@std/assert";
import { RESTARTS_IN_A_ROW_MIN } from "../../../fleet/devices/vitals.ts";
import { REMOVAL_DELAY_MS } from "../../../fleet/removal.ts";
import { SOON_AFTER_MS } from "../../../fleet/rollout/target.ts";
import type { Finding } from "../../../fleet/status/finding.ts";
import { contentIn, isTypo, KINDS, type Subject } from "./changes.ts";
import { findingsOn, HARMED_MIN, statusOf } from "./harm_referee.ts";
import type { Machine } from "./machine.ts";
import { RESTLESS_PERIOD_S, type Trouble, type Truth } from "./truth.ts";
import { TICK_S, type World } from "./world.ts";

/** Enough for a heartbeat, for an operator that lags, and for its successor. */
const CLEARED_WITHIN_MS = 90_000;

export class BlameReferee {
  /** The subjects whose present change succeeded long ago. Later trouble is never their fault. */
  readonly final = new Set<Subject>();
  readonly #world: World;
  readonly #truth: Truth;
  /** The last moment at which each subject was bad, or some device still suffered from an earlier change of it. */
  readonly #guiltyUntilMs: Partial<Record<Subject, number>> = {};
  /** The devices that were offline or failing at a restore, which has lost their last changes and their earlier health. */
  readonly forgotten = new Set<Machine>();
  /** The deployment's last selector that selected no device, and when the wait for its removal ends. */
  #removal = { selector: "", untilMs: -Infinity };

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
    for (const kind of KINDS) {
      const isFelt = machines.values().some((machine) => machine.flawOf(machine.runs[kind]?.content));
      if (isFelt || this.#truth.flawOf(kind)) this.#guiltyUntilMs[kind] = nowMs;
    }
    const { selector = "", targets } = this.#truth.wishes.deployment ?? {};
    if (targets?.size === 0) this.#removal = { selector, untilMs: nowMs + REMOVAL_DELAY_MS };
    else if (selector !== this.#removal.selector) this.#removal.untilMs = Math.min(this.#removal.untilMs, nowMs);
    const isMistyped = secrets.values().some(isTypo) || machines.values().some(({ secret }) => isTypo(secret));
    if (isMistyped) this.#guiltyUntilMs.secret = nowMs;
  }

  async judge(): Promise<void> {
    const sinceMs = this.#world.nowMs() - CLEARED_WITHIN_MS;
    if (this.#truth.unattendedUntilMs > sinceMs) return;
    const { findings } = await statusOf(this.#world);
    for (const kind of KINDS) {
      for (const finding of findingsOn(kind, findings).filter(isBlame)) {
        // This one is about the selector. Once that has selected no device, the removal waits even if one is labeled.
        if (finding.code === "RemovalPending" && this.#removal.untilMs > sinceMs) continue;
        const subject = kind === "deployment" && /secret/.test(finding.what + finding.command) ? "secret" : kind;
        // A finding may be about an earlier release or workload, which it names.
        const name = finding.what.split(" ")[1] ?? "";
        const named = kind === "release" ? contentIn(name) : this.#truth.workloads.get(name);
        const namesBadChange = named !== undefined && this.#world.flaws.has(named);
        const isGuilty = namesBadChange || (this.#guiltyUntilMs[subject] ?? 0) >= sinceMs;
        assert(
          isGuilty || this.#looksGuilty(subject, sinceMs),
          `status blames a good ${subject} with ${finding.code}: ${finding.why[0]}\n${JSON.stringify(finding)}`,
        );
      }
    }
  }

  /** Trouble belongs to the latest change on a device, so nobody can tell some good changes from bad ones. */
  #looksGuilty(subject: Subject, sinceMs: number): boolean {
    if (this.final.has(subject)) return false;
    const recent = this.#truth.troubles.filter(({ untilMs = Infinity }) => untilMs >= sinceMs);
    const own = recent.filter(({ machine, suspects, symptom }) =>
      this.forgotten.has(machine) && machine.changed[subject] !== undefined ||
      suspects.includes(subject) && (symptom !== "deployment" || !this.#wasBroken(machine))
    );
    const silences = own.filter(({ suspects, symptom }) => symptom === "silence" && suspects.includes(subject));
    const isAsBefore = silences.every((trouble) => this.#isHabit(trouble));
    const explained = isAsBefore ? silences : this.#duringOutage(subject, silences);
    const counted = own.filter((trouble) => !explained.includes(trouble));
    // An agent restarts with its machine, whatever makes that reboot.
    const rebooting = this.#world.machines.values()
      .filter((machine) => subject === "release" && bootsAfterRelease(machine) >= RESTARTS_IN_A_ROW_MIN);
    return new Set([...counted.map(({ machine }) => machine), ...rebooting]).size >= HARMED_MIN;
  }

  /** A restless device that stays away for longer than it did before has other trouble. */
  #isHabit({ fromMs, machine, untilMs = this.#world.nowMs() }: Trouble): boolean {
    return this.#truth.restless.has(machine) && untilMs - fromMs <= (RESTLESS_PERIOD_S / 2 + TICK_S) * 1_000;
  }

  #wasBroken(machine: Machine): boolean {
    return machine.isUnhealthy ? !this.#truth.isNewlyUnhealthy(machine) : !machine.canDownload;
  }

  /** The silences that an outage explains: devices without the change fell silent as much, as noticeably, and no earlier. */
  #duringOutage(subject: Subject, silences: readonly Trouble[]): readonly Trouble[] {
    const truth = this.#truth;
    const kind = subject === "secret" ? "deployment" : subject;
    const targets = truth.targets(kind);
    const takers = subject === "secret"
      ? targets.filter((machine) => !truth.lacksSecret(machine))
      : truth.startedSince(kind, 0).filter((machine) => !machine.failedToDownload(kind));
    // A device may have fallen silent after an earlier content, and then cannot explain its own silence.
    const suffering = silences.map(({ machine }) => machine);
    const baseline = targets.filter((machine) => !takers.includes(machine) && !suffering.includes(machine));
    const moments = new Set(silences.map(({ fromMs }) => fromMs));
    const hit = truth.troubles.filter(({ fromMs, machine, symptom, untilMs }) =>
      baseline.includes(machine) && !machine.pace.isMetered &&
      symptom === "silence" && untilMs === undefined && moments.has(fromMs)
    );
    const isOutage = hit.length >= HARMED_MIN && hit.length * takers.length >= silences.length * baseline.length;
    const endMs = Math.max(...hit.map(({ fromMs }) => fromMs));
    return isOutage ? silences.filter(({ fromMs }) => fromMs <= endMs) : [];
  }
}

function bootsAfterRelease({ bootedAtMs, changed }: Machine): number {
  const releasedAtMs = changed.release?.untilMs ?? Infinity;
  return bootedAtMs.filter((atMs) => atMs >= releasedAtMs && atMs - releasedAtMs <= SOON_AFTER_MS).length;
}

/** `ReleaseFailing` and `DeploymentFailing` say that devices cannot take a change, which is urgent whatever the cause. */
function isBlame({ code, command, next, urgent }: Finding): boolean {
  if (/ undo /.test(command)) return true;
  return urgent && (!code.endsWith("Failing") || / undo /.test(next) && !next.includes("if the change is at fault"));
}
