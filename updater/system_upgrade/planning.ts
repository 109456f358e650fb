/**
 * The step that plans a run of apt. It checks that the plan is allowed and has room, and keeps the system for a trial.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { upgradeFailure } from "../../contracts/updater/ledger.ts";
import type { SimulateEffect, SystemEvent } from "./events.ts";
import { needsBoot, needsRetry } from "./guard_record.ts";
import { simulateHoldingBack } from "./holding_back.ts";
import { keepIfRoom, makeRoomInBoot, removeDownloadsIfShort } from "./making_room.ts";
import { countsOf, keptPatches, namesIn } from "./package_counts.ts";
import type { SimulatedUpgrade, StepResult } from "./ports.ts";
import { notInstalledText } from "./settings_result.ts";
import { spaceProblem, type UpgradeLoad } from "./space_rule.ts";
import type { StepContext } from "./step_context.ts";
import { changesNothing, kernelsIn, protectedRemovals, releaseChange, shortList } from "./upgrade_plan.ts";

/** Plans the run of new settings. If there are none, or they are refused, plans the patches instead. */
export async function simulate(
  context: StepContext,
  effect: SimulateEffect,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const version = effect.skipsSettings ? undefined : await context.packages.settings?.wantedVersion(signal, effect);
  if (version === undefined) return await simulatePatches(context, effect, signal);
  await makeRoomForPatches(context, effect, signal);
  const result = await planRun(context, { ...effect, settingsVersion: version }, signal);
  if (!result.ok) {
    if (result.failure.reason === "Interrupted") return { kind: "StepFailed", failure: result.failure };
    return await simulatePatches(context, effect, signal, notInstalledText(version, result.failure.error));
  }
  const { plan, downloadBytes } = result.value;
  return { kind: "SettingsSimulated", version, downloadBytes, ...countsOf(namesIn(plan)) };
}

/** @param refusal Why new settings cannot be installed */
async function simulatePatches(
  context: StepContext,
  effect: SimulateEffect,
  signal: AbortSignal,
  refusal?: string,
): Promise<SystemEvent> {
  const { packages, host, fallback, settings, trial } = context;
  const retried = await retrySettings(context, effect, signal);
  if (!retried.ok) return { kind: "StepFailed", failure: retried.failure };
  const result = await planRun(context, effect, signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const { plan, downloadBytes } = result.value;
  const isSystemKept = await trial?.isSystemKept() ?? false;
  const record = await settings?.read() ?? null;
  return defined({
    kind: "UpgradeSimulated",
    ...countsOf(namesIn(plan)),
    kept: keptPatches(plan),
    downloadBytes,
    rebootDue: await host.isRebootDue() || needsBoot(record) || isSystemKept,
    bootRisks: await fallback.risksOf(plan),
    missingSettings: refusal ?? (changesNothing(plan) ? await packages.missingSettings?.(signal, effect) : undefined),
    heldSettings: record?.isHeld
      ? { version: record.version, offered: await packages.settings?.mayOffer(record.version, signal, effect) ?? true }
      : undefined,
  });
}

/** Puts undecided settings in place again, so that their pins apply to the patches. */
async function retrySettings(
  context: StepContext,
  effect: SimulateEffect,
  signal: AbortSignal,
): Promise<StepResult> {
  const { packages, settings } = context;
  const { attemptId } = effect;
  if (settings === undefined || !needsRetry(await settings.read())) return { ok: true, value: undefined };
  await makeRoomForPatches(context, effect, signal);
  await keepIfRoom(context, signal);
  const snapshot = await packages.settings?.takeSnapshot(attemptId, signal);
  if (snapshot?.ok === false) return snapshot;
  await settings.retry(attemptId, signal);
  return { ok: true, value: undefined };
}

/**
 * Makes room for the patches' kernels before the system is kept for the settings, since removing a kernel afterwards
 * would end the trial. The patches' other obstacles do not count yet, because a pin in the settings may remove them.
 */
async function makeRoomForPatches(context: StepContext, effect: SimulateEffect, signal: AbortSignal): Promise<void> {
  const { packages, trial } = context;
  if (!trial?.hasTrial || await trial.isSystemKept()) return;
  const patches = await packages.simulate(signal, effect);
  if (patches.ok) await makeRoomInBoot(context, effect.attemptId, signal, loadOf(patches.value));
}

/** Plans one run of apt, keeps the system if the run will change it, and checks that the run has room. */
async function planRun(
  context: StepContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<StepResult<SimulatedUpgrade>> {
  const { host, trial } = context;
  const result = await findAllowedPlan(context, scope, signal);
  if (!result.ok) return result;
  const hadTrial = trial?.hasTrial;
  await prepareTrial(context, result.value, signal);
  // A task that has just lost its trial must hold back more versions.
  if (hadTrial && !trial.hasTrial && trial.hasUndoneVersions) return await planRun(context, scope, signal);
  const problem = spaceProblem(await host.spaces(), loadOf(result.value));
  if (problem !== undefined) return { ok: false, failure: upgradeFailure("DiskFull", problem) };
  await trial?.flush();
  return result;
}

/** Simulates one run of apt, makes room for it, and checks that it removes no protected package. */
async function findAllowedPlan(
  context: StepContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<StepResult<SimulatedUpgrade>> {
  let result = await simulateHoldingBack(context, scope, signal);
  if (result.ok && await makeRoomInBoot(context, scope.attemptId, signal, loadOf(result.value))) {
    // Simulate again, because the first plan may have included an upgrade of the kernel that was just removed.
    result = await simulateHoldingBack(context, scope, signal);
  }
  if (result.ok && await removeDownloadsIfShort(context, signal, loadOf(result.value))) {
    // The plan's own archives may have been among those downloads.
    result = await simulateHoldingBack(context, scope, signal);
  }
  if (!result.ok) return result;
  const removals = protectedRemovals(result.value.plan);
  if (removals.length === 0) return result;
  const error = scope.settingsVersion === undefined
    ? `the upgrade would remove ${shortList(removals)}: no patch was installed`
    : `they would remove ${shortList(removals)}, which a task never removes`;
  return { ok: false, failure: upgradeFailure("ProtectedRemoval", error) };
}

/** Keeps the system for this upgrade, or gives up the trial. A task with nothing to do keeps nothing. */
async function prepareTrial(context: StepContext, upgrade: SimulatedUpgrade, signal: AbortSignal): Promise<void> {
  const { trial } = context;
  if (trial === undefined) return;
  if (changesNothing(upgrade.plan) && !await trial.isSystemKept()) return;
  // A new release converts data in `/var`, which the old system might not be able to read.
  const detail = releaseChange(upgrade.plan);
  if (detail === undefined) await keepIfRoom(context, signal, loadOf(upgrade));
  else await trial.giveUp({ reason: "ReleaseChange", detail }, signal);
}

function loadOf({ plan, archiveBytes, downloadBytes }: SimulatedUpgrade): UpgradeLoad {
  return { archiveBytes, downloadBytes, kernels: kernelsIn(plan) };
}
