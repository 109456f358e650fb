/**
 * Runs a program with the operator's heap on the largest fleet, and notes the figures that it prints.
 *
 * @module
 */
import { PROGRAMS } from "../../../build/programs.ts";
import { FLEET_SIZE_MAX } from "../../../contracts/core/limits.ts";
import { findNatsServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { writeNote } from "../../measure/round_note.ts";
import { runProgram } from "../../../testing/run_program.ts";

/** A figure that the program prints. */
export interface OperatorFigure {
  readonly figure: string;
  readonly unit: "ms" | "MiB";
  /** The most that it may be. Default no aim */
  readonly maxOurs?: number;
}

/**
 * Measures; skipped, with the reason, where there is no `nats-server`.
 *
 * @param program A program that takes the number of devices, and prints one number for each figure
 * @param figures The figures, in the order in which they are printed
 */
export async function measureOperator(program: URL, figures: readonly OperatorFigure[]): Promise<void> {
  const whyAbsent = await findNatsServer().then(() => null, (error: Error) => error.message);
  if (whyAbsent !== null) {
    for (const { figure } of figures) writeNote({ kind: "skipped", figure, why: whyAbsent });
    return;
  }
  const output = await runProgram(Deno.execPath(), [
    "run",
    "--quiet",
    "--no-check",
    "--allow-all",
    `--v8-flags=${PROGRAMS["fleet-operator"].v8Flags.join(",")}`,
    program.pathname,
    String(FLEET_SIZE_MAX),
  ]);
  const printed = output.trim().split(" ").map(Number);
  for (const [index, { figure, maxOurs, unit }] of figures.entries()) {
    if (maxOurs !== undefined) writeNote({ kind: "aim", figure, aim: { maxOurs } });
    writeNote({ kind: "measure", figure, unit, ours: printed[index] ?? NaN, theirs: null });
  }
}
