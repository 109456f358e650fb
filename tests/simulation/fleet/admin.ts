/**
 * The person who runs the fleet: applies changes, steers them, and waits for them. Everything that `fleetctl` promises
 * on the way must come true.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { RolloutHold } from "../../../contracts/rollouts/rollout_record.ts";
import { FIRST_WAVE_SIZE } from "../../../contracts/rollouts/wave_limits.ts";
import type { RolloutStart } from "../../../fleetctl/changes/rollout_preview.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { rebootsOften } from "./blame_referee.ts";
import { commandFor, contentIn, type Flaw, type Kind, KINDS, RESOURCES, specOf, usualSoak } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { HARMED_MIN } from "./plain_harm.ts";
import { PREVIEW_S, PreviewReferee } from "./preview_referee.ts";
import { partOf, PARTS, stackSpec, tagsAfter } from "./stack.ts";
import type { Stage } from "./stage.ts";
import { namesOf } from "./truth.ts";

/** How long a good change may stand still while every device is there. */
const STALL_MAX_S = 900;
/** A wave waits for silent devices for an hour. */
const FINISH_WITHIN_S = 5_400;
/** How long a hold may take to end by itself before anybody considers `proceed`. */
const PATIENCE_MS = 60_000;

export class Admin {
  readonly #stage: Stage;
  /** The good contents that have finished, oldest first, and whether so many devices ran them that they became stable. */
  readonly #finished: { readonly kind: Kind; readonly content: number; readonly isSure: boolean }[] = [];
  readonly #served: Partial<Record<Kind, { readonly content: number; readonly devices: number }>> = {};
  #serial = 0;
  /** When everything had last finished. */
  #finishedAtMs = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** The first content of a resource, which nobody watches. */
  async install(kind: Kind): Promise<void> {
    const spec = { ...await this.#specOf(kind, ++this.#serial), soakSeconds: 0 };
    await this.#stage.command("apply -f -", await this.#stage.world.edited(kind, spec));
  }

  /** @param settings Members of the spec that are not left to chance */
  async change(kind: Kind, flaw?: Flaw, settings = {}): Promise<void> {
    const stage = this.#stage;
    const { dice, truth, world } = stage;
    const content = ++this.#serial;
    if (flaw !== undefined) world.flaws.set(content, flaw);
    world.note(`${kind} ${content} is ${flaw === undefined ? "good" : JSON.stringify(flaw)}`);
    // A device that is no target keeps its agent, so the fix for a bad release must select every device.
    const mayNarrow = kind !== "release" || truth.flawOf(kind) === undefined;
    // A selector that matches no device is a mistake, which `status` rightly reports.
    const hasEarly = (await world.store.list("Device")).some(({ metadata }) => metadata.labels?.ring === "early");
    const manifest = await world.edited(kind, {
      ...await this.#specOf(kind, content),
      soakSeconds: dice.pick([undefined, undefined, undefined, 120]) ?? usualSoak(kind).soakSeconds,
      maxInFlight: dice.pick([undefined, undefined, undefined, 3, 8]),
      targetSelector: dice.chance(0.2) && mayNarrow && hasEarly ? { matchLabels: { ring: "early" } } : {},
      ...settings,
    });
    const { impact } = JSON.parse(await world.command("apply -f - --dry-run -o json", manifest));
    const preview = impact.rollouts.find((start: RolloutStart) => start.kind === RESOURCES[kind].kind);
    const referee = new PreviewReferee(world, truth, kind);
    stage.blame.final.delete(kind);
    await stage.command("apply -f -", manifest);
    await stage.run(PREVIEW_S);
    referee.judgeApply(preview ?? { canaries: [], queued: 0, returning: 0, wave: 0 });
  }

  /** A change of a stack replaces one part or all. A fix replaces the parts that the bad change has brought. */
  async #specOf(kind: Kind, content: number): Promise<object> {
    const { dice, variant: { stack }, world } = this.#stage;
    if (kind !== "deployment" || stack === undefined) return specOf(kind, content);
    const deployment = await world.store.get("FleetDeployment", RESOURCES.deployment.name);
    const before = deployment?.spec.podmanV0.containers ?? [];
    const flawed = before.filter(({ image }) => world.flaws.has(contentIn(image))).map(({ image }) => partOf(image));
    const changed = flawed.length > 0 ? flawed : dice.pick([...PARTS.map((part) => [part]), PARTS]);
    // Only the client has a health check.
    const isSlow = world.flaws.get(content)?.symptom === "startsSlowly";
    const tags = tagsAfter(before, isSlow ? [...changed, "app"] : changed, content);
    world.note(`the stack has the tags ${JSON.stringify(tags)}`);
    return stackSpec(stack, tags);
  }

  /** If the command offers a choice, the admin takes the newer version, which has served the fleet. */
  async undo(kind: Kind): Promise<void> {
    const { truth, world } = this.#stage;
    const { isSure, stable } = this.#stableOf(kind);
    const { code, err } = await world.fleetctl(`${commandFor(kind, "undo")} --dry-run`);
    const [choice] = code === EXIT.usage ? err.match(/ --to \d+/) ?? [] : [];
    // Without a stable version, only a fix helps.
    if (!isSure && code !== 0 && choice === undefined) {
      await this.#stage.command(commandFor(kind, "resume"));
      return await this.change(kind);
    }
    await this.#steer(kind, "undo", choice);
    const content = truth.wishes[kind]?.content ?? 0;
    // A bad version has served too if it spared most devices, and the admin then goes on to the one before.
    if (choice !== undefined && world.flaws.has(content)) return await this.undo(kind);
    assert(stable.includes(content), `undo went to ${kind} ${content}, and not to ${stable.join(" or ")}`);
    const served = this.#served[kind];
    const online = truth.targets(kind).filter(({ isOnline }) => isOnline);
    // An undo may pass a version that ran for days, if at least twice as many targets are online now as ran that version.
    // For example, one device runs a version for a week, and then a second device joins. The manual promises a choice only
    // for a version that ran on over half of the online targets, because a version on fewer may be a mere experiment.
    if (served === undefined || 2 * served.devices <= online.length) return;
    assert(content >= served.content, `undo went to ${kind} ${content}, past ${served.content}, which had served`);
  }

  /**
   * Notes that the present contents have run for days. No undo may pass them, unless as many devices have come online
   * since.
   */
  noteServed(kinds: readonly Kind[]): void {
    const { truth } = this.#stage;
    for (const kind of kinds) {
      this.#served[kind] = { content: truth.wishes[kind]?.content ?? 0, devices: truth.takers(kind).length };
    }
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
  async #steer(kind: Kind, verb: "undo" | "retry" | "proceed", options = ""): Promise<string> {
    const stage = this.#stage;
    const { chronicle, truth, world } = stage;
    const line = `${commandFor(kind, verb)}${options}`;
    const preview = await world.command(`${line} --dry-run`);
    // A dry run reads no secrets, so it cannot know who waits for one.
    const awaitsSecret = kind === "deployment" &&
      (stage.rewind?.hasLostSecret || truth.targets(kind).some((one) => one.secret && truth.lacksSecret(one)));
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
    let movedAtMs = world.nowMs();
    for (let seconds = 0;; seconds += 15) {
      if (seconds % 120 === 0) this.#restartSilenced();
      await stage.run(15);
      const unfinished = KINDS.filter((kind) => {
        const { hold, soaking } = chronicle.rollouts[kind] ?? {};
        return hold !== undefined || soaking || truth.laggards(kind).length > 0;
      });
      const [first] = unfinished;
      if (first === undefined) break;
      const isAnybodyAway = stage.machines.some(({ isOnline }) => !isOnline);
      // A hold for silence lasts until the devices that are back have stayed online for a while.
      const isFairlyHeld = unfinished.some((kind) =>
        chronicle.rollouts[kind]?.hold?.reason === "DevicesSilent" && this.#isBlameFair(kind)
      );
      movedAtMs = isAnybodyAway || isFairlyHeld ? world.nowMs() : Math.max(movedAtMs, truth.starts.at(-1)?.atMs ?? 0);
      // A metered device that was cut off during its soak finishes it only with its next heartbeat.
      const intervalMs = Math.max(...stage.machines.map(({ pace }) => pace.intervalMs ?? 0));
      const hasStalled = world.nowMs() - movedAtMs >= Math.max(STALL_MAX_S * 1_000, 2 * intervalMs);
      if (seconds >= FINISH_WITHIN_S || hasStalled) await this.#giveUp(first);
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

  #isBlameFair(kind: Kind): boolean {
    // The hold of a deployment may be that of its workload or of its secret.
    const subjects = kind === "deployment" ? [kind, "secret"] as const : [kind];
    return subjects.some((subject) => this.#stage.blame.mayBlame(subject));
  }

  #mayProceed(kind: Kind): boolean {
    const { chronicle, world } = this.#stage;
    const hold = chronicle.rollouts[kind]?.hold;
    if (hold === undefined || world.nowMs() - (chronicle.heldSinceMs[kind] ?? 0) < PATIENCE_MS) return false;
    return this.#needsPerson(kind, hold);
  }

  /**
   * Only a canary that failed or was taken away needs a person, or a wave whose devices were taken away, or changed devices
   * that stay silent or keep falling silent, or fail although nothing showed that before.
   */
  #needsPerson(kind: Kind, { device = "", reason }: RolloutHold): boolean {
    const { blame, lost, truth, withdrawn, world } = this.#stage;
    const staysAway = (one: Machine) => lost.has(one) || !one.hasNetwork && !truth.restless.has(one);
    if (reason === "DevicesSilent") {
      // A device that keeps coming and going never stays online long enough to end its probation.
      const restless = truth.takers(kind).filter((one) => truth.restless.has(one));
      const missed = this.#stage.machines.filter((one) => staysAway(one) || restless.includes(one));
      return missed.length >= HARMED_MIN && this.#isBlameFair(kind);
    }
    // Devices that are switched off and on four times after a release look like agents that crash.
    const rebooting = this.#stage.machines.filter(rebootsOften);
    if (reason === "DevicesRestarting" && kind === "release" && rebooting.length >= HARMED_MIN) return true;
    if (reason === "DevicesRestarting" || reason === "BrakeApplied") {
      // A crash counts against every change that the device had taken, until somebody acts.
      const crashed = this.#stage.machines.filter(({ crashes }) => crashes.some((crash) => crash.kind === kind));
      if (crashed.length >= HARMED_MIN && this.#isBlameFair(kind)) return true;
      const looksNew = (one: Machine) => one.isUnhealthy && (truth.fellIllAfterChange(one) || blame.forgotten.has(one));
      return kind === "deployment" && truth.failing(kind).filter(looksNew).length >= HARMED_MIN;
    }
    if (reason === "NoCanaryOnline") {
      const labeled = truth.targets(kind).filter(({ id }) => truth.canaries.has(id));
      // A canary takes no part in a secret's rollout if it got that secret as a repair.
      const isSecretDue = kind === "deployment" && truth.targets(kind).some((one) => truth.lacksSecret(one));
      const able = isSecretDue ? labeled : [];
      const lacking = able.filter((one) => truth.lacksSecret(one));
      const tried = able.filter(({ workload }) => !workload.wasFailingBeforeSecret);
      const counting = [lacking, tried].find(({ length }) => length > 0) ?? labeled;
      return counting.every((one) => staysAway(one) || truth.failing(kind).includes(one));
    }
    const wasTakenAway = (id: string) => withdrawn.has(id) || !truth.wishes[kind]?.targets.has(id);
    if (reason === "WaveFailed") {
      // This takes two unrelated mishaps: a mistyped secret restarts soaking containers, and a restore forgets why.
      if (kind === "deployment" && this.#failedByTypoBeforeRestore(device)) return true;
      const gone = this.#startedLately(kind).filter(({ id }) => wasTakenAway(id));
      return wasTakenAway(device) && 2 * gone.length > FIRST_WAVE_SIZE;
    }
    const canary = world.machines.get(device);
    if (canary === undefined || !reason.startsWith("Canary")) return false;
    const reboots = canary.bootedAtMs.filter((atMs) => atMs > this.#finishedAtMs).length;
    const hasFailed = (canary.failedAtMs[kind] ?? 0) > this.#finishedAtMs || truth.failing(kind).includes(canary);
    return hasFailed || reboots >= 2 || wasTakenAway(device) || lost.has(canary);
  }

  /** The devices that have begun a change since everything last finished. In a round, a new secret alone is a change. */
  #startedLately(kind: Kind): Machine[] {
    const { chronicle, machines, truth } = this.#stage;
    const starts = truth.starts.filter((one) => one.kind === kind && one.atMs > this.#finishedAtMs);
    const tookSecret = ({ changed }: Machine) => (changed.secret?.fromMs ?? 0) > this.#finishedAtMs;
    const inRound = chronicle.isOfValues[kind] ? machines.filter(tookSecret) : [];
    return [...new Set([...starts.map(({ machine }) => machine), ...inRound])];
  }

  /** Whether a mistyped secret caused a device's last failure, after everything had last finished and before a restore. */
  #failedByTypoBeforeRestore(deviceId: string): boolean {
    const { restoredAtMs, troubles } = this.#stage.truth;
    const failure = troubles.findLast(({ machine, symptom }) => machine.id === deviceId && symptom === "deployment");
    if (failure?.cause !== "secret") return false;
    const reportedAtMs = failure.machine.failedAtMs.deployment ?? 0;
    return reportedAtMs > this.#finishedAtMs && restoredAtMs > reportedAtMs;
  }

  /** A version is surely stable if most of ten devices, or of a smaller fleet, run it well. */
  #noteStable(kind: Kind): void {
    const { truth } = this.#stage;
    const wish = truth.wishes[kind];
    if (wish === undefined) return;
    const well = truth.takers(kind).filter((one) => one.isOnline && !truth.failing(kind).includes(one));
    const isSure = 2 * well.length > Math.min(10, wish.targets.size);
    this.#finished.push({ kind, content: wish.content, isSure });
  }

  /**
   * The contents that an undo may go to: the last that is surely stable, and good ones since that may be. A good content
   * loses its standing by a hold, which the blame referee has judged.
   */
  #stableOf(kind: Kind): { stable: number[]; isSure: boolean } {
    const finished = this.#finished.filter((one) => one.kind === kind);
    const last = finished.findLastIndex(({ content, isSure }) => isSure && !this.#stage.chronicle.demoted.has(content));
    return { stable: finished.slice(Math.max(0, last)).map(({ content }) => content), isSure: last >= 0 };
  }

  async chooseCanaries(): Promise<void> {
    const { dice, machines } = this.#stage;
    const some = namesOf(dice.some(1 + dice.below(3), machines));
    const which = dice.pick([undefined, undefined, undefined, some, some, some, "--all"]);
    if (which === undefined) return;
    await this.#stage.command(`label device ${which} canary=true`);
    await this.#stage.run(10);
  }

  /** Enrolls a device, which must never be given a workload that a stable one has replaced. */
  async welcome(seconds: number): Promise<Machine> {
    const { truth } = this.#stage;
    const newcomer = await this.#stage.join();
    await this.#stage.run(seconds);
    const allowed = [...this.#stableOf("deployment").stable, truth.wishes.deployment?.content];
    for (const { content, kind, machine } of truth.starts) {
      if (machine !== newcomer || kind !== "deployment") continue;
      assert(allowed.includes(content), `a new device was given deployment ${content}, and not one of ${allowed}`);
    }
    return newcomer;
  }
}
