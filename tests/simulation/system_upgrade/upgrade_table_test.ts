import { assert, assertEquals } from "@std/assert";
import {
  isUpgrading,
  type Ledger,
  ledgerDecoder,
  statusOfRun,
  upgradeFailure,
} from "../../../contracts/updater/ledger.ts";
import { isTerminalSystemPhase, systemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import type { SystemEffect, SystemEvent } from "../../../updater/system_upgrade/events.ts";
import { recoverRun, type SystemOutcome, upgradeTransition } from "../../../updater/system_upgrade/transitions.ts";
import {
  APT_FAILURE,
  FIRST_BOOT,
  LEDGER_EVENTS,
  LEDGER_START_MS,
  NEXT_BOOT,
  SAMPLE_LEDGERS,
  SETTINGS_SIMULATED,
  SIMULATED,
  SKIPPED_SOURCE,
} from "../../../testing/samples/ledger_samples.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";

const LATER_MS = LEDGER_START_MS + 10_000;

function effectName(effect: SystemEffect): string {
  if ("isPartial" in effect) return `${effect.kind} (partial)`;
  if (effect.kind === "DownloadPackages" && effect.settingsVersion !== undefined) return `${effect.kind} (settings)`;
  if (effect.kind === "SimulateUpgrade" && effect.skipsSettings) return `${effect.kind} (patches)`;
  return effect.kind === "UpgradePackages" && effect.mayRemove ? `${effect.kind} (may remove)` : effect.kind;
}

function stateName({ run, rebootOwedBootId }: Ledger): string {
  if (run === null) return "no upgrade yet";
  const reason = run.finding?.reason ?? run.reason;
  const notes = [
    run.step === "none" ? [] : run.step,
    reason ?? [],
    rebootOwedBootId === undefined ? [] : "reboot owed",
  ];
  const flat = notes.flat();
  return flat.length === 0 ? run.phase : `${run.phase} (${flat.join(", ")})`;
}

function row(event: string, { record: ledger, effect }: SystemOutcome, before: Ledger): string {
  const next = ledger === before ? "unchanged" : stateName(ledger);
  return `  ${event.padEnd(40)}${next.padEnd(44)}${effect ? effectName(effect) : "-"}`.trimEnd();
}

function render(): string {
  const lines = [
    "State machine of a system upgrade: state, event, next state, effects. Events not listed are ignored.",
    '"reboot owed": packages were changed in this boot, so that the next run reboots whatever it finds.',
  ];
  for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
    lines.push("", state);
    let rows = 0;
    for (const [name, body] of Object.entries(LEDGER_EVENTS)) {
      const outcome = upgradeTransition(ledger, { ...body, atMs: LATER_MS });
      if (outcome.record === ledger && outcome.effect === undefined) continue;
      lines.push(row(name, outcome, ledger));
      rows++;
    }
    if (rows === 0) lines.push("  everything is ignored");
  }
  for (const [title, boot] of [["the same boot", FIRST_BOOT], ["another boot", NEXT_BOOT]] as const) {
    lines.push("", "", `Recovery in ${title}: what a started updater does with the ledger that it finds.`, "");
    for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
      lines.push(row(state, recoverRun(ledger, boot, LATER_MS), ledger));
    }
  }
  return `${lines.join("\n")}\n`;
}

Deno.test("the tables of a system upgrade are the reviewed ones", async () => {
  await assertGolden("system_upgrade_transitions.txt", render());
});

function* everyLedger(): Generator<readonly [name: string, ledger: Ledger]> {
  for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
    yield [state, ledger];
    for (const boot of [FIRST_BOOT, NEXT_BOOT]) {
      yield [`${state}, recovered`, recoverRun(ledger, boot, LATER_MS).record];
    }
    for (const [name, body] of Object.entries(LEDGER_EVENTS)) {
      yield [`${state}, ${name}`, upgradeTransition(ledger, { ...body, atMs: LATER_MS }).record];
    }
  }
}

Deno.test("every ledger that the machine makes can be read back, and so can the status that it shows", () => {
  for (const [name, ledger] of everyLedger()) {
    assertEquals(ledgerDecoder(JSON.parse(JSON.stringify(ledger)), ""), ledger, name);
    if (ledger.run === null) continue;
    const status = statusOfRun(ledger.run);
    assertEquals(systemUpgradeStatus(JSON.parse(JSON.stringify(status)), ""), status, name);
  }
});

Deno.test("a finished attempt has an entry, and a running one has none", () => {
  for (const [name, { run, entries }] of everyLedger()) {
    if (run === null) continue;
    const remembered = entries.some(({ attemptId }) => attemptId === run.attempt.attemptId);
    assertEquals(remembered, isTerminalSystemPhase(run.phase), name);
  }
});

function awaitsSuccess({ run }: Ledger): boolean {
  return run?.phase === "rebooting" && run.finding === undefined;
}

Deno.test("a second boot after the upgrade, by a watchdog or for new firmware, leaves one success", () => {
  const third = { bootId: "boot-3", kernel: NEXT_BOOT.kernel };
  for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
    if (!awaitsSuccess(ledger)) continue;
    const { record: done } = recoverRun(ledger, NEXT_BOOT, LATER_MS);
    // The updater saw both boots.
    const again = recoverRun(done, third, LATER_MS + 60_000);
    assertEquals([again.record, again.effect], [done, undefined], state);
    // The first one ended before the updater had started.
    const { run } = recoverRun(ledger, third, LATER_MS).record;
    assertEquals([run?.phase, run?.summary.bootIdAfter], ["succeeded", "boot-3"], state);
  }
});

Deno.test("success requires the record, and a new boot if one is needed", () => {
  for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
    const same = recoverRun(ledger, FIRST_BOOT, LATER_MS).record;
    if (isUpgrading(ledger)) assert(isUpgrading(same), `${state}: ended by a restart of the updater`);
    const { run } = recoverRun(ledger, NEXT_BOOT, LATER_MS).record;
    if (!isUpgrading(ledger)) continue;
    assertEquals(run?.phase, awaitsSuccess(ledger) ? "succeeded" : "failed", state);
    assertEquals(run?.summary.bootIdAfter, NEXT_BOOT.bootId, state);
  }
});

Deno.test("the summary lists each boot risk once before packages change, and shows an active fallback", () => {
  const simulated = LEDGER_EVENTS.UpgradeSimulated;
  let ledger = SAMPLE_LEDGERS.checking;
  assert(simulated?.kind === "UpgradeSimulated");
  const after = (...events: SystemEvent[]) => {
    assert(ledger !== undefined);
    for (const event of events) ledger = upgradeTransition(ledger, { ...event, atMs: LATER_MS }).record;
    const { run } = ledgerDecoder(ledger, "");
    return [run?.phase, run?.summary.bootFallback, run?.summary.bootRisk];
  };
  const fallback = { active: false, risk: "no space" };
  assertEquals(after({ kind: "HostChecked", pending: true, fallback }), ["checking", undefined, "no space"]);
  after({ kind: "PendingConfigured" }, { kind: "IndexRefreshed" }, { ...simulated, bootRisks: ["firmware"] });
  const downloading = ledger;
  assertEquals(after({ kind: "PackagesDownloaded", fallback }), ["upgrading", undefined, "no space; firmware"]);
  ledger = downloading;
  assertEquals(after({ kind: "PackagesDownloaded", fallback: { active: true } }), ["upgrading", true, "firmware"]);
  assertEquals(after({ kind: "PackagesUpgraded" }, { kind: "PackagesAudited" }), ["rebooting", undefined, "firmware"]);
});

/** Plays events after a refresh that has skipped a source. */
function afterSkipping(...events: SystemEvent[]): { ledger: Ledger; effects: string[] } {
  return fromRefresh({ kind: "IndexRefreshed", skippedSources: [SKIPPED_SOURCE] }, ...events);
}

/** Plays events on a run that is refreshing. The ledger is stored and read back after each. */
function fromRefresh(...events: SystemEvent[]): { ledger: Ledger; effects: string[] } {
  let ledger = SAMPLE_LEDGERS.refreshing;
  assert(ledger !== undefined);
  const effects: string[] = [];
  for (const event of events) {
    const { record, effect } = upgradeTransition(ledger, { ...event, atMs: LATER_MS });
    ledger = ledgerDecoder(JSON.parse(JSON.stringify(record)), "");
    if (effect !== undefined) effects.push(effectName(effect));
  }
  return { ledger, effects };
}

function endOf({ run, entries }: Ledger): (string | undefined)[] {
  assert(run !== null);
  const { phase, reason, error, transitions } = statusOfRun(run);
  assertEquals([entries.at(-1)?.reason, transitions.at(-1)?.code], [reason, reason]);
  return [phase, reason, error];
}

const SKIPPED_END = ["failed", "SourcesSkipped", `upgraded without ${SKIPPED_SOURCE}`];

Deno.test("a run that has skipped a source upgrades, audits and reboots, and then fails with the source's name", () => {
  const steps = (["PackagesDownloaded", "PackagesUpgraded", "PackagesAudited"] as const).map((kind) => ({ kind }));
  const { ledger, effects } = afterSkipping(SIMULATED, ...steps);
  const partial = ["SimulateUpgrade", "DownloadPackages", "UpgradePackages", "AuditPackages"];
  assertEquals(effects, [...partial.map((name) => `${name} (partial)`), "Reboot"]);
  const { record, effect } = recoverRun(ledger, NEXT_BOOT, LATER_MS);
  assertEquals([endOf(record), effect?.kind, record.rebootOwedBootId], [SKIPPED_END, "RemoveOldKernels", undefined]);
  // Earlier updaters know this reason, and would refuse the ledger for a new one.
  assertEquals(record.run?.finding?.reason, "IndexRefreshFailed");
});

Deno.test("a run that has skipped a source fails even with nothing to do, and any other failure keeps its reason", () => {
  assertEquals(endOf(afterSkipping({ ...SIMULATED, upgraded: { count: 0, names: [] } }).ledger), SKIPPED_END);
  assertEquals(
    endOf(afterSkipping(SIMULATED, { kind: "StepFailed", failure: APT_FAILURE }).ledger)[1],
    "UpgradeFailed",
  );
  assertEquals(endOf(recoverRun(afterSkipping(SIMULATED).ledger, NEXT_BOOT, LATER_MS).record)[1], "Interrupted");
});

Deno.test("a run's result tells that a skipped source was unreachable, or that there is no source", () => {
  const idle = { ...SIMULATED, upgraded: { count: 0, names: [] } };
  const unreachable = { kind: "IndexRefreshed", skippedSources: [SKIPPED_SOURCE], hasUnreachableSource: true } as const;
  assertEquals(endOf(fromRefresh(unreachable, idle).ledger), SKIPPED_END.with(1, "SourcesUnreachable"));
  const { run } = fromRefresh({ kind: "IndexRefreshed", withoutSources: true }, idle).ledger;
  assertEquals([run?.reason, run?.summary.withoutSources], ["NothingToDo", true]);
});

Deno.test("the later steps learn from the stored ledger that the fleet's repository was skipped", () => {
  const skippedRepository = { isRefused: true };
  const { ledger } = fromRefresh({ kind: "IndexRefreshed", skippedSources: [SKIPPED_SOURCE], skippedRepository });
  const { effect } = recoverRun(ledger, { bootId: ledger.run?.bootId ?? "", kernel: "6.1" }, LATER_MS);
  assertEquals(effect?.kind === "SimulateUpgrade" && effect.skippedRepository, skippedRepository);
});

const SETTINGS_RUN: SystemEvent[] = [{ kind: "IndexRefreshed" }, SETTINGS_SIMULATED, { kind: "PackagesDownloaded" }];

Deno.test("patches that fail after the settings' run keep their reason, whether or not the reboot for the trial works", () => {
  const failed = { kind: "StepFailed", failure: APT_FAILURE, startsTrial: true } as const;
  const refused = { kind: "StepFailed", failure: upgradeFailure("RebootRefused", "inhibited") } as const;
  const patches: SystemEvent[] = [SIMULATED, { kind: "PackagesDownloaded" }, failed];
  const events: SystemEvent[] = [...SETTINGS_RUN, { kind: "SettingsRunEnded" }, ...patches];
  const { ledger, effects } = fromRefresh(...events);
  assertEquals([effects.at(-1), ledger.run?.summary.downloadedBytes], ["Reboot", 1_024 + SIMULATED.downloadBytes]);
  const end = ["failed", "UpgradeFailed", APT_FAILURE.error];
  assertEquals(endOf(recoverRun(ledger, NEXT_BOOT, LATER_MS).record), end);
  assertEquals(endOf(fromRefresh(...events, refused).ledger), end);
});

Deno.test("the audit decides whether settings are missing, and their own run says why", () => {
  const missingAfter = (missingSettings?: string) =>
    fromRefresh(
      ...SETTINGS_RUN,
      { kind: "SettingsRunEnded", missingSettings: "dpkg's reason" },
      SIMULATED,
      { kind: "PackagesDownloaded" },
      { kind: "PackagesUpgraded" },
      { kind: "PackagesAudited", missingSettings },
    ).ledger.run?.missingSettings;
  assertEquals([missingAfter("kept back"), missingAfter()], ["dpkg's reason", undefined]);
});
