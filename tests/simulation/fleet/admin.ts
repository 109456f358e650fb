/**
 * The person who runs the fleet: applies changes, steers them, and waits for them. Everything that `fleetctl` promises
 * on the way must come true.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { RolloutHold } from "../../../contracts/rollout.ts";
import { FIRST_WAVE_SIZE } from "../../../contracts/wave_limits.ts";
import type { RolloutStart } from "../../../fleetctl/changes/rollout_preview.ts";
import { type Flaw, type Kind, KINDS, RESOURCES, specOf } from "./changes.ts";
import { HARMED_MIN } from "./harm_referee.ts";
import type { Machine } from "./machine.ts";
import { PREVIEW_S, PreviewReferee } from "./preview_referee.ts";
import type { Stage } from "./stage.ts";
import { namesOf } from "./truth.ts";

/** A wave waits for silent devices for an hour. */
const FINISH_WITHIN_S = 5_400;
/** How long a hold may take to end by itself before anybody considers `proceed`. */
const PATIENCE_MS = 60_000;

export class Admin {
  readonly #stage: Stage;
  /** The contents that an undo may go to: the last that surely became stable, and good ones since that may have. */
  readonly #stable: Record<Kind, number[]> = { release: [], deployment: [] };
  #serial = 0;
  /** When everything had last finished. */
  #finishedAtMs = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** The first content of a resource, which nobody watches. */
  async install(kind: Kind): Promise<void> {
    const spec = { ...specOf(kind, ++this.#serial), soakSeconds: 0 };
    await this.#stage.command("apply -f -", await this.#stage.world.edited(kind, spec));
  }

  async change(kind: Kind, flaw?: Flaw): Promise<void> {
    const stage = this.#stage;
    const { dice, truth, world } = stage;
    const content = ++this.#serial;
    if (flaw !== undefined) world.flaws.set(content, flaw);
    world.note(`${kind} ${content} is ${flaw === undefined ? "good" : JSON.stringify(flaw)}`);
    // A device that is no target keeps its agent, so the fix for a bad release must select every device.
    const mayNarrow = kind === "deployment" || truth.flawOf(kind) === undefined;
    const manifest = await world.edited(kind, {
      ...specOf(kind, content),
      soakSeconds: dice.pick([undefined, undefined, undefined, 120]),
      maxInFlight: dice.pick([undefined, undefined, undefined, 3, 8]),
      targetSelector: dice.chance(0.2) && mayNarrow ? { matchLabels: { ring: "early" } } : {},
    });
    const { impact } = JSON.parse(await world.command("apply -f - --dry-run -o json", manifest));
    const preview = impact.rollouts.find((start: RolloutStart) => start.kind === RESOURCES[kind].kind);
    const referee = new PreviewReferee(world, truth, kind);
    stage.blame.final.delete(kind);
    await stage.command("apply -f -", manifest);
    await stage.run(PREVIEW_S);
    referee.judgeApply(preview ?? { canaries: [], queued: 0, returning: 0, wave: 0 });
  }

  async undo(kind: Kind): Promise<void> {
    await this.#steer(kind, "undo");
    const [content = 0, stable] = [this.#stage.truth.wishes[kind]?.content, this.#stable[kind]];
    assert(stable.includes(content), `undo went to ${kind} ${content}, and not to ${stable.join(" or ")}`);
  }

  /** From now on, upgrades that lost power must finish too. */
  async retry(kind: Kind): Promise<void> {
    const { truth, world } = this.#stage;
    const sinceMs = world.nowMs();
    const failed = truth.failing(kind).filter((machine) =>
      machine.isOnline && truth.startedSince(kind, 0).includes(machine) &&
      machine.runs[kind]?.content !== truth.wishes[kind]?.content &&
      Math.max(machine.failedAtMs[kind] ?? 0, machine.contact.sinceMs) < sinceMs - PREVIEW_S * 1_000
    );
    if (kind === "release") truth.releaseRetriedAtMs = sinceMs;
    const message = await this.#steer(kind, "retry");
    assert(failed.length === 0 || !message.includes("nothing to retry"), `retry overlooks ${namesOf(failed)}`);
  }

  /** Runs a command, and compares what follows with its dry run. @returns what it printed */
  async #steer(kind: Kind, verb: "undo" | "retry" | "proceed"): Promise<string> {
    const stage = this.#stage;
    const { chronicle, truth, world } = stage;
    const line = `${kind} ${verb} ${RESOURCES[kind].name}`;
    const preview = await world.command(`${line} --dry-run`);
    // A dry run reads no secrets, so it cannot know who waits for one.
    const awaitsSecret = kind === "deployment" &&
      truth.targets(kind).some((one) => one.secret && truth.lacksSecret(one));
    const { phase, soaking } = chronicle.rollouts[kind] ?? {};
    const mayWiden = verb === "proceed" && (soaking !== undefined || phase === "Canaries");
    const referee = new PreviewReferee(world, truth, kind);
    const { code, err, out } = await world.fleetctl(line);
    world.note(`fleetctl ${line}: ${`${out}${err}`.trim().replaceAll(/\n\s*/g, " | ")}`);
    assert(code === 0, `fleetctl ${line}: ${out}${err}`);
    await truth.readSpecs();
    await stage.run(PREVIEW_S);
    // A retry says once more who starts.
    const promises = verb === "retry" && /: \d+ device/.test(err) ? [preview, err] : [preview];
    if (!awaitsSecret) { for (const text of promises) referee.judgeDryRun(text, mayWiden); }
    return out + err;
  }

  /** Good changes must now reach every device that can take them. */
  async finish(): Promise<void> {
    const stage = this.#stage;
    const { chronicle, truth, world } = stage;
    world.note("everything must finish");
    for (let seconds = 0;; seconds += 15) {
      if (seconds % 120 === 0) this.#restartSilenced();
      await stage.run(15);
      const unfinished = KINDS.filter((kind) => {
        const { hold, soaking } = chronicle.rollouts[kind] ?? {};
        return hold !== undefined || soaking || truth.laggards(kind).length > 0;
      });
      const [first] = unfinished;
      if (first === undefined) break;
      if (seconds >= FINISH_WITHIN_S) await this.#giveUp(first);
      for (const kind of unfinished) if (this.#mayProceed(kind)) await this.#steer(kind, "proceed");
    }
    await stage.run(15);
    this.#finishedAtMs = world.nowMs();
    stage.withdrawn.clear();
    for (const kind of KINDS) this.#noteStable(kind);
  }

  /** Switching a silenced device off and on gives it a moment to take the remedy. */
  #restartSilenced(): void {
    const { machines, world } = this.#stage;
    const silenced = machines.filter((one) => one.isSilenced && KINDS.every((kind) => !one.isBusyWith(kind)));
    if (silenced.length > 0) world.note(`switched off and on: ${namesOf(silenced)}`);
    for (const machine of silenced) machine.reboot();
  }

  async #giveUp(kind: Kind): Promise<never> {
    const { truth, world } = this.#stage;
    const { status } = await world.resource(kind) ?? {};
    const { hold } = status?.rollout ?? {};
    const cause = hold === undefined ? "nothing holds it" : `${hold.reason}: ${hold.message}`;
    throw new Error(
      `a good ${kind} does not finish; ${cause}\nIt lacks [${namesOf(truth.laggards(kind))}]: ${
        JSON.stringify(status)
      }`,
    );
  }

  #mayProceed(kind: Kind): boolean {
    const { chronicle, world } = this.#stage;
    const hold = chronicle.rollouts[kind]?.hold;
    if (hold === undefined || world.nowMs() - (chronicle.heldSinceMs[kind] ?? 0) < PATIENCE_MS) return false;
    return this.#needsPerson(kind, hold);
  }

  /**
   * Only a canary that failed or was taken away needs a person, or a wave whose devices were taken away, or changed devices
   * that stay silent for good, or fail although nothing showed that before.
   */
  #needsPerson(kind: Kind, { device = "", reason }: RolloutHold): boolean {
    const { blame, lost, truth, withdrawn, world } = this.#stage;
    if (reason === "DevicesSilent") return lost.size >= HARMED_MIN;
    if (reason === "DevicesRestarting" || reason === "BrakeApplied") {
      const looksNew = (one: Machine) => truth.isNewlyUnhealthy(one) || one.isUnhealthy && blame.forgotten.has(one);
      return kind === "deployment" && truth.failing(kind).filter(looksNew).length >= HARMED_MIN;
    }
    if (reason === "NoCanaryOnline") {
      const labeled = truth.targets(kind).filter(({ id }) => truth.canaries.has(id));
      // A canary takes no part in a secret's rollout if it got that secret as a repair, or its agent is too old for it.
      const isSecretDue = kind === "deployment" && truth.targets(kind).some((one) => truth.lacksSecret(one));
      const able = labeled.filter(({ traits }) => isSecretDue && !traits.isOld);
      const lacking = able.filter((one) => truth.lacksSecret(one));
      const tried = able.filter(({ workload }) => !workload.wasFailingBeforeSecret);
      const counting = [lacking, tried].find(({ length }) => length > 0) ?? labeled;
      const isAbsent = (one: Machine) => lost.has(one) || !one.hasNetwork && !truth.restless.has(one);
      return counting.every((one) => isAbsent(one) || truth.failing(kind).includes(one));
    }
    const wasTakenAway = (id: string) => withdrawn.has(id) || !truth.wishes[kind]?.targets.has(id);
    if (reason === "WaveFailed") {
      const started = truth.starts.filter((one) => one.kind === kind && one.atMs > this.#finishedAtMs);
      const gone = new Set(started.map(({ machine }) => machine.id).filter(wasTakenAway));
      return wasTakenAway(device) && 2 * gone.size > FIRST_WAVE_SIZE;
    }
    const canary = world.machines.get(device);
    if (canary === undefined || !reason.startsWith("Canary")) return false;
    const reboots = canary.bootedAtMs.filter((atMs) => atMs > this.#finishedAtMs).length;
    const hasFailed = (canary.failedAtMs[kind] ?? 0) > this.#finishedAtMs || truth.failing(kind).includes(canary);
    return hasFailed || reboots >= 2 || wasTakenAway(device) || lost.has(canary);
  }

  /** A version is surely stable if most of ten devices, or of a smaller fleet, run it well. */
  #noteStable(kind: Kind): void {
    const { truth } = this.#stage;
    const wish = truth.wishes[kind];
    if (wish === undefined) return;
    const well = truth.takers(kind).filter((one) => one.isOnline && !truth.failing(kind).includes(one));
    const isSure = 2 * well.length > Math.min(10, wish.targets.size);
    this.#stable[kind] = isSure ? [wish.content] : [...this.#stable[kind], wish.content];
  }

  /** A device that joins must never be given a workload that a stable one has replaced. */
  judgeNewcomer(id: string): void {
    const { truth } = this.#stage;
    const allowed = [...this.#stable.deployment, truth.wishes.deployment?.content];
    for (const { content, kind, machine } of truth.starts) {
      if (machine.id !== id || kind !== "deployment") continue;
      assert(allowed.includes(content), `a new device was given deployment ${content}, and not one of ${allowed}`);
    }
  }
}
