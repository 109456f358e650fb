/**
 * A world under the eyes of all referees. It keeps operators running, lets time pass, and ends disturbances when they
 * are due.
 *
 * @module
 */
import { BlameReferee } from "./blame_referee.ts";
import { BUILDS, DEPLOYMENTS, KINDS, SUBJECTS, type Traits } from "./changes.ts";
import { Chronicle } from "./chronicle.ts";
import type { Dice } from "./dice.ts";
import type { OperatorFaults } from "./faulty_operator.ts";
import { HarmReferee } from "./harm_referee.ts";
import { judgeLiveness } from "./liveness_referee.ts";
import type { Machine } from "./machine.ts";
import { PlacementReferee } from "./placement_referee.ts";
import { ReportReferee } from "./report_referee.ts";
import type { RewindReferee } from "./rewind_referee.ts";
import type { Stack } from "./stack.ts";
import { namesOf, type Outage, RESTLESS_PERIOD_S, Truth } from "./truth.ts";
import { type Manifest, type Status, TICK_S, World } from "./world.ts";

export const SITES = ["dock", "mall", "mill", "town"];
/** The first is the most common. */
export const MODELS = ["m1", "m1", "m2"];

/** How a fleet differs from the plain one, which has deployments of one container and uses all its devices. */
export interface Variant {
  readonly stack?: Stack | undefined;
  /** Whether some devices are set up, and then stay in a drawer for weeks. */
  readonly hasSpares?: boolean;
  /** Whether a bad stack that would exit at once runs instead, and never passes its health check. */
  readonly startsSlowly?: boolean;
  /** Whether the story goes on with a server that goes back to a snapshot. */
  readonly goesBack?: boolean;
}

export class Stage {
  readonly world = new World(200);
  readonly truth = new Truth(this.world);
  readonly harm = new HarmReferee(this.world, this.truth);
  readonly blame = new BlameReferee(this.world, this.truth);
  readonly chronicle = new Chronicle(this.world, this.truth);
  /** Devices that a person took out of a rollout, if only for a while. */
  readonly withdrawn = new Set<string>();
  /** Devices that will never be heard from again. */
  readonly lost = new Set<Machine>();
  /** Whether operators that start now lag and die. */
  areOperatorsFaulty = false;
  operators = 1;
  /** What ends each disturbance, and when. */
  endings: { readonly atMs: number; readonly end: () => unknown }[] = [];
  readonly report = new ReportReferee(this.world, this.truth, this.chronicle);
  /** Set from the beginning of a story about a snapshot. */
  rewind: RewindReferee | undefined;
  readonly #placements = DEPLOYMENTS.map((kind) => new PlacementReferee(this.world, this.truth, kind));
  /** For each device, how many outages keep it off the network. */
  readonly #outages = new Map<Machine, number>();
  readonly #away = new Set<Machine>();

  constructor(readonly dice: Dice, readonly variant: Variant = {}) {}

  get machines(): Machine[] {
    return [...this.world.machines.values()];
  }

  /** Call {@link Truth.readSpecs} afterwards. */
  async enroll(build: Traits["build"] = BUILDS[0]): Promise<Machine> {
    const { dice, world } = this;
    const [site, model] = [dice.pick(SITES), dice.pick(MODELS)];
    // This unused draw keeps the stories of the seeds that the tests list.
    dice.chance(0);
    // Names begin with the site, as they do in real fleets, so the first ten names are no fair sample.
    const id = `${site}${world.machines.size}-${model}-${build.arch[0]}${build.form[0]}`;
    const traits = { build, installS: TICK_S * Math.ceil((20 + dice.below(25)) / TICK_S), model, site };
    return await world.add(id, traits, { ring: dice.chance(0.6) ? "early" : "late" });
  }

  /** Enrolls a device of a build that the fleet has. */
  async join(): Promise<Machine> {
    const machine = await this.enroll(this.dice.pick(this.machines).traits.build);
    this.world.note(`enrolled: ${machine.id}`);
    await this.truth.readSpecs();
    return machine;
  }

  async command(line: string, input?: readonly Manifest[]): Promise<void> {
    await this.world.command(line, input);
    await this.truth.readSpecs();
  }

  async replaceOperators(count: number): Promise<void> {
    this.world.note(`${count} operators${this.areOperatorsFaulty ? ", which lag and die" : ""}`);
    await this.world.stopOperators();
    this.operators = count;
  }

  /** Takes devices off the network. @returns what brings them back */
  cutOff(machines: readonly Machine[], outage: Outage = "mishap"): () => void {
    const count = (by: number) => {
      this.world.note(`${by > 0 ? "offline" : "online"}: ${namesOf(machines)}`);
      for (const machine of machines) {
        this.#outages.set(machine, (this.#outages.get(machine) ?? 0) + by);
        this.#connect(machine);
      }
    };
    for (const machine of machines) if (machine.hasNetwork) this.truth.outages.set(machine, outage);
    count(1);
    return () => count(-1);
  }

  /** Takes every device of a site off the network. @returns what brings them back */
  darken(site: string): () => void {
    return this.cutOff(this.machines.filter(({ traits }) => traits.site === site), "darkSite");
  }

  setHealth(machines: readonly Machine[], isHealthy: boolean): void {
    this.world.note(`${isHealthy ? "healthy" : "unhealthy"}: ${namesOf(machines)}`);
    for (const machine of machines) machine.isUnhealthy = !isHealthy;
  }

  /** Lets so much time pass that every finished rollout is final. */
  async age(hours: number): Promise<void> {
    await this.skip(hours);
    await this.run(15);
    for (const subject of SUBJECTS) this.blame.final.add(subject);
  }

  /** Tells the referees that the server has forgotten everything since then. */
  excuseRestore(savedAtMs: number): void {
    this.harm.excuseRestore(savedAtMs);
    this.blame.excuseRestore();
  }

  /** Judges what `fleetctl status` says now. */
  async judgeStatus(): Promise<Status> {
    const status = await this.world.status();
    this.blame.judge(status);
    await this.report.judgeStatus(status);
    return status;
  }

  after(seconds: number, end: () => unknown): void {
    this.endings.push({ atMs: this.world.nowMs() + seconds * 1_000, end });
  }

  async endDisturbances(untilMs = Infinity): Promise<void> {
    const due = this.endings.filter(({ atMs }) => atMs <= untilMs);
    this.endings = this.endings.filter(({ atMs }) => atMs > untilMs);
    for (const { end } of due) await end();
  }

  async skip(hours: number): Promise<void> {
    await this.world.skip(hours * 3_600_000);
    this.truth.unattendedUntilMs = this.world.nowMs();
  }

  async run(seconds: number): Promise<void> {
    const { world } = this;
    for (let passed = 0; passed < seconds; passed += TICK_S) {
      await world.stopOperators("dead");
      while (world.operators.size < this.operators) {
        this.truth.watchedSinceMs = world.nowMs();
        await world.startOperator(this.#faults());
      }
      if (this.operators === 0) this.truth.unattendedUntilMs = world.nowMs();
      this.#comeAndGo();
      await world.tick();
      await this.#judge();
      await this.endDisturbances(world.nowMs());
    }
  }

  async #judge(): Promise<void> {
    const { world } = this;
    const isEvery = (seconds: number) => world.nowMs() % (seconds * 1_000) < TICK_S * 1_000;
    this.truth.observe();
    this.blame.observe();
    const hasHoldBegun = await this.chronicle.update();
    this.harm.judge();
    this.rewind?.judge();
    this.report.judgeReady();
    for (const placement of this.#placements) {
      for (const machine of world.machines.values()) await placement.judge(machine, world.nowMs());
    }
    if (this.operators === 0) return;
    if (isEvery(120)) await judgeLiveness(world, this.truth.watchedSinceMs);
    if (!hasHoldBegun && !isEvery(120)) return;
    const isTroubled = this.truth.troubles.some(({ untilMs }) => untilMs === undefined) ||
      KINDS.some((kind) => this.truth.flawOf(kind));
    if (hasHoldBegun || isTroubled) await this.judgeStatus();
  }

  #faults(): OperatorFaults {
    const { dice } = this;
    return !this.areOperatorsFaulty ? {} : {
      diesAt: 20 + dice.below(400),
      lagMs: () => dice.pick([0, 0, 0, 500, 3_000, 10_000]),
      latencyMs: () => dice.pick([0, 0, 0, 250]),
    };
  }

  /** Restless devices take turns, so that about as many are away at any time. */
  #comeAndGo(): void {
    const { restless } = this.truth;
    for (const [index, machine] of [...restless].entries()) {
      const turn = (this.world.nowMs() / 1_000 / RESTLESS_PERIOD_S + index / restless.size) % 1;
      if (machine.hasNetwork) this.truth.outages.set(machine, "mishap");
      if (turn < 0.5) this.#away.add(machine);
      else this.#away.delete(machine);
      this.#connect(machine);
    }
  }

  #connect(machine: Machine): void {
    machine.hasNetwork = !this.#outages.get(machine) && !this.#away.has(machine);
  }
}
