import { assertEquals, assertStringIncludes } from "@std/assert";
import type { AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { EMPTY_RECORD } from "../../contracts/updater/journal.ts";
import { statusOfRun } from "../../contracts/updater/ledger.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { SAMPLE_LEDGERS } from "../../testing/samples/ledger_samples.ts";
import { SAMPLE_RECORDS } from "../../testing/samples/upgrade_samples.ts";
import { updaterStateOf } from "../agent_upgrade/upgrade_service.ts";
import { renderReport, renderState } from "./status.ts";

const IDLE: UpdaterState = {
  updaterVersion: "1.0.0",
  capabilities: ["https", "AptFullUpgradeV1"],
  busy: false,
  quarantined: false,
  transaction: null,
};

function rendered(name: string, changes = {}): string {
  const run = SAMPLE_LEDGERS[name]?.run;
  if (run === undefined || run === null) throw new RangeError(name);
  return renderState({ ...IDLE, systemUpgrade: statusOfRun({ ...run, ...changes }) });
}

Deno.test("renderState() shows how the last system upgrade went, and where to find more", () => {
  assertEquals(renderState(IDLE).split("\n"), ["updater    1.0.0 (https, AptFullUpgradeV1)", "upgrade    none yet"]);
  assertEquals(rendered("failed").split("\n").slice(2), [
    "system     failed since 2026-06-01T12:00:01.000Z (UpgradeFailed)",
    "run        7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f",
    "error      policy: E: Sub-process /usr/bin/dpkg returned an error code (1)",
    "command    apt-get full-upgrade: exit code 100",
    "  | dpkg: error",
    "packages   not checked yet",
    "log        journalctl -u fleet-system-upgrade-7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f.service",
  ]);
  assertStringIncludes(rendered("upgrading"), "packages   2 upgraded");
  assertStringIncludes(rendered("succeeded"), "(NothingToDo)");
  assertStringIncludes(
    rendered("failed", { summary: { bootFallback: true, bootRisk: "firmware" } }),
    "boots      a copy of the earlier kernel, until an upgrade succeeds\nboot risk  firmware",
  );
});

Deno.test("renderState() tells root what to do about an untrusted ledger", () => {
  const shown = renderState({ ...IDLE, ledgerProblem: "Cannot trust the ledger /x: its checksum is wrong" });
  assertStringIncludes(shown, "ledger     Cannot trust the ledger");
  assertStringIncludes(shown, "fleet-updater repair --renew-ledger");
});

Deno.test("renderState() says how to replace an agent that does not run, unless it waits for something else", () => {
  const state = updaterStateOf(SAMPLE_RECORDS["committed"] ?? EMPTY_RECORD, IDLE);
  const service = { unit: "fleet-agent.service", active: "activating", restarts: 9 };
  const next = (text: string) => text.split("\n").filter((line) => /^(agent|next) /.test(line));
  assertEquals(next(renderState(state, service)), [
    "agent      not running (fleet-agent.service: activating, 9 restarts)",
    "next       if it does not start, return to a version that does: run `fleet-updater repair --select previous` as root",
  ]);
  assertStringIncludes(renderState(IDLE, service), "--select VERSION");
  assertStringIncludes(
    renderState(state, { ...service, statusText: "[nats] refused" }),
    "fix what the agent waits for",
  );
  assertEquals(next(renderState(state, { ...service, active: "active" })), ["next       nothing"]);
});

const FOREIGN = "\u001b]0;x\u0007a\u009b2J\nupgrade    to 9.9.9: complete\u202e";
const ESCAPED = "\\u001b]0;x\\u0007a\\u009b2J\\nupgrade    to 9.9.9: complete\\u202e";

Deno.test("output from agents and candidates cannot control root's terminal or add a line", () => {
  const record = SAMPLE_RECORDS["rollback-failed"];
  const state = updaterStateOf(record ?? { transaction: null, history: [] }, {
    updaterVersion: "1.0.0",
    capabilities: ["https"],
  });
  const status: Partial<AgentUpgradeStatus> = {
    error: FOREIGN,
    detail: FOREIGN,
    postMortem: {
      stage: "start",
      result: "exit-code",
      statusText: FOREIGN,
      failedCheck: { name: "nats", reason: FOREIGN },
      lastLines: [FOREIGN],
    },
  };
  const transaction = state.transaction === null ? null : {
    ...state.transaction,
    status: { ...state.transaction.status, ...status },
  };
  const said = { ...state, transaction };
  const service = { unit: "fleet-agent.service", active: "active", restarts: 1, statusText: FOREIGN };
  const report = { state: said, selectedPath: `/${FOREIGN}`, binaries: [], moreBinaries: 0, service };
  for (const [text, times] of [[renderState(said), 5], [renderReport(report), 7]] as const) {
    assertEquals(text.split(ESCAPED).length - 1, times);
    assertEquals(/[^\P{Cc}\n]|\u202e/u.test(text), false);
    assertEquals(text.split("\n").filter((line) => line.startsWith("upgrade ")).length, 1);
  }
});

Deno.test("renderState() names a link and a disk that block upgrades", () => {
  const lines = renderState({ ...IDLE, linkProblem: "it selects nothing", journalProblem: "it is read-only" }).split(
    "\n",
  );
  assertEquals(lines.slice(2, 4), ["link       it selects nothing", "journal    it is read-only"]);
});

Deno.test("renderState() shows the trial's obstacle, and every undone version that it is given", () => {
  const obstacle = { reason: "TooLittleSpace", detail: "/ is full" };
  const undone = { verdict: "rejected" as const, cause: "the agent was not ready", count: 2, packages: ["a=1"] };
  const state = { ...IDLE, upgradeTrial: { obstacle, undone } };
  assertEquals(renderState({ ...IDLE, upgradeTrial: {} }).split("\n").slice(2), ["trial      on"]);
  assertEquals(renderState(state).split("\n").slice(2), [
    "trial      on, but not used (TooLittleSpace): / is full",
    "undone     2 rejected, because the agent was not ready",
    "  a=1",
    "  and 1 more, which only root can list",
  ]);
  const rejected = { version: "1", standing: "rejected", isWanted: true, isInstalled: false } as const;
  const versions = ["a", "b"].map((name) => ({ name, ...rejected }));
  assertEquals(renderState(state, undefined, versions).split("\n").slice(4), ["  a=1 (rejected)", "  b=1 (rejected)"]);
});
