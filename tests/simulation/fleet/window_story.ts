/**
 * One random life of a fleet in two time zones, whose deployment has a change window. It begins on the day before one
 * zone changes to or from daylight saving time.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUILDS, specOf } from "./changes.ts";
import type { Machine } from "./machine.ts";
import type { Stage } from "./stage.ts";
import { GROUP, namesOf } from "./truth.ts";
import { localTime, WINDOW, WindowReferee } from "./window_referee.ts";
import { TICK_S } from "./world.ts";

const ZONES = ["Europe/Berlin", "America/New_York"];
const EVES = ["2026-10-24T14:00:00Z", "2026-10-31T14:00:00Z", "2027-03-13T14:00:00Z", "2027-03-27T14:00:00Z"];
const PLOTS = [
  "good",
  "slow",
  "cutOff",
  "restore",
  "bad",
  "undo",
  "hotfix",
  "secret",
  "dark",
  "blip",
  "canariesOff",
  "secretHotfix",
] as const;
/** From a minute before the window to two minutes after it. */
const NIGHT_S = 13 * 60;
/** Of both zones together: canaries, waves and a missed window may each take a night. */
const WINDOWS_MAX = 8;

export function tellWindowStory(stage: Stage): Promise<void> {
  return new WindowStory(stage).tell();
}

class WindowStory {
  readonly #stage: Stage;
  readonly #referee: WindowReferee;
  readonly #plot: (typeof PLOTS)[number];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#referee = new WindowReferee(stage.world);
    this.#plot = stage.dice.pick(PLOTS);
  }

  async tell(): Promise<void> {
    const [stage, plot] = [this.#stage, this.#plot];
    const { dice, world } = stage;
    world.note(`plot: ${plot}`);
    await this.#setUp();
    if (plot === "bad") world.flaws.set(2, { symptom: dice.pick(["neverStarts", "crashes"]), afterS: 10 });
    const isSecret = plot === "secret" || plot === "secretHotfix";
    if (plot === "canariesOff") return await this.#missCanary();
    if (isSecret) await world.setSecret(GROUP, "second");
    else await this.#apply(2);
    await this.#run(60);
    await this.#referee.judgeCalm();
    const downloaded = stage.machines.filter(({ workload }) => workload.download?.state === "done");
    assert(isSecret || downloaded.length > 0, "no device downloads before its window");
    if (plot === "blip") await this.#blip();
    if (plot === "hotfix" || plot === "secretHotfix") {
      this.#referee.exempt.add(isSecret ? 1 : 2);
      await stage.command("deployment skip-window web");
      await this.#run(600);
      return assertEquals(namesOf(stage.truth.laggards("deployment")), "");
    }
    await this.#night(true);
    if (plot === "bad") await this.#fix();
    if (plot === "undo") {
      this.#referee.exempt.add(1);
      await stage.command("deployment undo web");
      await this.#run(240);
      return assertEquals(namesOf(stage.truth.laggards("deployment")), "");
    }
    await this.#finish();
  }

  async #finish(): Promise<void> {
    const stage = this.#stage;
    for (let windows = 1; stage.truth.laggards("deployment").length > 0; windows++) {
      assert(windows < WINDOWS_MAX, `a good change never reaches ${namesOf(stage.truth.laggards("deployment"))}`);
      await this.#night(false);
    }
  }

  async #setUp(): Promise<void> {
    const stage = this.#stage;
    const { dice, world } = stage;
    await world.clock.advance(Date.parse(dice.pick(EVES)) - world.nowMs() - 7_200_000);
    for (let count = dice.pick([4, 8, 14, 24]); count > 0; count--) {
      const timeZone = ZONES[count % ZONES.length] ?? "UTC";
      const traits = { build: BUILDS[0], installS: 20 + TICK_S * dice.below(4), timeZone };
      await world.add(`${timeZone[0]?.toLowerCase()}${count}`, traits);
    }
    await world.run(35);
    await world.setSecret(GROUP, "first");
    const first = { ...specOf("deployment", 1), soakSeconds: 0, window: WINDOW };
    await stage.command("apply -f -", await world.edited("deployment", first));
    await this.#run(120);
    assertEquals(namesOf(stage.truth.laggards("deployment")), "", "a first install waits");
    await stage.skip(2);
    const canaries = dice.some(dice.pick([0, 0, 1, 2]), stage.machines);
    if (canaries.length > 0) await stage.command(`label device ${namesOf(canaries)} canary=true`);
    await this.#run(15);
  }

  async #apply(content: number): Promise<void> {
    const { dice, world } = this.#stage;
    const spec = {
      ...specOf("deployment", content),
      soakSeconds: undefined,
      maxInFlight: dice.pick([undefined, undefined, 6]),
    };
    const manifest = await world.edited("deployment", spec);
    const preview = await world.command("apply -f - --dry-run", manifest);
    world.note(preview);
    if (content === 2) { for (const zone of ZONES) assertStringIncludes(preview, `04:00 to 04:10 ${zone}`); }
    await this.#stage.command("apply -f -", manifest);
  }

  /** Ill health that no change has caused must not bring the waiting change by day. */
  async #blip(): Promise<void> {
    const stage = this.#stage;
    const sick = stage.dice.some(stage.dice.pick([1, 4]), stage.machines);
    stage.setHealth(sick, false);
    await this.#run(120);
    stage.setHealth(sick, true);
    await this.#run(90);
  }

  /** The only canary is switched off during its window, so nothing can change, and every command must say why. */
  async #missCanary(): Promise<void> {
    const stage = this.#stage;
    const { dice, truth, world } = stage;
    const canary = dice.pick(stage.machines);
    await stage.command("label device --all canary-");
    await stage.command(`label device ${canary.id} canary=true`);
    await this.#apply(2);
    await this.#run(60);
    const morning = stage.cutOff([canary]);
    await this.#run(150);
    await stage.skip((nextOpeningMs(canary, world.nowMs()) - world.nowMs() - 95_000) / 3_600_000);
    await this.#run(NIGHT_S);
    await stage.skip(3);
    morning();
    await this.#run(90);
    assertEquals(namesOf(truth.takers("deployment")), "", "devices go before their canary");
    for (const line of ["status", "deployment status web", "wait deployment web --for condition=Ready --timeout 0"]) {
      const { err, out } = await world.fleetctl(line);
      assertMatch(out + err, /canar/i, `${line} does not say that the rollout waits for its canary\n${out}${err}`);
    }
    await this.#finish();
  }

  /** The fix reaches the devices that have failed at once, although the canaries may have to wait. */
  async #fix(): Promise<void> {
    const { report, truth } = this.#stage;
    if (truth.failing("deployment").length === 0) await this.#night(false);
    await report.judgeFailure("deployment");
    assert(truth.failing("deployment").length > 0, "the bad change has reached no device");
    await this.#apply(3);
    await this.#run(300);
    assertEquals(namesOf(truth.failing("deployment")), "", "a fix waits for the window");
  }

  /** Lives through the next window of either zone. */
  async #night(isFirst: boolean): Promise<void> {
    const stage = this.#stage;
    const { dice, machines, truth, world } = stage;
    const opensMs = Math.min(...machines.map((machine) => nextOpeningMs(machine, world.nowMs())));
    const due = machines.filter((machine) => nextOpeningMs(machine, world.nowMs()) === opensMs);
    const plot = isFirst ? this.#plot : "good";
    const dark = plot === "dark" ? due.filter(({ id }) => !truth.canaries.has(id)).slice(0, 1) : [];
    const morning = stage.cutOff(dark);
    await this.#run(dark.length * 150);
    await stage.skip((opensMs - world.nowMs() - 95_000) / 3_600_000);
    const backup = world.backUp();
    await this.#run(60);
    // These lose their link as the window opens, are sent the change meanwhile, and get it only after the window.
    const late = ["cutOff", "restore"].includes(plot) ? dice.some(2, due) : [];
    const reconnect = stage.cutOff(late);
    await this.#run(plot === "slow" ? 0 : NIGHT_S - 150);
    if (plot === "slow") await this.#changeLate();
    reconnect();
    await this.#run(120);
    morning();
    await this.#run(45);
    if (plot === "restore") {
      await world.restore(backup);
      stage.harm.excuseRestore();
      await world.run(40);
      await this.#run(120);
    }
    if (this.#plot !== "bad") await this.#referee.judgeCalm();
    for (const { id } of dark) assertStringIncludes((await world.fleetctl("status")).out, `(${id}) stayed offline`);
  }

  /** Another change comes so late that its download ends after the window. */
  async #changeLate(): Promise<void> {
    await this.#stage.command("deployment pause web");
    await this.#run(590);
    await this.#apply(3);
    await this.#stage.command("deployment resume web");
    await this.#run(40);
  }

  async #run(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += TICK_S) {
      await this.#stage.run(TICK_S);
      this.#referee.judge();
    }
  }
}

function nextOpeningMs(machine: Machine, nowMs: number): number {
  const today = localTime(machine, nowMs).withPlainTime(WINDOW.start);
  return (today.epochMilliseconds > nowMs ? today : today.add({ days: 1 })).epochMilliseconds;
}
