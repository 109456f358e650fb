/**
 * Cuts of power at random moments.
 *
 * @module
 */
import { cutFigures } from "../power_cuts/cut_figures.ts";
import { describeCut, drawCuts } from "../power_cuts/cut_plan.ts";
import { cutRequest } from "../power_cuts/cut_request.ts";
import { type CutResult, CutRounds } from "../power_cuts/cut_round.ts";
import { installCuts } from "../power_cuts/install_cuts.ts";
import { sayCuts } from "../power_cuts/say_cuts.ts";
import type { LabFleet } from "../lab_fleet.ts";
import type { NoteFigure, Scenario } from "../scenario.ts";

async function cutPower(
  lab: LabFleet,
  note: NoteFigure,
  { form, share = 1 }: { readonly form: "script" | "compiled"; readonly share?: number },
): Promise<void> {
  const { cuts, seed } = cutRequest();
  const plan = drawCuts(seed, Math.ceil(cuts * share));
  sayCuts(`${form}: ${plan.length} cuts, seed ${seed}`);
  const rounds = await CutRounds.begin(lab, { form });
  sayCuts(`${form}: measured ${JSON.stringify(rounds.lengths)}`);
  const results: CutResult[] = [];
  for (const [index, cut] of plan.entries()) {
    const what = `${form}: cut ${index + 1} of ${plan.length} (seed ${seed}), ${describeCut(cut)}`;
    const result = await rounds.round(cut).catch((error) => {
      sayCuts(`${what}: FAILED`);
      throw error;
    });
    results.push(result);
    const { found, end, bootToReadyMs } = result;
    const ready = `READY after ${(bootToReadyMs / 1_000).toFixed(1)} s`;
    sayCuts(`${what}: found ${found.journal}, ${found.link}; ${end}; ${ready}`);
    for (const [name, value] of Object.entries(cutFigures(results))) note(name, value);
  }
  await rounds.undisturbed("good");
}

const powerCuts: Scenario = {
  name: "power-cuts",
  title: "the device boots, runs its agent and continues after power cuts at random moments of a transaction",
  inShort: true,
  run: (lab, note) => cutPower(lab, note, { form: "script" }),
};

const compiledPowerCuts: Scenario = {
  name: "power-cuts-compiled",
  title: "a device with compiled programs survives the same, for a tenth of the cuts",
  options: { form: "compiled" },
  run: (lab, note) => cutPower(lab, note, { form: "compiled", share: 0.1 }),
};

const setupCuts: Scenario = {
  name: "setup-cuts",
  title: "the next install.sh finishes after a power cut during one, for a twentieth of the cuts",
  async run(lab, note) {
    const request = cutRequest();
    await installCuts(lab, { ...request, cuts: Math.ceil(request.cuts / 20) }, note);
  },
};

/** Cuts of power. */
export const POWER_CUTS: readonly Scenario[] = [powerCuts, compiledPowerCuts, setupCuts];
