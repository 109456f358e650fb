/**
 * One random life of a fleet. Somebody changes its release, its workloads or its secret, perhaps badly, while all kinds of
 * things happen. Then a bad change is taken back or fixed, and everything must finish. Some seeds tell one of the
 * episodes of `episodes.ts` instead, and some go on with `snapshot_story.ts`.
 *
 * A seed picks only a few of the circumstances, which keeps its story short.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { Admin } from "./admin.ts";
import { BUILDS, commandFor, type Flaw, isTypo, type Kind, KINDS, RESOURCES, type Subject } from "./changes.ts";
import { Dice } from "./dice.ts";
import { EPISODES } from "./episodes.ts";
import type { Machine } from "./machine.ts";
import { isPlainlyBad, noticedWithinS } from "./plain_harm.ts";
import { tellSnapshotStory } from "./snapshot_story.ts";
import { MODELS, SITES, Stage, type Variant } from "./stage.ts";
import { Storm } from "./storm.ts";
import { GROUP, namesOf, RESTLESS_PERIOD_S } from "./truth.ts";

/** How many devices have each of the {@link BUILDS}. Most have more of an architecture than a bad change may harm. */
const FLEETS = [[4], [8], [13], [14], [16], [18], [24], [11, 4], [9, 7], [13, 0, 3], [12, 0, 12], [12, 3, 11, 2]];

/** Without their spares, most of these have too few devices to make a version stable. */
const FLEETS_WITH_SPARES = [[6], [10], [16], [24]];
const WEEK_HOURS = 7 * 24;

/** What changes together. */
const PLOTS: readonly (readonly Subject[])[] = [
  ["release"],
  ["release"],
  ["release"],
  ["deployment"],
  ["deployment"],
  ["deployment"],
  ["secret"],
  ["deployment", "secret"],
  ["deployment", "secret"],
  ["release", "deployment"],
  ["deployment", "release"],
  ["deployment", "neighbour"],
  ["neighbour", "deployment"],
];

/** What is wrong with the fleet before any change. */
const CIRCUMSTANCES = ["none", "none", "none", "broken", "firewall", "unhealthy", "night", "restless", "metered"];

/** Chooses a seed's variant with dice of its own, so that the plain fleet still gets the same story from that seed. */
export function variantOf(seed: number): Variant {
  const dice = new Dice(seed ^ 0x5eed_5eed);
  const stack = { hasVolume: dice.chance(0.5), warmUpS: dice.pick([0, 20]) };
  const [hasStack, hasSpares] = [dice.chance(0.5), dice.chance(0.2)];
  return {
    stack: hasStack ? stack : undefined,
    hasSpares,
    startsSlowly: hasStack && stack.hasVolume && dice.chance(0.7),
    goesBack: dice.chance(0.3),
  };
}

/** The diary of a seed, and what went wrong, if anything. Stories share globals, so tell only one at a time. */
export async function tellStory(
  seed: number,
  tell = (stage: Stage) => new Story(stage).tell(),
  variant: Variant = {},
): Promise<{ diary: readonly string[]; failure?: Error }> {
  const { random } = Math;
  // The operator's retries have jitter.
  Math.random = seededRandom(seed);
  const stage = new Stage(new Dice(seed), variant);
  try {
    await tell(stage);
    return { diary: stage.world.diary };
  } catch (failure) {
    stage.world.note("FAILED");
    return { diary: stage.world.diary, failure: failure instanceof Error ? failure : new Error(String(failure)) };
  } finally {
    await stage.world.stopOperators();
    Math.random = random;
  }
}

/** A short story, in which nothing happens to a new fleet but that its server goes back to a snapshot. */
export function tellOnlySnapshot(stage: Stage): Promise<void> {
  return new Story(stage).tellOnlySnapshot();
}

class Story {
  readonly #stage: Stage;
  readonly #dice: Dice;
  readonly #admin: Admin;
  readonly #subjects: readonly Subject[];
  /** The resources that those concern. */
  readonly #kinds: readonly Kind[];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#dice = stage.dice;
    this.#admin = new Admin(stage);
    this.#subjects = this.#dice.pick(PLOTS);
    this.#kinds = [...new Set(this.#subjects.map((subject) => subject === "secret" ? "deployment" : subject))];
  }

  async tell(): Promise<void> {
    const [stage, dice] = [this.#stage, this.#dice];
    const episode = dice.pick(EPISODES);
    const kind = episode?.kind ?? dice.pick(this.#kinds);
    // An episode decides for itself who is away.
    const hasSpares = episode === undefined && stage.variant.hasSpares;
    const fleet = episode?.fleet ?? dice.pick(hasSpares ? FLEETS_WITH_SPARES : FLEETS);
    await this.#setUp(fleet, episode === undefined ? this.#kinds : [kind]);
    if (dice.chance(0.5)) await stage.age(24);
    if (episode !== undefined) {
      stage.world.note(`episode: ${episode.tell.name}`);
      return await episode.tell({ stage, admin: this.#admin, kind });
    }
    if (hasSpares) return await this.#withSpares();
    const circumstance = dice.pick(CIRCUMSTANCES);
    const morning = await this.#bringAbout(circumstance);
    await this.#admin.chooseCanaries();
    await this.#round();
    if (morning !== undefined) {
      await stage.skip(10);
      morning();
      await this.#admin.finish();
    }
    if (stage.variant.goesBack) await tellSnapshotStory(stage, this.#admin, this.#kinds);
  }

  async tellOnlySnapshot(): Promise<void> {
    await this.#setUp(this.#dice.pick(FLEETS), this.#kinds);
    await tellSnapshotStory(this.#stage, this.#admin, this.#kinds);
  }

  /** Half of the fleet or more misses two changes in a drawer, and must catch up when it is unpacked weeks later. */
  async #withSpares(): Promise<void> {
    const [stage, dice, admin] = [this.#stage, this.#dice, this.#admin];
    await stage.age(24);
    const spares = dice.some(Math.ceil(stage.machines.length * dice.pick([0.5, 0.7])), stage.machines);
    const unpack = stage.cutOff(spares);
    await stage.run(150);
    await stage.age(3 * WEEK_HOURS);
    for (const kind of this.#kinds) await admin.change(kind, undefined, { targetSelector: {} });
    await admin.finish();
    await stage.skip(WEEK_HOURS);
    await stage.run(45);
    admin.noteServed(this.#kinds);
    await admin.chooseCanaries();
    await this.#round();
    await stage.skip(2 * WEEK_HOURS);
    unpack();
    await admin.finish();
  }

  async #setUp(fleet: readonly number[], kinds: readonly Kind[]): Promise<void> {
    const [stage, dice] = [this.#stage, this.#dice];
    // This unused draw keeps the stories of the seeds that the tests list.
    dice.below(3);
    for (const [index, size] of fleet.entries()) {
      for (let count = 0; count < size; count++) await stage.enroll(BUILDS[index]);
    }
    stage.world.note(`fleet: ${namesOf(stage.machines)}`);
    await stage.world.run(35);
    await stage.world.setSecret(GROUP, "first");
    // A resource that does not change is there to be blamed.
    for (const kind of dice.chance(0.15) ? KINDS : kinds) await this.#admin.install(kind);
    await this.#admin.finish();
  }

  /** @returns what opens a shop that has closed for the night */
  async #bringAbout(circumstance: string): Promise<(() => void) | undefined> {
    const [stage, dice] = [this.#stage, this.#dice];
    const { machines, truth, world } = stage;
    const site = dice.pick(SITES);
    // Most of the fleet is always well.
    const third = Math.floor(machines.length / 3);
    const shop = machines.filter(({ traits }) => traits.site === site).slice(0, third);
    const few = dice.some(Math.min(third, dice.pick([1, 3, 4])), machines);
    switch (circumstance) {
      case "broken":
        return void this.#cutFromRegistry(few);
      case "firewall":
        return void this.#cutFromRegistry(shop);
      case "unhealthy":
        stage.setHealth(dice.pick([few, shop]), false);
        return void await stage.run(30);
      case "night": {
        const morning = stage.darken(site);
        await stage.run(dice.pick([5, 150]));
        return morning;
      }
      case "restless":
        for (const machine of dice.some(third, machines)) truth.restless.add(machine);
        world.note(`come and go: ${namesOf(truth.restless)}`);
        return void await stage.run(RESTLESS_PERIOD_S + 150);
      case "metered":
        return void await this.#rest();
      default:
        return undefined;
    }
  }

  #cutFromRegistry(machines: readonly Machine[]): void {
    this.#stage.world.note(`cannot download: ${namesOf(machines)}`);
    for (const machine of machines) machine.canDownload = false;
  }

  /** Metered devices fall quiet, and some are switched off unnoticed. */
  async #rest(): Promise<void> {
    const [stage, dice] = [this.#stage, this.#dice];
    const metered = dice.some(dice.pick([8, Infinity]), stage.machines);
    await stage.command(`device meter ${namesOf(metered)}`);
    await stage.run(5);
    for (const { pace } of metered) pace.settle();
    await stage.run(dice.pick([45, 45, 540]));
    if (dice.chance(0.5)) stage.after(300, stage.cutOff(metered.slice(0, 4)));
  }

  async #round(): Promise<void> {
    const [stage, dice, admin] = [this.#stage, this.#dice, this.#admin];
    const { report, truth, world } = stage;
    const storm = dice.chance(0.65) ? new Storm(stage) : undefined;
    const badShare = this.#subjects.length === 1 ? 0.65 : 0.45;
    for (const [index, subject] of this.#subjects.entries()) {
      if (index > 0) await stage.run(dice.pick([0, 30, 120]));
      const isBad = dice.chance(badShare);
      if (subject !== "secret") await admin.change(subject, isBad ? this.#flaw(subject) : undefined);
      else {
        stage.blame.final.delete("secret");
        await world.setSecret(GROUP, isBad ? "typo" : "second");
      }
    }
    await storm?.blow(this.#kinds);
    const bad = this.#kinds.filter((kind) => truth.flawOf(kind) !== undefined);
    const isMistyped = isTypo(world.secrets.get(GROUP));
    if (bad.length === 0 && !isMistyped) {
      if (dice.chance(0.2)) await this.#closeForTheNight();
    } else {
      await stage.run(Math.max(90, ...bad.map((kind) => this.#aftermathS(kind))));
      // Latecomers must not get what is known to be bad.
      await admin.welcome(30);
      await stage.judgeStatus();
    }
    for (const kind of bad) await report.judgeFailure(kind);
    if (isMistyped) await this.#correctSecret();
    for (const kind of bad) await this.#mend(kind);
    await admin.finish();
  }

  /** A shop closes in the middle of a good change, with devices that have it and devices that do not. */
  async #closeForTheNight(): Promise<void> {
    const [stage, dice] = [this.#stage, this.#dice];
    const site = dice.pick(SITES);
    await stage.run(dice.pick([0, 45, 120]));
    const morning = stage.darken(site);
    await stage.run(270);
    await stage.judgeStatus();
    await stage.skip(10);
    await stage.run(150);
    morning();
  }

  #flaw(kind: Kind): Flaw {
    const dice = this.#dice;
    const symptom = dice.pick(
      ["unavailable", "neverStarts", "neverStarts", "crashes", "crashes", "silences", "silences"] as const,
    );
    // An agent must crash four times to be noticed, which would make the slowest crash a long story.
    const lateS = kind === "release" && symptom === "crashes" ? 240 : dice.pick([240, 240, 900]);
    const afterS = symptom === "crashes" || symptom === "silences" ? dice.pick([10, 25, 40, 90, lateS]) : 0;
    const { arch, form } = dice.pick(this.#stage.machines).traits.build;
    const only = dice.pick([
      undefined,
      undefined,
      undefined,
      { model: dice.pick(MODELS) },
      { model: dice.pick(MODELS) },
      { site: dice.pick(SITES) },
      // A container does not depend on how the agent was built.
      kind === "release" && dice.chance(0.5) ? { form } : { arch },
    ]);
    const { canaries } = this.#stage.truth;
    const spares = canaries.size > 0 && dice.chance(0.6) ? [...canaries].slice(0, 3) : undefined;
    if (symptom === "neverStarts" && kind === "deployment" && this.#stage.variant.startsSlowly) {
      return defined({ symptom: "startsSlowly" as const, afterS: Infinity, only, spares });
    }
    return defined({ symptom, afterS, only, spares });
  }

  /** Long enough for canaries to pass, for the first wave to install, and for the harm to be noticed. */
  #aftermathS(kind: Kind): number {
    const { truth } = this.#stage;
    const flaw = truth.flawOf(kind);
    if (flaw === undefined) return 0;
    const canariesS = truth.canaries.size > 0 && (flaw.only ?? flaw.spares) ? 120 : 0;
    // The story goes on during the wait for a migration, or after it.
    if (flaw.symptom === "startsSlowly") return canariesS + this.#dice.pick([240, 780]);
    // By then a container that has crashed once looks well again.
    const recoveryS = flaw.symptom === "crashes" && flaw.afterS > 180 ? 300 : 0;
    return canariesS + recoveryS + (flaw.afterS === 0 ? 120 : 45 + flaw.afterS + noticedWithinS(kind, flaw));
  }

  async #correctSecret(): Promise<void> {
    const { report, world } = this.#stage;
    await report.judgeTypo();
    if (this.#dice.chance(0.25)) await this.#admin.retry("deployment");
    await world.setSecret(GROUP, this.#dice.pick(["first", "right"]));
  }

  /** Takes a bad change back, removes its cause, or replaces it with a good one. */
  async #mend(kind: Kind): Promise<void> {
    const [stage, dice, admin] = [this.#stage, this.#dice, this.#admin];
    const { truth, world } = stage;
    const { name } = RESOURCES[kind];
    if (truth.flawOf(kind)?.afterS === 0 && dice.chance(0.35)) {
      world.note(`the cause of the ${kind}'s failure is gone`);
      world.flaws.delete(truth.wishes[kind]?.content ?? 0);
      return await admin.retry(kind);
    }
    if (isPlainlyBad(world, truth, kind) && truth.flawOf(kind)?.symptom === "crashes" && dice.chance(0.3)) {
      // The undo of a failed fix must not return to the version that crashed.
      await admin.change(kind, { symptom: "neverStarts", afterS: 0 }, { targetSelector: {} });
      await stage.run(60);
      return await admin.undo(kind);
    }
    if (dice.chance(0.3)) {
      if (kind !== "release" && dice.chance(0.3)) {
        await stage.command(`delete deployment ${name} --yes`);
        await stage.run(90);
      }
      return await admin.change(kind);
    }
    if (dice.chance(0.3)) await admin.retry(kind);
    if (dice.chance(0.3)) await stage.command(commandFor(kind, "pause"));
    await admin.undo(kind);
  }
}
