/**
 * The parts of a long scenario, which can run without each other.
 *
 * @module
 */
import type { NoteFigure } from "./scenario.ts";

/**
 * Runs the parts that `HARMONY_LAB_PARTS` names, or else all, and notes how long each takes.
 *
 * @param readLog Returns the log that helps to understand a failed part
 */
export async function runParts<Subject>(
  subject: Subject,
  parts: Readonly<Record<string, (subject: Subject) => Promise<void>>>,
  note: NoteFigure,
  readLog: () => Promise<string>,
): Promise<void> {
  const names = Object.keys(parts);
  for (const name of Deno.env.get("HARMONY_LAB_PARTS")?.split(",") ?? names) {
    const part = parts[name];
    if (part === undefined) throw new Error(`HARMONY_LAB_PARTS: "${name}" is not one of ${names.join(", ")}`);
    const startMs = performance.now();
    await part(subject).catch(async (cause) => {
      throw new Error(`The part ${name} failed. The log:\n${await readLog()}`, { cause });
    });
    note(`${name}_s`, Math.round((performance.now() - startMs) / 1_000));
  }
}
