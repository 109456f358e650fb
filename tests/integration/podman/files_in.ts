/**
 * Reads a volume's folder in the form of the conformance suites.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { EMPTY_FOLDER, type Files, LINK } from "../../../testing/samples/checkout_samples.ts";

export function filesIn(folder: string, prefix = ""): Files {
  return Object.fromEntries(
    readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
      const [path, name] = [join(folder, entry.name), prefix + entry.name];
      if (entry.isSymbolicLink()) return [[name, LINK]];
      if (entry.isFile()) return [[name, Deno.readTextFileSync(path)]];
      return readdirSync(path).length === 0 ? [[name, EMPTY_FOLDER]] : Object.entries(filesIn(path, `${name}/`));
    }),
  );
}
