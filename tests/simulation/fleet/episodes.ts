/**
 * Stories that need their own order of events. Each begins with a fleet whose first contents have finished.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Admin } from "./admin.ts";
import type { Kind } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { HARMED_MIN, SILENCE_NOTICED_WITHIN_S } from "./plain_harm.ts";
import { OUTAGE_URGENT_WITHIN_MS } from "./report_referee.ts";
import { SITES, type Stage } from "./stage.ts";
import { namesOf } from "./truth.ts";
import { TICK_S } from "./world.ts";

interface Cast {
  readonly stage: Stage;
  readonly admin: Admin;
  /** What changes. */
  readonly kind: Kind;
}

interface Episode {
  readonly tell: (cast: Cast) => Promise<void>;
  /** Default: left to chance */
  readonly kind?: Kind;
  readonly fleet?: readonly number[];
}

const HOUR_MS = 3_600_000;
const EVERYWHERE = { targetSelector: {} };
/** How many devices the second wave has, together with the first. */
const SECOND_WAVE = 100;

const times = (count: number, episode?: Episode) => Array<Episode | undefined>(count).fill(episode);

/** Of a hundred seeds. Most tell no episode, and those that cost the most CPU are the rarest. */
export const EPISODES = [
  ...times(8, { tell: monthsLater }),
  ...times(6, { tell: replacedTooSoon }),
  ...times(4, { tell: darkSite }),
  ...times(4, { tell: closingTime }),
  ...times(3, { tell: unhealthyEverywhere, kind: "deployment" }),
  ...times(2, { tell: wholeObservation }),
  ...times(2, { tell: largeFleet, fleet: [115] }),
  ...times(71),
];

/** Nothing that happens months after a good change may cost it its standing. */
async function monthsLater({ admin, kind, stage }: Cast): Promise<void> {
  const { dice, machines, truth } = stage;
  await admin.change(kind);
  await admin.finish();
  await stage.age(24 * dice.pick([1, 30, 180]));
  const few = dice.some(Math.min(4, machines.length - 1), machines);
  const shipped: Machine[] = [];
  const trouble = dice.pick(["unhealthy", "dark", "shipped"]);
  if (trouble === "shipped") {
    while (shipped.length < 3) shipped.push(await stage.join());
    await stage.run(dice.pick([60, 180]));
  }
  // New devices that go offline before they are ready look like victims of the workload, which nothing can tell apart.
  const wereShippedEarly = shipped.length > 0 && shipped.every((machine) => machine.isBusyWith("deployment"));
  if (trouble === "unhealthy") stage.setHealth(few, false);
  const reconnect = trouble === "unhealthy" ? undefined : stage.cutOff(trouble === "dark" ? few : shipped);
  await stage.run(trouble === "unhealthy" ? 100 : 270);
  await stage.judgeStatus();
  const newcomer = await admin.welcome(60);
  const isServed = newcomer.changed.deployment !== undefined || !truth.wishes.deployment?.targets.has(newcomer.id);
  assert(isServed || wereShippedEarly, "a new device gets no workload, although one has long been stable");
  await admin.change(kind, { symptom: "neverStarts", afterS: 0 });
  await stage.run(60);
  stage.setHealth(few, true);
  reconnect?.();
  await admin.undo(kind);
  await admin.finish();
}

/** A good version follows a bad one whose harm has not shown yet. Nobody helps the dead devices for a while. */
async function replacedTooSoon({ admin, kind, stage }: Cast): Promise<void> {
  const { dice } = stage;
  await admin.chooseCanaries();
  const symptom = dice.pick(["silences", "silences", "crashes"] as const);
  await admin.change(kind, { symptom, afterS: dice.pick([10, 25, 40]) });
  await stage.run(dice.pick([30, 60, 90]));
  await admin.change(kind);
  await stage.run(SILENCE_NOTICED_WITHIN_S + 90);
  await stage.judgeStatus();
  await admin.finish();
}

/** One site loses power during the observation of a good change. */
async function darkSite({ admin, kind, stage }: Cast): Promise<void> {
  await admin.change(kind);
  await admin.finish();
  await stage.run(stage.dice.pick([0, 120]));
  const reconnect = stage.darken(stage.dice.pick(SITES));
  await stage.run(SILENCE_NOTICED_WITHIN_S);
  await stage.judgeStatus();
  await admin.welcome(60);
  reconnect();
  await admin.finish();
}

/** Shops switch off every evening, on the third day soon after a good change. Some may not come back. */
async function closingTime({ admin, kind, stage }: Cast): Promise<void> {
  const { dice, machines, truth, world } = stage;
  const sites = dice.some(dice.pick([2, 4]), SITES);
  const shops = machines.filter(({ traits }) => sites.includes(traits.site ?? ""));
  await stage.age(2);
  for (const earlierHours of [0, dice.pick([0.5, 0])]) {
    const closesAtMs = world.nowMs() + 24 * HOUR_MS;
    const open = stage.cutOff(shops);
    await stage.run(150);
    await stage.skip(10);
    open();
    await stage.run(45);
    await stage.skip((closesAtMs - world.nowMs()) / HOUR_MS - earlierHours);
    await stage.run(45);
  }
  await admin.change(kind, undefined, EVERYWHERE);
  const isFinished = dice.chance(0.6);
  await (isFinished ? admin.finish() : stage.run(dice.pick([15, 60])));
  const late = isFinished && dice.chance(0.5) ? shops.slice(0, HARMED_MIN) : [];
  const morning = stage.cutOff(shops.slice(late.length), "usualHours");
  const repair = stage.cutOff(late, "usualHours");
  await stage.run(SILENCE_NOTICED_WITHIN_S);
  const { findings, text } = await stage.judgeStatus();
  assert(findings.every(({ urgent }) => !urgent), `shops that are closed as usual are urgent\n${text}`);
  await stage.skip(10);
  morning();
  await stage.run(45);
  if (late.length === HARMED_MIN) {
    // From now on they are silent like any other device.
    for (const trouble of truth.troubles) if (trouble.untilMs === undefined) trouble.cause = "mishap";
    await stage.skip(3);
    await stage.run(150);
    const [{ text }, name] = [await stage.judgeStatus(), truth.names.get(truth.wishes[kind]?.content ?? 0)];
    assert(name && text.includes(name), `status does not name ${name}, the last change of ${namesOf(late)}\n${text}`);
  }
  repair();
  await admin.finish();
}

/** A back end is down, so every container fails its check. A fix does not help until the back end returns. */
async function unhealthyEverywhere({ admin, kind, stage }: Cast): Promise<void> {
  const { chronicle, dice, machines, truth } = stage;
  await admin.chooseCanaries();
  stage.setHealth(machines, false);
  await stage.run(dice.pick([120, OUTAGE_URGENT_WITHIN_MS / 1_000]));
  await admin.change(kind, undefined, { maxInFlight: undefined });
  await stage.run(240);
  await stage.judgeStatus();
  // A stack has a volume, so a new image fails only after the ten minutes that it gets for a migration.
  if (kind === "deployment" && stage.variant.stack !== undefined && !chronicle.rollouts[kind]?.hold) {
    await stage.run(600);
    await stage.judgeStatus();
  }
  const waiting = truth.targets(kind).length - truth.startedSince(kind, 0).length;
  assert(
    waiting === 0 || chronicle.rollouts[kind]?.hold,
    `a fix has failed everywhere, and ${waiting} wait with no hold`,
  );
  stage.setHealth(machines, true);
  await stage.run(90);
  await (dice.chance(0.5) ? admin.retry(kind) : admin.change(kind));
  await admin.finish();
}

/** An operator watches a good change until it has succeeded, although a site may be dark for a part of that hour. */
async function wholeObservation({ admin, kind, stage }: Cast): Promise<void> {
  const { chronicle, dice, truth } = stage;
  await admin.change(kind);
  await admin.finish();
  await stage.run(2_400);
  const darkS = dice.chance(0.5) ? 600 : 0;
  if (darkS > 0) stage.after(darkS, stage.darken(dice.pick(SITES)));
  await stage.run(1_260 + darkS);
  const { content, targets } = truth.wishes[kind] ?? {};
  if (!chronicle.demoted.has(content) && targets?.size) assertEquals(chronicle.rollouts[kind]?.phase, "Succeeded");
}

/** A fleet with a third wave, which must wait until most of the second has run the change for a whole soak. */
async function largeFleet({ admin, kind, stage }: Cast): Promise<void> {
  const { dice, machines, truth } = stage;
  const maxInFlight = dice.pick([undefined, 20]);
  await admin.change(kind, undefined, { ...EVERYWHERE, maxInFlight });
  const soakMs = (truth.wishes[kind]?.soakS ?? 0) * 1_000;
  for (let seconds = 0; seconds < 1_200 && truth.startedSince(kind, 0).length <= SECOND_WAVE; seconds += TICK_S) {
    const busy = machines.filter((machine) => machine.isBusyWith(kind));
    const sites = new Set(busy.map(({ traits }) => traits.site));
    const isEarly = truth.takers(kind).length < SECOND_WAVE / 2;
    assert(!isEarly || busy.length !== maxInFlight || sites.size === SITES.length, `in flight are ${namesOf(busy)}`);
    await stage.run(TICK_S);
  }
  const soaked = machines.filter((machine) => truth.runsWell(machine, kind, soakMs)).length;
  assert(2 * soaked > SECOND_WAVE, `the third wave starts when only ${soaked} devices have lasted a soak`);
  await admin.finish();
}
