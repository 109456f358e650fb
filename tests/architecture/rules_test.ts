import { assertEquals, assertStringIncludes } from "@std/assert";
import * as folders from "./folder_rules.ts";
import * as imports from "./import_rules.ts";
import * as scope from "./scope_rules.ts";
import type { ArchitectureRule, SourceFile } from "./source_graph.ts";
import * as support from "./support_rules.ts";
import * as texts from "./text_rules.ts";

function file(path: string, targets: string[] = [], text = ""): SourceFile {
  return { path, text, imports: targets.map((target) => ({ specifier: target, target })) };
}

interface Case {
  readonly rule: ArchitectureRule;
  /** Each one, alone, must break the rule. */
  readonly bad: readonly (SourceFile | SourceFile[])[];
  /** All of them together must keep it. */
  readonly good: readonly SourceFile[];
}

const CASES: readonly Case[] = [
  {
    rule: imports.contractsStandAlone,
    bad: [
      file("contracts/a.ts", ["lib/log.ts"]),
      file("contracts/a.ts", ["node:crypto"]),
      file("contracts/a.ts", ["npm:yaml"]),
      file("contracts/core/digest.ts", ["node:fs"]),
    ],
    good: [
      file("contracts/a.ts", ["contracts/b.ts"]),
      file("contracts/core/digest.ts", ["node:crypto"]),
      file("contracts/a_test.ts", ["testing/assert/mod.ts", "node:fs"]),
    ],
  },
  {
    rule: imports.libraryLayer,
    bad: [
      file("lib/log.ts", ["updater/main.ts"]),
      file("lib/log.ts", ["npm:yaml"]),
      file("lib/log.ts", ["lib/bus/kv.ts"]),
      file("lib/bus/kv.ts", ["operator/main.ts"]),
      file("lib/bus/kv.ts", ["testing/fakes/memory_bus.ts"]),
    ],
    good: [
      file("lib/log.ts", ["contracts/core/limits.ts", "lib/deadline.ts", "node:fs"]),
      file("lib/bus/kv.ts", ["npm:@nats-io/kv", "lib/bus/port.ts", "lib/log.ts"]),
    ],
  },
  {
    rule: imports.fleetLayer,
    bad: [
      file("fleet/a.ts", ["operator/main.ts"]),
      file("fleet/a.ts", ["fleetctl/main.ts"]),
      file("agent/a.ts", ["fleet/a.ts"]),
    ],
    good: [file("fleet/a.ts", ["lib/bus/port.ts"]), file("fleetctl/a.ts", ["fleet/a.ts"])],
  },
  {
    rule: imports.dashboardLayer,
    bad: [
      file("dashboard/a.ts", ["fleetctl/main.ts"]),
      file("fleet/a.ts", ["dashboard/a.ts"]),
      file("agent/a.ts", ["dashboard/a.ts"]),
    ],
    good: [file("dashboard/a.ts", ["fleet/a.ts"]), file("fleetctl/a.ts", ["dashboard/a.ts"])],
  },
  {
    rule: imports.programsStandApart,
    bad: [
      file("fleetctl/main.ts", ["operator/config.ts"]),
      file("agent/main.ts", ["updater/paths.ts"]),
      file("updater/main.ts", ["agent/config.ts"]),
      file("operator/main.ts", ["agent/config.ts"]),
      file("agent/main_test.ts", ["operator/main.ts"]),
    ],
    good: [file("agent/main.ts", ["agent/config.ts", "lib/log.ts"]), file("tests/crash/a.ts", ["updater/main.ts"])],
  },
  {
    rule: imports.packagesInTheirPlace,
    bad: [
      file("agent/main.ts", ["npm:@nats-io/kv"]),
      file("demo/main.ts", ["npm:@nats-io/kv"]),
      file("agent/main.ts", ["npm:commander"]),
      file("lib/bus/kv.ts", ["npm:yaml"]),
      file("operator/main.ts", ["npm:yaml-other"]),
      file("mod.ts", ["npm:yaml"]),
    ],
    good: [
      file("lib/bus/kv.ts", ["npm:@nats-io/kv"]),
      file("fleetctl/main.ts", ["npm:commander", "npm:yaml"]),
      file("tests/conformance/bus.ts", ["npm:@nats-io/kv", "npm:@peculiar/x509"]),
      file("bench/bus/support/snapshot_readers.ts", ["npm:@nats-io/kv"]),
      file("demo/main.ts", ["npm:@peculiar/x509"]),
    ],
  },
  {
    rule: imports.natsPackagesContained,
    bad: [
      file("lib/bus/a.ts", ["npm:@nats-io/nats-core/internal"]),
      [file("agent/main.ts", ["lib/bus/a.ts"]), file("lib/bus/a.ts", ["npm:@nats-io/jetstream"])],
    ],
    good: [
      file("agent/main.ts", ["lib/bus/nats_core.ts"]),
      file("lib/bus/nats_core.ts", ["npm:@nats-io/nats-core/internal"]),
      file("lib/bus/admin/admin_bus.ts", ["npm:@nats-io/jetstream"]),
    ],
  },
  {
    rule: imports.updaterWithoutPackages,
    bad: [[file("updater/main.ts", ["lib/bus/a.ts"]), file("lib/bus/a.ts", ["npm:@nats-io/nats-core"])]],
    good: [file("updater/main.ts", ["lib/log.ts"]), file("lib/bus/a.ts", ["npm:@nats-io/nats-core"])],
  },
  {
    rule: imports.packagesByName,
    bad: [
      { ...file("a.ts"), imports: [{ specifier: "npm:yaml@2", target: "npm:yaml" }] },
      { ...file("a.ts"), imports: [{ specifier: "https://host/a.ts", target: "https://host/a.ts" }] },
      { ...file("a.ts"), imports: [{ specifier: "jsr:@std/fs", target: "jsr:@std/fs" }] },
    ],
    good: [{ ...file("a.ts"), imports: [{ specifier: "yaml", target: "npm:yaml" }] }],
  },
  {
    rule: imports.publicModuleWithoutPackages,
    bad: [
      file("mod.ts", ["npm:yaml"]),
      [file("mod.ts", ["lib/a.ts"]), file("lib/a.ts", ["lib/b.ts"]), file("lib/b.ts", ["npm:@nats-io/kv"])],
      [file("mod.ts", ["lib/a.ts"]), file("lib/a.ts", ["agent/main.ts"])],
    ],
    good: [
      file("mod.ts", ["lib/a.ts"]),
      file("lib/a.ts", ["contracts/b.ts", "node:fs"]),
      file("lib/bus/kv.ts", ["npm:@nats-io/kv"]),
    ],
  },
  {
    rule: imports.productKnowsNoOuterFolder,
    bad: [
      file("lib/a.ts", ["testing/assert/mod.ts"]),
      file("agent/a.ts", ["demo/main.ts"]),
      file("updater/a.ts", ["bench/main.ts"]),
      file("operator/a.ts", ["build/programs.ts"]),
      file("mod.ts", ["lib/a_test.ts"]),
    ],
    good: [file("lib/a_test.ts", ["testing/assert/mod.ts"]), file("demo/main.ts", ["build/programs.ts"])],
  },
  {
    rule: folders.noFolderCycles,
    bad: [
      [file("fleet/a/one.ts", ["fleet/b/one.ts"]), file("fleet/b/two.ts", ["fleet/a/two.ts"])],
      [file("lib/a/x.ts", ["lib/b/y.ts"]), file("lib/b/x.ts", ["lib/c/y.ts"]), file("lib/c/x.ts", ["lib/a/y.ts"])],
      [file("agent/wiring.ts", ["agent/a/x.ts"]), file("agent/a/x.ts", ["agent/config.ts"])],
      [file("agent/a/main.ts", ["agent/b/x.ts"]), file("agent/b/x.ts", ["agent/a/x.ts"])],
    ],
    good: [
      file("agent/main.ts", ["agent/a/x.ts"]),
      file("agent/a/x.ts", ["agent/config.ts", "agent/a/y.ts", "agent/b/x.ts", "node:fs"]),
      file("agent/b/x_test.ts", ["agent/a/x.ts"]),
    ],
  },
  {
    rule: folders.entriesOnTop,
    bad: [file("agent/a/x.ts", ["agent/main.ts"]), file("agent/config.ts", ["agent/main.ts"])],
    good: [file("agent/main_test.ts", ["agent/main.ts"]), file("tests/e2e/a_test.ts", ["agent/main.ts"])],
  },
  {
    rule: scope.handlersStayInScope,
    bad: [
      file("dashboard/api/a.ts", ["dashboard/model/live_fleet.ts"]),
      file("dashboard/api/a.ts", ["fleet/requests/show_logs.ts"]),
      file("dashboard/scoped/a.ts", ["dashboard/model/visit.ts"]),
      file("dashboard/scoped/a.ts", ["dashboard/pages/resource.ts"]),
      file("dashboard/scoped/deep/a.ts", ["lib/bus/client/connect.ts"]),
    ],
    good: [
      file("dashboard/api/a.ts", ["dashboard/access/scoped_fleet.ts", "contracts/core/codec.ts"]),
      file("dashboard/pages/a.ts", ["dashboard/model/visit.ts"]),
    ],
  },
  {
    rule: scope.oneGate,
    bad: [
      file("operator/dashboard.ts", [], "Deno.serve(handler)"),
      file("dashboard/server.ts", [], 'new Hono().get("/metrics", handler)'),
      file("dashboard/server.ts", [], "answerApi(fleet, request, target)"),
      file("dashboard/api/a.ts", [], "new ScopedFleet(live, { ...rule, allDevices: true }, support)"),
      file("dashboard/pages/a.ts", [], "desk.supportOf(caller, name)"),
    ],
    good: [
      file("dashboard/gate.ts", [], "answerApi(new ScopedFleet(live, rule, support), request, target)"),
      file("dashboard/api/router.ts", [], "export async function answerApi(fleet) {}"),
    ],
  },
  {
    rule: support.suitesStandAlone,
    bad: [
      file("testing/a.ts", ["tests/e2e/a.ts"]),
      file("demo/a.ts", ["tests/e2e/a.ts"]),
      file("bench/a.ts", ["tests/e2e/a.ts"]),
      file("agent/a_test.ts", ["tests/e2e/a.ts"]),
      file("tests/e2e/a_test.ts", ["bench/a.ts"]),
    ],
    good: [file("build/lab.ts", ["tests/lab/a.ts"]), file("tests/vm/a.ts", ["tests/lab/a.ts", "testing/a.ts"])],
  },
  {
    rule: support.noSupportCycles,
    bad: [[file("testing/a/x.ts", ["testing/b/y.ts"]), file("testing/b/x.ts", ["testing/a/y.ts"])]],
    good: [
      file("testing/a/x.ts", ["testing/a/y.ts", "testing/b/x.ts"]),
      file("testing/b/x_test.ts", ["testing/a/x.ts"]),
    ],
  },
  {
    rule: imports.noImportCycles,
    bad: [
      file("a.ts", ["a.ts"]),
      [file("a.ts", ["b.ts"]), file("b.ts", ["c.ts"]), file("c.ts", ["a.ts"])],
      [file("x.ts", ["a.ts"]), file("a.ts", ["b.ts"]), file("b.ts", ["a.ts"])],
    ],
    good: [file("a.ts", ["b.ts", "c.ts"]), file("b.ts", ["d.ts"]), file("c.ts", ["d.ts"]), file("d.ts")],
  },
  {
    rule: texts.tellingNames,
    bad: [
      file("lib/utils/a.ts"),
      file("lib/util.ts"),
      file("tests/helpers.ts"),
      file("helper_test.ts"),
      file("lib/common/a.ts"),
    ],
    good: [file("lib/utilisation.ts"), file("lib/help.ts"), file("agent/shared_memory.ts")],
  },
  {
    rule: texts.noConsole,
    bad: [file("agent/a.ts", [], "console.log(1)"), file("lib/a.ts", [], 'x;\n console["error"](1)')],
    good: [
      file("lib/log.ts", [], "console.log(1)"),
      file("demo/main.ts", [], "console.log(1)"),
      file("agent/a.ts", [], '// console.log(1)\nconst a = "console.log(1)"; my_console.log(1);'),
    ],
  },
  {
    rule: texts.oneWayToAsk,
    bad: [file("fleetctl/commands/a.ts", [], 'await terminal.confirm("Sure?")')],
    good: [file("fleetctl/changes/question.ts", [], "await terminal.confirm(question)")],
  },
  {
    rule: texts.namedProgramsExist,
    bad: [
      file("bench/a.ts", [], "`${REPOSITORY_ROOT}/bench/moved.ts`"),
      file("bench/a.ts", [], 'new URL("./moved.ts", import.meta.url)'),
      file("bench/a.ts", [], 'new URL("was-moved.ts", import.meta.url)'),
      file("bench/a.ts", [], 'import.meta.resolve("../moved.ts")'),
    ],
    good: [
      file("bench/a.ts", [], "`${REPOSITORY_ROOT}/bench/support/b.ts`"),
      file("bench/support/b.ts", [], 'new URL("../a.ts", import.meta.url)'),
    ],
  },
  {
    rule: texts.quotedCommands,
    bad: [
      file("fleet/a.ts", [], "`journalctl -u ${unit}`"),
      file("fleet/a.ts", [], "`resume it: fleetctl release resume ${name}`"),
      file("fleet/a.ts", [], "`until someone runs 'fleetctl get devices -l site=${site}'`"),
      file("updater/a.ts", [], '"systemctl status " + unit'),
      file("fleet/a.ts", [], "text as ShellCommand"),
    ],
    good: [
      file("fleet/a.ts", [], "`resume it: ${shell`fleetctl release resume ${name}`}`"),
      file("fleet/a.ts", [], "`see 'fleetctl status' for ${name}, but fleetctl uses ${namespace}`"),
      file("tests/a.ts", [], "`journalctl -u ${unit}`"),
    ],
  },
  {
    rule: texts.findingsWithActions,
    bad: [
      file("fleet/status/a.ts", [], "shell`fleetctl ${noun} undo ${name}`"),
      file("fleet/status/a.ts", [], "shell`fleetctl describe device ${name}`"),
    ],
    good: [
      file("fleet/status/a.ts", [], "shell`fleetctl get devices --containers`"),
      file("fleet/display/suggestions.ts", [], "shell`fleetctl describe device ${name}`"),
    ],
  },
  {
    rule: texts.publicExportsByName,
    bad: [
      file("mod.ts", ["lib/a.ts"], 'export * from "lib/a.ts";'),
      file("lib/public/a.ts", ["contracts/a.ts"], 'export type * from "contracts/a.ts";'),
      file("lib/public/a.ts", ["contracts/a.ts"], 'export * as a from "contracts/a.ts";'),
    ],
    good: [
      file("mod.ts", ["lib/public/a.ts"], 'export * from "lib/public/a.ts";'),
      file("lib/public/a.ts", ["contracts/a.ts"], 'export { a } from "contracts/a.ts";'),
      file("lib/a.ts", ["contracts/a.ts"], 'export * from "contracts/a.ts";'),
    ],
  },
  {
    rule: texts.pureContracts,
    bad: [
      file("contracts/a.ts", [], "Deno.cwd()"),
      file("contracts/a.ts", [], "Date.now()"),
      file("contracts/a.ts", [], "new Date()"),
      file("contracts/a.ts", [], "Math.random()"),
      file("contracts/a.ts", [], "crypto.randomUUID()"),
      file("contracts/a.ts", [], "setTimeout(() => {}, 1)"),
      file("contracts/a.ts", [], "`${Date.now()}`"),
    ],
    good: [
      file("contracts/a.ts", [], '/** Deno.cwd() */ const a = "Math.random()"; new Date(0); Date.parse(a);'),
      file("lib/a.ts", [], "Date.now()"),
      file("contracts/a_test.ts", [], "Math.random()"),
    ],
  },
];

for (const { rule, bad, good } of CASES) {
  Deno.test(`the rule reports every violation and nothing else: ${rule.name}`, () => {
    for (const files of bad) {
      const found = rule.check(Array.isArray(files) ? files : [files]);
      assertEquals(found.length, 1, `${rule.name}: ${JSON.stringify(files)}`);
    }
    assertEquals(rule.check([...good]), []);
  });
}

Deno.test("every rule is shown to fire", () => {
  const shown = CASES.map(({ rule }) => rule.name).sort();
  assertEquals(
    [
      ...imports.IMPORT_RULES,
      ...folders.FOLDER_RULES,
      ...scope.SCOPE_RULES,
      ...support.SUPPORT_RULES,
      ...texts.TEXT_RULES,
    ].map((rule) => rule.name).sort(),
    shown,
  );
});

Deno.test("noImportCycles names the whole cycle", () => {
  const graph = [file("x.ts", ["a.ts"]), file("a.ts", ["b.ts"]), file("b.ts", ["a.ts"])];
  assertStringIncludes(imports.noImportCycles.check(graph)[0]?.message ?? "", "a.ts -> b.ts -> a.ts");
});

Deno.test("noFolderCycles names an import for each step of the cycle", () => {
  const graph = [file("lib/a/x.ts", ["lib/b/y.ts"]), file("lib/b/x.ts", ["lib/a/y.ts"])];
  const steps = "lib/a/x.ts imports lib/b/y.ts, lib/b/x.ts imports lib/a/y.ts";
  assertStringIncludes(folders.noFolderCycles.check(graph)[0]?.message ?? "", steps);
});
