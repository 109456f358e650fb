/**
 * How folders may depend on each other.
 *
 * @module
 */

import { dirname } from "node:path";
import { findImportCycles } from "./import_cycles.ts";
import { type ArchitectureRule, isProduct, type SourceFile } from "./source_graph.ts";

/**
 * A program's entry wires its subfolders together, so it may lie beside the files that they all use. Nothing but the
 * program's `main.ts` may import it.
 */
const ENTRY_FILES = [
  "agent/main.ts",
  "fleetctl/main.ts",
  "fleetctl/run_fleetctl.ts",
  "operator/main.ts",
  "updater/main.ts",
];

/** A folder can be understood without those that build on it. A subfolder counts as a folder of its own. */
export const noFolderCycles: ArchitectureRule = {
  name: "no product folders import each other, directly or through others",
  check(graph) {
    const edges = graph.filter(({ path }) => isProduct(path) && !ENTRY_FILES.includes(path)).flatMap((file) =>
      file.imports.filter(({ target }) => isProduct(target) && dirname(target) !== dirname(file.path))
        .map(({ target }) => ({ specifier: `${file.path} imports ${target}`, target: dirname(target), file }))
    );
    const byFolder = Map.groupBy(edges, ({ file }) => dirname(file.path));
    const folders = [...byFolder].map(([path, imports]): SourceFile => ({ path, text: "", imports }));
    return findImportCycles(folders).map((cycle) => {
      const steps = cycle.map((folder, index) =>
        byFolder.get(folder)?.find(({ target }) => target === cycle[(index + 1) % cycle.length])?.specifier
      );
      return { path: cycle[0] ?? "", message: `a cycle of folders: ${steps.join(", ")}` };
    });
  },
};

/** Otherwise a cycle could pass through an entry unseen. */
export const entriesOnTop: ArchitectureRule = {
  name: "no product file imports a program's entry, except that program's main.ts",
  check: (graph) =>
    graph.filter(({ path }) => isProduct(path)).flatMap(({ path, imports }) =>
      imports.filter(({ target }) => ENTRY_FILES.includes(target) && path !== `${dirname(target)}/main.ts`)
        .map(({ specifier }) => ({ path, message: `it imports a program's entry: ${specifier}` }))
    ),
};

/** All rules on folders. */
export const FOLDER_RULES: readonly ArchitectureRule[] = [noFolderCycles, entriesOnTop];
