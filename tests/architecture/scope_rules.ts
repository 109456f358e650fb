/**
 * Keeps a new page or route of a team's dashboard behind its gate, and within the scope of an access rule.
 *
 * @module
 */

import { codeOnly } from "./code_only.ts";
import { type ArchitectureRule, isProduct } from "./source_graph.ts";

/** The folders whose handlers serve the holders of access rules. */
const SCOPED_FOLDERS = ["dashboard/api/", "dashboard/scoped/"];

/** What those handlers may import. Each takes data, or formats it, and has no way to a fleet but the one it is given. */
const WITHIN_SCOPE = [
  ...SCOPED_FOLDERS,
  "contracts/",
  "dashboard/access/device_summary.ts",
  "dashboard/access/scoped_fleet.ts",
  "dashboard/model/actions.ts",
  "dashboard/model/previews.ts",
  "dashboard/model/query.ts",
  "dashboard/model/rate_limit.ts",
  "dashboard/pages/action.ts",
  "dashboard/pages/logs.ts",
  "dashboard/pages/usage.ts",
  "dashboard/parts/",
  "fleet/display/",
  "fleet/requests/log_options.ts",
  "fleet/rollout/target.ts",
  "lib/deadline.ts",
  "lib/printable.ts",
  "lib/program.ts",
  "npm:hono",
];

export const handlersStayInScope: ArchitectureRule = {
  name: "the API and the scoped pages reach a fleet only through ScopedFleet",
  check: (graph) =>
    graph.filter(({ path }) => isProduct(path) && SCOPED_FOLDERS.some((folder) => path.startsWith(folder)))
      .flatMap(({ imports, path }) =>
        imports.filter(({ target }) => !WITHIN_SCOPE.some((allowed) => target.startsWith(allowed)))
          .map(({ specifier }) => ({ path, message: `it could see more than its access rule covers: ${specifier}` }))
      ),
};

/** The only files that may do each thing by which a request could get past the gate. */
const DOORS: readonly (readonly [what: RegExp, paths: readonly string[]])[] = [
  [/\bDeno\.serve\b/, ["dashboard/server.ts"]],
  [/\bnew Hono\b/, ["dashboard/fleet_router.ts", "dashboard/scoped/router.ts"]],
  [/\bnew FleetRouter\b/, ["dashboard/server.ts"]],
  [/\bnew ScopedFleet\b/, ["dashboard/gate.ts"]],
  [/(?<!function )\b(?:answerApi|scopedRouter)\(/, ["dashboard/gate.ts"]],
  [/\.supportOf\(/, ["dashboard/gate.ts"]],
];

export const oneGate: ArchitectureRule = {
  name: "a dashboard has one server, and only its gate opens a scope or the way to a device",
  check: (graph) =>
    graph.filter(({ path }) => isProduct(path) && /^(?:dashboard\/|operator\/dashboard\.ts)/.test(path))
      .flatMap(({ path, text }) =>
        DOORS.flatMap(([what, paths]) => {
          const found = paths.includes(path) ? undefined : what.exec(codeOnly(text))?.[0];
          return found === undefined ? [] : [{ path, message: `${found} belongs in ${paths.join(" or ")}` }];
        })
      ),
};

/** All rules on the gate and the scope. */
export const SCOPE_RULES: readonly ArchitectureRule[] = [handlersStayInScope, oneGate];
