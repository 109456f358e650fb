/**
 * Where test support lives.
 *
 * @module
 */

import { dirname } from "node:path";
import { findImportCycles } from "./import_cycles.ts";
import { type ArchitectureRule, isTest, type SourceFile } from "./source_graph.ts";

/** What two suites, or a suite and anything else, need belongs in `testing/`. */
export const suitesStandAlone: ArchitectureRule = {
  name: "only the runners in build import from tests, and tests import no benchmark",
  check: (graph) =>
    graph.flatMap(({ path, imports }) => {
      if (path.startsWith("build/") && !isTest(path)) return [];
      const forbidden = path.startsWith("tests/") ? "bench/" : "tests/";
      return imports.filter(({ target }) => target.startsWith(forbidden))
        .map(({ specifier }) => ({ path, message: `what it imports belongs in testing/: ${specifier}` }));
    }),
};

/** As in the product, a folder can be understood without those that build on it. */
export const noSupportCycles: ArchitectureRule = {
  name: "no folders of testing import each other",
  check(graph) {
    const support = graph.filter(({ path }) => path.startsWith("testing/") && !isTest(path));
    const folders = [...Map.groupBy(support, ({ path }) => dirname(path))].map(([path, files]): SourceFile => ({
      path,
      text: "",
      imports: files.flatMap(({ imports }) => imports).map((edge) => ({ ...edge, target: dirname(edge.target) }))
        .filter(({ target }) => target !== path),
    }));
    return findImportCycles(folders).map((cycle) => ({
      path: cycle[0] ?? "",
      message: `a cycle of folders: ${cycle.join(", ")}`,
    }));
  },
};

/** All rules on test support. */
export const SUPPORT_RULES: readonly ArchitectureRule[] = [suitesStandAlone, noSupportCycles];
