/**
 * The server goes back to a snapshot of its disk, from before some good changes. Its operators carry on with the old
 * data until somebody notices, and follows the manual: apply the present manifests, and resume.
 *
 * @module
 */
import type { Admin } from "./admin.ts";
import type { Kind } from "./changes.ts";
import { RewindReferee } from "./rewind_referee.ts";
import type { Stage } from "./stage.ts";
import { GROUP, namesOf } from "./truth.ts";
import { type Backup, TICK_S } from "./world.ts";

const EVERYWHERE = { targetSelector: {} };

/** Begins with a fleet whose changes have finished, and changes these kinds. */
export async function tellSnapshotStory(stage: Stage, admin: Admin, kinds: readonly Kind[]): Promise<void> {
  const { dice, truth, world } = stage;
  const referee = stage.rewind = new RewindReferee(world, truth);
  for (const machine of stage.machines) machine.watchForRewinds();
  await stage.run(10);
  if (dice.chance(0.4)) await admin.change(dice.pick(kinds), undefined, EVERYWHERE);
  world.note("snapshot");
  const [snapshot, takenAtMs] = [world.snapshot(), world.nowMs()];

  for (const kind of dice.some(dice.pick([1, 2]), kinds)) await admin.change(kind, undefined, EVERYWHERE);
  if (kinds.includes("deployment") && dice.chance(0.4)) {
    referee.noteSecret("since-the-snapshot");
    stage.blame.final.delete("secret");
    await world.setSecret(GROUP, "since-the-snapshot");
  }
  if (dice.chance(0.5)) await admin.finish();
  else await stage.run(dice.pick([30, 60, 150]));

  const away = dice.some(dice.pick([0, 1, 3]), stage.machines);
  const comeBack = stage.cutOff(away);
  const rebooting = dice.some(dice.pick([0, 2, 5]), stage.machines);
  world.note(`power cut: ${namesOf(rebooting)}`);
  for (const machine of rebooting) machine.reboot();
  await goBack(stage, referee, snapshot, takenAtMs);
  stage.after(dice.pick([0, 60, 200]), comeBack);
  await stage.run(30);
  await admin.finish();
  await stage.endDisturbances();
  await admin.finish();
}

/** Until the resume, the server's resources are not what people want, so no other referee can judge. */
async function goBack(stage: Stage, referee: RewindReferee, snapshot: Backup, takenAtMs: number): Promise<void> {
  const { dice, truth, world } = stage;
  const run = async (seconds: number) => {
    for (let passed = 0; passed < seconds; passed += TICK_S) {
      await world.tick();
      truth.observe();
      referee.judge();
    }
  };
  const manifests = await world.manifests();
  world.note("the server goes back to the snapshot");
  await world.restore(snapshot);
  await world.startOperator();
  await run(dice.pick([90, 300]));
  await referee.judgeStatus();
  await world.applyAgain(manifests);
  await run(dice.pick([0, 10, 120]));
  await world.resume();
  await truth.readSpecs();
  truth.unattendedUntilMs = world.nowMs();
  stage.excuseRestore(takenAtMs);
}
