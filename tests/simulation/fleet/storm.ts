/**
 * What happens to a fleet while a change spreads. Each storm uses only a few kinds of disturbance, so that those meet
 * each other often.
 *
 * @module
 */
import { commandFor, isTypo, type Kind } from "./changes.ts";
import { SITES, type Stage } from "./stage.ts";
import { GROUP } from "./truth.ts";
import { type Backup, TICK_S } from "./world.ts";

export class Storm {
  readonly #stage: Stage;
  #backup: Backup;
  #backedUpAtMs: number;
  #serial = 0;

  /** Make it before the change, so that a restore can go back to that time. */
  constructor(stage: Stage) {
    this.#stage = stage;
    this.#backup = stage.world.backUp();
    this.#backedUpAtMs = stage.world.nowMs();
  }

  async blow(kinds: readonly Kind[]): Promise<void> {
    const stage = this.#stage;
    const { dice } = stage;
    const names = dice.some(dice.pick([2, 4, 8, 30]), Object.keys(this.#disturbances("release")));
    const rate = dice.pick([0.1, 0.2, 0.3]);
    stage.areOperatorsFaulty = dice.chance(0.4);
    if (stage.areOperatorsFaulty) await stage.replaceOperators(dice.pick([1, 2, 2]));
    for (let seconds = dice.pick([60, 150, 240]); seconds > 0; seconds -= TICK_S) {
      if (dice.chance(rate)) await this.#disturbances(dice.pick(kinds))[dice.pick(names)]?.();
      await stage.run(TICK_S);
    }
    await stage.endDisturbances();
    if (!stage.areOperatorsFaulty && stage.operators === 1) return;
    stage.areOperatorsFaulty = false;
    await stage.replaceOperators(1);
  }

  #disturbances(kind: Kind): Record<string, () => unknown> {
    const stage = this.#stage;
    const { dice, machines, truth, world } = stage;
    const one = dice.pick(machines);
    const forAWhile = (end: () => unknown) => stage.after(dice.pick([20, 60, 200]), end);
    const withdraw = (line: string) => {
      stage.withdrawn.add(one.id);
      return stage.command(line);
    };
    const setSecret = (scope: string, value: string) => {
      stage.blame.final.delete("secret");
      return world.setSecret(scope, value);
    };
    return {
      offline: () => forAWhile(stage.cutOff(dice.some(3, machines))),
      outage: () => forAWhile(stage.cutOff(dice.some(machines.length / 2, machines))),
      blackout: () => forAWhile(stage.cutOff(machines, "blackout")),
      darkSite: () => forAWhile(stage.darken(dice.pick(SITES))),
      theft: () => {
        if (stage.lost.size > 0 || machines.length <= 10) return;
        const stolen = dice.some(dice.pick([1, 3]), truth.takers(kind));
        for (const machine of stolen) stage.lost.add(machine);
        stage.cutOff(stolen);
      },
      powerCut: () => {
        world.note(`power cut: ${one.id}`);
        one.reboot();
      },
      fullDisk: () => {
        world.note(`full disk: ${one.id}`);
        one.defers = true;
        forAWhile(() => one.defers = false);
      },
      hold: async () => {
        await stage.command(`device hold ${one.id} --reason repair`);
        forAWhile(() => stage.command(`device unhold ${one.id}`));
      },
      retire: async () => {
        await withdraw(`device retire ${one.id}`);
        forAWhile(() => stage.command(`device reinstate ${one.id}`));
      },
      revoke: async () => {
        const grant = (group: string) =>
          stage.command("apply -f -", [{ kind: "Device", metadata: { name: one.id }, spec: { groups: [group] } }]);
        world.note(`revoked: ${one.id}`);
        stage.withdrawn.add(one.id);
        await grant("spare");
        forAWhile(() => grant("edge"));
      },
      move: () => withdraw(`label device ${one.id} ring=${dice.pick(["early", "late"])} --overwrite`),
      labelAll: () => stage.command(`label device --all ${dice.pick(["canary=true", "canary-"])}`),
      widen: async () => stage.command("apply -f -", await world.edited(kind, { targetSelector: {} })),
      meter: () => stage.command(`device ${dice.pick(["meter", "unmeter"])} ${dice.pick([one.id, "--all"])}`),
      loseHeartbeats: () => {
        world.loseHeartbeats();
        truth.watchedSinceMs = world.nowMs();
        // Devices that have just gone offline now seem online for longer, and can be sent a change that they never take.
        for (const machine of stage.machines) if (!machine.isOnline) stage.blame.forgotten.add(machine);
      },
      join: () => stage.join(),
      pause: async () => {
        await stage.command(commandFor(kind, "pause"));
        forAWhile(() => stage.command(commandFor(kind, "resume")));
      },
      rotate: () => setSecret(dice.pick([GROUP, `--device ${one.id}`]), `value-${++this.#serial}`),
      typo: async () => {
        const good = world.secrets.get(GROUP) ?? "";
        if (isTypo(good)) return;
        await setSecret(GROUP, `typo-${++this.#serial}`);
        forAWhile(() => setSecret(GROUP, good));
      },
      retry: () => {
        stage.blame.final.delete(kind);
        return stage.command(commandFor(kind, "retry"));
      },
      task: () => stage.command(`task run run-${++this.#serial} --group edge -l ring=early --deadline 10m --yes`),
      backUp: () => {
        world.note("backup");
        this.#backup = world.backUp();
        this.#backedUpAtMs = world.nowMs();
      },
      restore: () => this.#restore(),
      noOperator: async () => {
        await stage.replaceOperators(0);
        forAWhile(() => stage.replaceOperators(dice.pick([1, 2])));
      },
    };
  }

  /** Follows the manual: restore, apply the present manifests, and only then let the operators write. */
  async #restore(): Promise<void> {
    const stage = this.#stage;
    const { operators, truth, world } = stage;
    const manifests = await world.manifests();
    world.note("restore");
    stage.operators = 0;
    await world.restore(this.#backup);
    stage.excuseRestore(this.#backedUpAtMs);
    await world.applyAgain(manifests);
    await truth.readSpecs();
    const endings = stage.endings.splice(0);
    await stage.run(40);
    stage.endings = endings;
    // No operator has heard from those that fell silent meanwhile.
    stage.excuseRestore(this.#backedUpAtMs);
    await stage.replaceOperators(operators);
  }
}
