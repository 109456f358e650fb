/**
 * How often a run cuts the power, and when, on its way from the command line to the scenarios.
 *
 * @module
 */
import { freshSeed } from "../../../testing/seeded_random.ts";
import { LAB_VARIABLE } from "../lab_machine.ts";

/** How often power is cut, and when. */
export interface CutRequest {
  readonly cuts: number;
  /** Rounds of the scenario `disk-use`, some of which have a cut. */
  readonly rounds: number;
  /** Repeats the moments. */
  readonly seed: number;
}

/** Cuts of a run that does not say how many. */
export const DEFAULT_CUTS = 100;
/** Rounds of a run that does not say how many. */
export const DEFAULT_ROUNDS = 100;
/** Cuts that a short run has the time for. */
const SHORT_CUTS = 6;

/** Variables that carry a {@link CutRequest}. */
const CUT_VARIABLES = { cuts: "HARMONY_CUTS", rounds: "HARMONY_ROUNDS", seed: "HARMONY_CUTS_SEED" } as const;

/** The request of this run; where there is none, the usual number of cuts from a fresh seed. */
export function cutRequest(): CutRequest {
  const { cuts, rounds, seed } = CUT_VARIABLES;
  const usual = Deno.env.get(LAB_VARIABLE) === "short" ? SHORT_CUTS : DEFAULT_CUTS;
  return {
    cuts: Number(Deno.env.get(cuts) ?? usual),
    rounds: Number(Deno.env.get(rounds) ?? DEFAULT_ROUNDS),
    seed: Number(Deno.env.get(seed) ?? freshSeed()),
  };
}

/** Variables for a process that runs scenarios. */
export function cutEnvironment({ cuts, rounds, seed }: CutRequest): Record<string, string> {
  return { [CUT_VARIABLES.cuts]: `${cuts}`, [CUT_VARIABLES.rounds]: `${rounds}`, [CUT_VARIABLES.seed]: `${seed}` };
}
