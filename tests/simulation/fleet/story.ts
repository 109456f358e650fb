/**
 * One random life of a fleet. In each round, people roll out a release, a deployment or both, which may be bad, while
 * all kinds of things happen. Then the fleet calms down, a bad change is taken back or fixed, and everything must finish.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { RolloutStart } from "../../../fleetctl/changes/rollout_preview.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { type Build, BUILDS, type Flaw, type Kind, KINDS, RESOURCES, specOf } from "./changes.ts";
import { judgeLiveness } from "./liveness_referee.ts";
import type { Machine } from "./machine.ts";
import { Referee } from "./referee.ts";
import { type Backup, type Manifest, TICK_S, World } from "./world.ts";

const ROUNDS = 2;
const STORM_S = 300;
/** Longer than the referee gives anybody to notice a bad change. */
const AFTERMATH_S = 600;
const FINISH_WITHIN_S = 3_600;
/** An install takes longer, so nothing that starts in this time depends on how another device has fared. */
const PREVIEW_S = 15;
const GROUP = "--group edge";
/** How many devices have each of the {@link BUILDS}. Each architecture has well over a first wave. */
const FLEET = [16, 12, 14, 3];

export class Story implements AsyncDisposable {
  readonly world = new World(100);
  readonly random: () => number;
  readonly #referee = new Referee(this.world);
  /** What ends each disturbance, and when. */
  #endings: { readonly atMs: number; readonly end: () => unknown }[] = [];
  /** Devices that were cut off or taken away during a rollout, for which a person may have to answer a hold. */
  readonly #meddledWith = new Set<string>();
  readonly #lastGood: Partial<Record<Kind, number>> = {};
  #operators = 1;
  #isStormy = false;
  #backup: Backup | undefined;
  #serial = 0;
  #watchedSinceMs = 0;

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  async tell(): Promise<void> {
    for (const [index, size] of FLEET.entries()) {
      for (let count = 0; count < size; count++) await this.#enroll(index, index === 0 && count === 5);
    }
    await this.#run(35);
    await this.world.setSecret(GROUP, "first");
    for (const kind of KINDS) {
      await this.#command(
        "apply -f -",
        await this.world.edited(kind, { ...specOf(kind, ++this.#serial), soakSeconds: 0 }),
      );
    }
    await this.#finish();
    for (let round = 0; round < ROUNDS; round++) await this.#round();
  }

  async #round(): Promise<void> {
    const kinds = this.#pick<readonly Kind[]>([["release"], ["deployment"], KINDS]);
    if (this.#chance(0.5)) await this.#rest();
    await this.#chooseCanaries();
    this.#backup = this.#chance(0.5) ? this.world.backUp() : undefined;
    for (const kind of kinds) await this.#change(kind, this.#chance(0.7) ? this.#flaw(kind) : undefined);
    await this.#storm(kinds);
    const bad = kinds.filter((kind) => this.world.flaws.has(this.#referee.wishes[kind]?.content ?? 0));
    if (bad.length > 0) await this.#run(AFTERMATH_S);
    // Latecomers must not get what is known to be bad.
    await this.#enroll(this.#below(BUILDS.length));
    await this.#run(30);
    for (const kind of bad) await this.#referee.judgeStatus(kind);
    for (const kind of bad) await this.#mend(kind);
    await this.#finish();
  }

  /** Metered devices fall quiet, and some are switched off unnoticed. */
  async #rest(): Promise<void> {
    const metered = this.#some(this.#pick([20, this.world.machines.size]));
    await this.#command(`device meter ${metered.map(({ id }) => id).join(" ")}`);
    for (const { pace } of metered) pace.settle();
    await this.#run(this.#pick([45, 45, 540]));
    if (this.#chance(0.5)) this.#cutOff(metered.slice(0, 8), 300);
  }

  #cutOff(machines: readonly Machine[], seconds: number): void {
    const { world } = this;
    world.note(`offline: ${machines.map(({ id }) => id)}`);
    for (const machine of machines) machine.hasNetwork = false;
    const end = () => {
      world.note(`online: ${machines.map(({ id }) => id)}`);
      for (const machine of machines) machine.hasNetwork = true;
      this.#referee.excuseOutage();
    };
    this.#endings.push({ atMs: world.nowMs() + seconds * 1_000, end });
  }

  #flaw(kind: Kind): Flaw {
    const symptom = this.#pick(["unavailable", "neverStarts", "crashes", "crashes", "silences", "silences"] as const);
    const afterS = symptom === "crashes" || symptom === "silences" ? this.#pick([10, 25, 40, 90]) : 0;
    // A container does not depend on how the agent was built.
    const only = this.#pick<Partial<Build>>([
      {},
      {},
      { arch: "aarch64" },
      kind === "release" ? { form: "script" } : {},
    ]);
    return { symptom, afterS, only };
  }

  async #chooseCanaries(): Promise<void> {
    await this.#command("label device --all canary-");
    const some = this.#some(1 + this.#below(3)).map(({ id }) => id).join(" ");
    const which = this.#pick([undefined, undefined, some, some, "--all"]);
    if (which !== undefined) await this.#command(`label device ${which} canary=true`);
    await this.#run(10);
  }

  async #change(kind: Kind, flaw: Flaw | undefined): Promise<void> {
    const content = ++this.#serial;
    if (flaw !== undefined) this.world.flaws.set(content, flaw);
    this.world.note(`${kind} ${content} is ${flaw === undefined ? "good" : JSON.stringify(flaw)}`);
    const manifest = await this.world.edited(kind, {
      ...specOf(kind, content),
      soakSeconds: this.#pick([undefined, undefined, 120]),
      maxInFlight: this.#pick([undefined, undefined, 3, 8]),
      targetSelector: this.#chance(0.3) ? { matchLabels: { ring: "early" } } : {},
    });
    const { impact } = JSON.parse(await this.world.command("apply -f - --dry-run -o json", manifest));
    const preview = impact.rollouts.find((start: RolloutStart) => start.kind === RESOURCES[kind].kind);
    const isQuiet = this.world.machines.values().every((machine) => machine.isOnline && !machine.isBusyWith(kind)) &&
      KINDS.every((other) => this.#referee.harmed(other).length === 0);
    const sinceMs = this.world.nowMs();
    await this.#command("apply -f -", manifest);
    if (!isQuiet) return;
    await this.#run(PREVIEW_S);
    this.#referee.judgePreview(kind, preview, sinceMs);
  }

  async #storm(kinds: readonly Kind[]): Promise<void> {
    this.#isStormy = true;
    await this.#replaceOperators(this.#pick([1, 2, 2]));
    for (let seconds = 0; seconds < STORM_S; seconds += TICK_S) {
      if (this.#chance(0.2)) await this.#pick(Object.values(this.#disturbances(this.#pick(kinds))))();
      await this.#run(TICK_S);
    }
    this.#isStormy = false;
    await this.#endDisturbances(Infinity);
    await this.#replaceOperators(1);
  }

  #disturbances(kind: Kind): Record<string, () => unknown> {
    const { world } = this;
    const { name } = RESOURCES[kind];
    const one = this.#pick([...world.machines.values()]);
    const forAWhile = (end: () => unknown) => {
      this.#endings.push({ atMs: world.nowMs() + this.#pick([20, 60, 200]) * 1_000, end });
    };
    const cutOff = (machines: readonly Machine[]) => this.#cutOff(machines, this.#pick([20, 60, 200]));
    const setSecret = (scope: string, value: string) => {
      this.#referee.excuseRound();
      return world.setSecret(scope, value);
    };
    const meddle = (line: string) => {
      this.#meddledWith.add(one.id);
      return this.#command(line);
    };
    return {
      offline: () => cutOff(this.#some(3)),
      outage: () => cutOff(this.#some(this.#pick([15, world.machines.size]))),
      powerCut: () => {
        world.note(`power cut: ${one.id}`);
        this.#meddledWith.add(one.id);
        one.reboot();
      },
      fullDisk: () => {
        world.note(`full disk: ${one.id}`);
        one.defers = true;
        forAWhile(() => one.defers = false);
      },
      hold: async () => {
        await this.#command(`device hold ${one.id} --reason repair`);
        forAWhile(() => this.#command(`device unhold ${one.id}`));
      },
      retire: async () => {
        await meddle(`device retire ${one.id}`);
        forAWhile(() => this.#command(`device reinstate ${one.id}`));
      },
      revoke: async () => {
        const grant = (group: string) =>
          this.#command("apply -f -", [{ kind: "Device", metadata: { name: one.id }, spec: { groups: [group] } }]);
        this.#meddledWith.add(one.id);
        await grant("spare");
        forAWhile(() => grant("edge"));
      },
      move: () => meddle(`label device ${one.id} ring=${this.#pick(["early", "late"])} --overwrite`),
      labelAll: () => this.#command(`label device --all ${this.#pick(["canary=true", "canary-"])}`),
      widen: async () => this.#command("apply -f -", await world.edited(kind, { targetSelector: {} })),
      meter: () => this.#command(`device ${this.#pick(["meter", "unmeter"])} ${this.#pick([one.id, "--all"])}`),
      loseHeartbeats: () => {
        world.loseHeartbeats();
        this.#watchedSinceMs = world.nowMs();
      },
      join: () => this.#enroll(this.#below(BUILDS.length)),
      pause: async () => {
        await this.#command(`${kind} pause ${name}`);
        forAWhile(() => this.#command(`${kind} resume ${name}`));
      },
      rotate: () => setSecret(this.#pick([GROUP, `--device ${one.id}`]), `value-${++this.#serial}`),
      typo: async () => {
        const good = world.secrets.get(GROUP) ?? "";
        if (good.startsWith("typo")) return;
        await setSecret(GROUP, `typo-${++this.#serial}`);
        forAWhile(() => setSecret(GROUP, good));
      },
      retry: () => this.#command(`${kind} retry ${name}`),
      task: () => this.#command(`task run run-${++this.#serial} --group edge -l ring=early --deadline 10m --yes`),
      backUp: () => {
        world.note("backup");
        this.#backup = world.backUp();
      },
      restore: () => this.#backup && this.#restore(this.#backup),
      noOperator: async () => {
        await this.#replaceOperators(0);
        forAWhile(() => this.#replaceOperators(2));
      },
    };
  }

  /** Follows the manual: restore, apply the present manifests, and only then let the operators write. */
  async #restore(backup: Backup): Promise<void> {
    const { store } = this.world;
    const manifests = await this.world.manifests();
    const operators = this.#operators;
    this.world.note("restore");
    this.#operators = 0;
    await this.world.restore(backup);
    this.#referee.excuseRestore();
    await this.world.command("apply -f -", manifests);
    for (const [scope, value] of this.world.secrets) await this.world.setSecret(scope, value);
    // An apply leaves alone what commands have set.
    for (const { metadata: { name }, spec } of await store.list("Device")) {
      const wanted = manifests.find(({ metadata }) => metadata.name === name)?.spec ?? {};
      if (spec.hold && !("hold" in wanted)) await this.world.command(`device unhold ${name}`);
      if (spec.retired && !("retired" in wanted)) await this.world.command(`device reinstate ${name}`);
    }
    await this.#referee.readSpecs();
    const endings = this.#endings.splice(0);
    await this.#run(40);
    this.#endings = endings;
    // No operator has heard from those that fell silent meanwhile.
    this.#referee.excuseRestore();
    await this.#replaceOperators(operators);
  }

  /** Takes a bad change back, or replaces it with a good one, perhaps after deleting it. */
  async #mend(kind: Kind): Promise<void> {
    const { name } = RESOURCES[kind];
    if (this.#chance(0.3)) {
      if (kind === "deployment" && this.#chance(0.5)) {
        await this.#command(`delete deployment ${name} --yes`);
        await this.#run(90);
      }
      return await this.#change(kind, undefined);
    }
    if (this.#chance(0.3)) await this.#steer(kind, "retry");
    if (this.#chance(0.3)) await this.#command(`${kind} pause ${name}`);
    await this.#steer(kind, "undo");
    assertEquals(this.#referee.wishes[kind]?.content, this.#lastGood[kind], "undo went to the wrong content");
  }

  /** Runs a command, and compares what follows with its dry run if nothing else is under way. */
  async #steer(kind: Kind, verb: "undo" | "retry" | "proceed"): Promise<void> {
    const line = `${kind} ${verb} ${RESOURCES[kind].name}`;
    const preview = await this.world.command(`${line} --dry-run`);
    // A soak that goes on may end at any moment, and let the next devices start.
    const isSoaking = verb === "proceed" && (await this.world.resource(kind))?.status?.rollout?.soaking !== undefined;
    // A dry run reads no secrets, so it cannot know who waits for one.
    const isQuiet = !isSoaking &&
      this.world.machines.values().every((machine) =>
        machine.isOnline && !machine.isBusyWith(kind) &&
        (kind === "release" || machine.secret === undefined || !this.#referee.lacksSecret(machine))
      );
    const [sinceMs, orders] = [this.world.nowMs(), this.#referee.orders(kind)];
    await this.#command(line);
    if (!isQuiet) return;
    await this.#run(PREVIEW_S);
    this.#referee.judgeDryRun(kind, preview, sinceMs, orders);
  }

  /** Good changes must now reach every device, and nobody helps unless a hold names a device that was meddled with. */
  async #finish(): Promise<void> {
    const referee = this.#referee;
    for (let seconds = 0;; seconds += 30) {
      // Somebody switches each silenced device off and on, which gives it a moment to take the remedy.
      for (const machine of this.world.machines.values()) {
        if (!machine.isSilenced || seconds % 120 !== 0) continue;
        this.#meddledWith.add(machine.id);
        machine.reboot();
      }
      await this.#run(30);
      const unfinished = [];
      for (const kind of KINDS) {
        const { status } = await this.world.resource(kind) ?? {};
        const [hold, laggards] = [status?.rollout?.hold, referee.laggards(kind)];
        if (hold === undefined && laggards.length === 0 && !status?.rollout?.soaking) continue;
        unfinished.push(`${kind} has not reached [${laggards.map(({ id }) => id)}]: ${JSON.stringify(status)}`);
        const device = this.world.machines.get(hold?.device ?? "");
        const isExplained = device !== undefined && (device.traits.isBroken || this.#meddledWith.has(device.id));
        if (isExplained && /^(CanaryFailed|CanaryRestarted|CanaryWithdrawn|WaveFailed)$/.test(hold?.reason ?? "")) {
          this.world.note(`held: ${hold?.message}`);
          await this.#steer(kind, "proceed");
        }
      }
      if (unfinished.length === 0) break;
      assert(seconds < FINISH_WITHIN_S, unfinished.join("\n"));
    }
    await this.#run(60);
    this.#meddledWith.clear();
    referee.finished = referee.wishes.deployment;
    for (const kind of KINDS) this.#lastGood[kind] = referee.wishes[kind]?.content ?? 0;
  }

  async #enroll(index: number, isBroken = false): Promise<void> {
    const build = BUILDS[index] ?? BUILDS[0];
    // The names mix the builds, because order by name decides some ties.
    const id = `d${this.#below(10)}${this.world.machines.size}-${build.arch[0]}${build.form[0]}`;
    const traits = { build, isOld: this.#chance(0.3), installS: 20 + this.#below(25), isBroken };
    await this.world.add(id, traits, { ring: this.#chance(0.4) ? "early" : "late" });
    if (this.world.machines.size > FLEET.reduce((a, b) => a + b) || isBroken) this.world.note(`enrolled: ${id}`);
    await this.#referee.readSpecs();
  }

  async #command(line: string, input?: readonly Manifest[]): Promise<void> {
    await this.world.command(line, input);
    await this.#referee.readSpecs();
  }

  async #replaceOperators(count: number): Promise<void> {
    this.world.note(`${count} operators`);
    await this.world.stopOperators();
    this.#operators = count;
  }

  async #endDisturbances(untilMs: number): Promise<void> {
    const due = this.#endings.filter(({ atMs }) => atMs <= untilMs);
    this.#endings = this.#endings.filter(({ atMs }) => atMs > untilMs);
    for (const { end } of due) await end();
  }

  async #run(seconds: number): Promise<void> {
    const { world } = this;
    for (let passed = 0; passed < seconds; passed += TICK_S) {
      await world.stopOperators("dead");
      while (world.operators.size < this.#operators) {
        this.#watchedSinceMs = world.nowMs();
        await world.startOperator(
          this.#isStormy
            ? {
              diesAt: 20 + this.#below(400),
              lagMs: () => this.#pick([0, 0, 0, 500, 3_000, 10_000]),
              latencyMs: () => this.#pick([0, 0, 0, 250]),
            }
            : {},
        );
      }
      if (this.#operators === 0) this.#referee.excuseOperators();
      await world.tick();
      this.#referee.judge();
      if (this.#operators > 0 && world.nowMs() % 60_000 < TICK_S * 1_000) {
        await judgeLiveness(world, this.#watchedSinceMs);
      }
      await this.#endDisturbances(world.nowMs());
    }
  }

  #below(count: number): number {
    return Math.floor(this.random() * count);
  }

  #chance(share: number): boolean {
    return this.random() < share;
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)] as T;
  }

  #some(count: number): Machine[] {
    const shuffled = [...this.world.machines.values()].map((machine) => ({ machine, order: this.random() }));
    return shuffled.sort((a, b) => a.order - b.order).slice(0, count).map(({ machine }) => machine);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.world[Symbol.asyncDispose]();
  }
}
