/**
 * Simulates a run of apt without the versions that the device has undone and must not install again.
 *
 * If apt cannot repair unmet dependencies under the pins, the task goes without them, because the device could
 * otherwise never install anything again.
 *
 * @module
 */
import { upgradeFailure } from "../../contracts/updater/ledger.ts";
import type { SimulateEffect } from "./events.ts";
import type { PackageManager, PackageVersions, SimulatedUpgrade, StepResult } from "./ports.ts";
import { othersIn, pinsForRetry } from "./lone_retry.ts";
import type { StepContext } from "./step_context.ts";
import type { TrialSteps } from "./trial_port.ts";
import { isAmong, shortList, versionsIn, versionText, without } from "./upgrade_plan.ts";

type Simulation = StepResult<SimulatedUpgrade>;

interface HoldingContext {
  readonly packages: PackageManager;
  readonly versions: PackageVersions;
  readonly trial: TrialSteps;
}

/** Simulates one run of apt. The download and the upgrade that follow hold back the same versions. */
export function simulateHoldingBack(
  { packages, trial }: StepContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<Simulation> {
  const { versions } = packages;
  if (versions === undefined || !trial?.hasUndoneVersions) return packages.simulate(signal, scope);
  const simulate = scope.settingsVersion === undefined ? simulatePatches : simulateSettings;
  return simulate({ packages, versions, trial }, scope, signal);
}

/**
 * The settings may carry the pin that ends a rejection, so they get whatever they depend on. But without a trial, an
 * undone dependency could cut the device off for good. On a Raspberry Pi, any other dependency may cost that trial.
 */
async function simulateSettings(
  { packages, trial }: HoldingContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<Simulation> {
  const result = await packages.simulate(signal, scope);
  if (!result.ok) return result;
  const planned = versionsIn(result.value.plan);
  const undone = planned.filter(isAmong(trial.hasTrial ? await trial.readLoneVersions() : trial.versionsToHold));
  if (undone.length === 0 || trial.hasTrial && othersIn(planned, undone).length === 0) return result;
  const risk = trial.hasTrial ? "beside others that could cost a Raspberry Pi its trial" : "without a trial";
  const error = `${risk}, they would install undone packages: ${shortList(undone.map(versionText))}`;
  return { ok: false, failure: upgradeFailure("SimulationFailed", error) };
}

async function simulatePatches(
  { packages, trial, versions }: HoldingContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<Simulation> {
  const simulateWithout = async (pins: TrialSteps["versionsToHold"]) => {
    const written = await versions.holdBack(scope.attemptId, pins, signal);
    return written.ok ? await packages.simulate(signal, scope) : written;
  };
  await trial.notePlan({ heldBack: [], substitutes: [] });
  const unpinned = await simulateWithout([]);
  if (!unpinned.ok) return unpinned;
  const installed = await versions.installed(signal);
  if (!installed.ok) return installed;
  const planned = versionsIn(unpinned.value.plan);
  await trial.reviewChoice({ planned, installed: installed.value, isPartial: scope.isPartial ?? false });

  const pins = await pinsForRetry({
    // apt must be able to unpack a half-installed version again.
    held: without(trial.versionsToHold, installed.value),
    lone: await trial.readLoneVersions(),
    planned,
    installed: installed.value,
    planWithout: async (pins) => {
      const result = await simulateWithout(pins);
      return result.ok ? versionsIn(result.value.plan) : [];
    },
  });
  // A skipped source hides its versions from this plan, but may still offer them to the devices that follow a canary.
  const heldBack = pins.filter(isAmong([...planned, ...trial.lackingVersions]));
  if (heldBack.length === 0) return unpinned;
  const pinned = await simulateWithout(pins);
  if (pinned.ok) {
    await trial.notePlan({ heldBack, substitutes: without(versionsIn(pinned.value.plan), planned) });
    return pinned;
  }
  // A half-installed upgrade may need a held version. No task could install anything until that upgrade is complete.
  const needsRepair = pinned.failure.reason !== "Interrupted" && await versions.hasUnmetDependencies(signal);
  return needsRepair ? await simulateWithout([]) : pinned;
}
