/**
 * The command line that `./dev lab` and `./dev vm` have in common.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { freshSeed } from "../testing/seeded_random.ts";
import type { LabSystem } from "../tests/lab/lab_image.ts";
import { type CutRequest, DEFAULT_CUTS, DEFAULT_ROUNDS } from "../tests/lab/power_cuts/cut_request.ts";

const CUTS_MAX = 100_000;
/** The first measurement comes after a fifth of the rounds, and a device needs two to have its usual agents and images. */
const ROUNDS_MIN = 10;
const ROUNDS_MAX = 10_000;
const SEED_MAX = 2 ** 32 - 1;

/** What a command line asks for. */
export interface DeviceRequest extends CutRequest {
  readonly systems: readonly LabSystem[];
  readonly scenarios: readonly string[];
  readonly imagesOnly: boolean;
  readonly listOnly: boolean;
}

/** What a command line can ask a command for. */
export interface DeviceRequestTerms {
  /** As in `./dev NAME`. */
  readonly name: string;
  readonly scenarios: readonly {
    readonly name: string;
    readonly title: string;
    readonly systems?: readonly LabSystem[];
  }[];
  /** Systems of its devices. */
  readonly systems: readonly LabSystem[];
  /** Systems of a command line that names none. */
  readonly defaultSystems: readonly LabSystem[];
}

/** Lines of the usage. */
export const CUT_OPTIONS_USAGE = `  --cuts N         how many times power-cuts cuts the power; default: ${DEFAULT_CUTS}
  --seed S         repeats the power cuts of an earlier run; default: a fresh one, which is printed`;

function integer(name: string, text: string, minimum: number, maximum: number): number {
  const value = Number(text);
  if (/^[0-9]+$/.test(text) && value >= minimum && value <= maximum) return value;
  throw new TypeError(`${name}: "${text}" is not an integer from ${minimum} to ${maximum}`);
}

function read(
  args: readonly string[],
  { name, systems, scenarios, defaultSystems }: DeviceRequestTerms,
): DeviceRequest {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      system: { type: "string", multiple: true, default: [...defaultSystems] },
      cuts: { type: "string", default: `${DEFAULT_CUTS}` },
      rounds: { type: "string", default: `${DEFAULT_ROUNDS}` },
      seed: { type: "string", default: `${freshSeed()}` },
      images: { type: "boolean", default: false },
      list: { type: "boolean", default: false },
    },
  });
  const isSystem = (text: string): text is LabSystem => systems.some((system) => system === text);
  const oddSystem = values.system.find((system) => !isSystem(system));
  if (oddSystem !== undefined) {
    throw new TypeError(`unknown system "${oddSystem}"; there are: ${systems.join(", ")}`);
  }
  const names = scenarios.map((scenario) => scenario.name);
  const oddScenario = positionals.find((scenario) => !names.includes(scenario));
  if (oddScenario !== undefined) {
    throw new TypeError(`unknown scenario "${oddScenario}"; ./dev ${name} --list names them`);
  }
  for (const { name, systems: own } of scenarios) {
    if (own === undefined || !positionals.includes(name) || own.some((one) => values.system.includes(one))) continue;
    throw new TypeError(`scenario "${name}" needs --system ${own.join(" or ")}`);
  }
  return {
    systems: values.system.filter(isSystem),
    scenarios: positionals.length > 0 ? positionals : names,
    imagesOnly: values.images,
    listOnly: values.list,
    cuts: integer("--cuts", values.cuts, 1, CUTS_MAX),
    rounds: integer("--rounds", values.rounds, ROUNDS_MIN, ROUNDS_MAX),
    seed: integer("--seed", values.seed, 0, SEED_MAX),
  };
}

/**
 * Reads a command line.
 *
 * @param args The arguments
 * @param terms What can be asked for
 * @returns what is asked for; a text is what is wrong with it
 */
export function parseDeviceArgs(args: readonly string[], terms: DeviceRequestTerms): DeviceRequest | string {
  try {
    return read(args, terms);
  } catch (error) {
    if (error instanceof TypeError) return error.message;
    throw error;
  }
}
