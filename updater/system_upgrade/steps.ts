/**
 * The steps of a system upgrade. Each runs one effect of the transition table, and returns the next event.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import { type FailureReason, upgradeFailure } from "../../contracts/updater/ledger.ts";
import type { PackageCounts, SystemEffect, SystemEvent } from "./events.ts";
import {
  giveUpTrialIfShort,
  keepIfRoom,
  makeRoomInBoot,
  removeDownloadsIfShort,
  removeOldKernels,
} from "./making_room.ts";
import { countsOf } from "./package_counts.ts";
import { simulate } from "./planning.ts";
import type { SettingsChange, StepResult, UpgradeScope } from "./ports.ts";
import { notInstalledText } from "./settings_result.ts";
import { spaceProblem } from "./space_rule.ts";
import type { StepContext } from "./step_context.ts";
import { affectsBoot, shortList } from "./upgrade_plan.ts";

/** Runs one effect. The signal only ends the wait: a package change keeps running in its own unit. */
export async function executeStep(
  context: StepContext,
  effect: SystemEffect,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const event = await runEffect(context, effect, signal);
  // A failed `ConfigurePending` does not end the upgrade.
  if (event.kind !== "StepFailed" || effect.kind === "ConfigurePending") return event;
  // Leave the boot fallback alone during a shutdown. dpkg may still be running, and there is no time left to write to
  // the boot partition.
  if (event.failure.reason === "Interrupted") return event;
  try {
    if (effect.kind !== "Reboot") await context.trial?.finish(signal);
    const active = await keepsFallback(context, signal);
    const startsTrial = !active && STEPS_BEFORE_TRIAL.has(effect.kind) && await canStartTrial(context, signal);
    const changed = "attemptId" in effect ? await countChanges(context, effect, signal) : undefined;
    return defined({ ...event, fallback: { active }, changed, startsTrial: startsTrial || undefined });
  } catch (error) {
    if (!isDiskError(error)) throw error;
    return event;
  }
}

/** The steps that bad settings or packages can make fail, by breaking apt or dpkg. */
const STEPS_BEFORE_TRIAL: ReadonlySet<SystemEffect["kind"]> = new Set([
  "RefreshIndex",
  "SimulateUpgrade",
  "DownloadPackages",
  "InstallSettings",
  "UpgradePackages",
]);

/**
 * Whether settings or packages await their trial, and no package but the settings is unfinished. A half-configured
 * system may not boot. But settings that break dpkg's own configuration stay unconfigured themselves, and the guard
 * completes them at the boot.
 */
async function canStartTrial({ packages, settings, trial }: StepContext, signal: AbortSignal): Promise<boolean> {
  const verdict = (await settings?.read())?.verdict;
  const awaitsTrial = verdict === "installed" || verdict === "pending" || await trial?.isSystemKept();
  if (!awaitsTrial) return false;
  const state = await packages.inspect(signal);
  return state.ok && state.value.unfinished.every((name) => name === SETTINGS_PACKAGE);
}

/** Counts the packages that have really changed, in an upgrade that has put settings in place. */
async function countChanges(
  { packages }: StepContext,
  { attemptId }: UpgradeScope,
  signal: AbortSignal,
): Promise<PackageCounts | undefined> {
  const changed = attemptId === undefined ? undefined : await packages.settings?.changes(attemptId, signal);
  return changed && countsOf(changed);
}

/**
 * Whether the boot fallback must stay active after a run of apt. If the kernels are fully installed, this releases
 * the fallback, so that one broken package cannot keep the device on its old kernel.
 */
async function keepsFallback({ packages, fallback }: StepContext, signal: AbortSignal): Promise<boolean> {
  if (!await fallback.isActive()) return false;
  const state = await packages.inspect(signal);
  if (!state.ok || state.value.readOnly.length > 0 || state.value.unfinished.some(affectsBoot)) return true;
  await fallback.release(signal);
  return false;
}

async function runEffect(context: StepContext, effect: SystemEffect, signal: AbortSignal): Promise<SystemEvent> {
  const { packages, host } = context;
  switch (effect.kind) {
    case "CheckHost":
      return await checkHost(context, effect.attemptId, signal).catch(diskFailure);
    case "ConfigurePending":
      return eventOf(await packages.configure(effect.attemptId, signal), { kind: "PendingConfigured" });
    case "RefreshIndex":
      return await refresh(context, signal);
    case "SimulateUpgrade":
      return await simulate(context, effect, signal).catch(diskFailure);
    case "DownloadPackages":
      return await download(context, effect, signal).catch(diskFailure);
    case "InstallSettings":
      return await installSettings(context, effect, signal);
    case "UpgradePackages":
      return eventOf(await packages.upgrade(effect, signal), { kind: "PackagesUpgraded" });
    case "AuditPackages":
      return await audit(context, effect, signal).catch(diskFailure);
    case "Reboot":
      await context.trial?.finish(signal);
      // A real reboot ends this process. So if `host.reboot` resolves without an error, the reboot did not start.
      return eventOf(await host.reboot(signal), failureEvent("RebootRefused", "the reboot did not start"));
    case "RemoveOldKernels":
      await removeOldKernels(context, effect.attemptId, signal);
      return { kind: "OldKernelsRemoved" };
  }
}

async function checkHost(context: StepContext, attemptId: string, signal: AbortSignal): Promise<SystemEvent> {
  const { packages, host, fallback, trial } = context;
  await trial?.begin(attemptId, signal);
  const result = await packages.inspect(signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const { readOnly, unfinished } = result.value;
  if (readOnly.length > 0) return failureEvent("ReadOnlyFileSystem", `not writable: ${shortList(readOnly)}`);
  const isOnFallback = await fallback.isActive();
  // Remove old kernels before checking space, because they may be what fills the boot partition. That is safe, since
  // the running kernel is known to boot. Skip this while the boot fallback is active: it may need any kernel's modules.
  if (!isOnFallback) await removeOldKernels(context, attemptId, signal);
  await makeRoomInBoot(context, attemptId, signal);
  await removeDownloadsIfShort(context, signal);
  await giveUpTrialIfShort(context, signal);
  const problem = spaceProblem(await host.spaces());
  if (problem !== undefined) return failureEvent("DiskFull", problem);
  await trial?.flush();
  // Report pending work if the boot fallback is active, even if no package is unfinished. Someone may have finished the
  // packages by hand, and the upgrade must continue in order to release the fallback.
  if (unfinished.length === 0 && !isOnFallback) return { kind: "HostChecked", pending: false };
  // A change of release has broken off. `base-files` is among its first packages, so no plan would show the change again.
  if (trial?.lastObstacle?.reason === "ReleaseChange") await trial.giveUp(trial.lastObstacle, signal);
  await keepIfRoom(context, signal);
  return { kind: "HostChecked", pending: true, fallback: await fallback.activate(signal) };
}

async function refresh({ packages }: StepContext, signal: AbortSignal): Promise<SystemEvent> {
  const result = await packages.refresh(signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  return { kind: "IndexRefreshed", ...result.value };
}

/**
 * Installs the settings, and then releases the boot fallback. While that is active, the patches could not make room by
 * removing the spare kernel.
 */
async function installSettings(
  context: StepContext,
  change: SettingsChange,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const { settings } = context.packages;
  if (settings === undefined) return failureEvent("Internal", "this system cannot install settings");
  const snapshot = await settings.takeSnapshot(change.attemptId, signal);
  if (!snapshot.ok) return { kind: "StepFailed", failure: snapshot.failure };
  const result = await settings.install(change, signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const missingSettings = result.value && notInstalledText(change.settingsVersion, result.value);
  const changed = await countChanges(context, change, signal);
  const ended = (
    active: boolean,
  ) => ({ kind: "SettingsRunEnded", missingSettings, changed, fallback: { active } } as const);
  return await keepsFallback(context, signal).then(ended, diskFailure);
}

/**
 * Downloads the packages, then activates the boot fallback. Even an upgrade that installs no kernel needs the fallback,
 * because any package may trigger a rebuild of the initramfs.
 */
async function download(
  { packages, fallback, trial }: StepContext,
  scope: UpgradeScope,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const result = await packages.download(signal, scope);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  // A download can take hours, and others' edits of `/etc` meanwhile must not count as the upgrade's.
  await trial?.beginInstall(signal);
  return { kind: "PackagesDownloaded", fallback: await fallback.activate(signal) };
}

async function audit(context: StepContext, scope: UpgradeScope, signal: AbortSignal): Promise<SystemEvent> {
  const { packages, fallback, host, trial } = context;
  const result = await packages.inspect(signal, { waits: true });
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  // If the trial undoes the upgrade, the next task needs the same downloads.
  const keepsDownloads = await trial?.isSystemKept() && spaceProblem(await host.spaces()) === undefined;
  if (!keepsDownloads) await packages.tidy(signal);
  const { unfinished } = result.value;
  if (unfinished.length > 0) {
    return failureEvent("AuditFailed", `packages are not in a final state: ${shortList(unfinished)}`);
  }
  await fallback.release(signal);
  await trial?.noteUpgraded();
  return defined({
    kind: "PackagesAudited",
    missingSettings: await packages.missingSettings?.(signal, scope),
    changed: await countChanges(context, scope, signal),
  });
}

function isDiskError(error: unknown): error is FleetError {
  return isFleetError(error) && error.code.startsWith("E_FS_") && error.retry !== "fatal";
}

/**
 * Converts a disk error, such as from a damaged boot partition, into a failure of the upgrade. If the error propagated,
 * the updater would exit, and would hit the same error after each restart.
 */
function diskFailure(error: unknown): SystemEvent {
  if (!isDiskError(error)) throw error;
  return failureEvent(error.code === "E_FS_EINTR" ? "Interrupted" : "ReadOnlyFileSystem", error.message);
}

function eventOf(result: StepResult, success: SystemEvent): SystemEvent {
  return result.ok ? success : { kind: "StepFailed", failure: result.failure };
}

function failureEvent(reason: FailureReason, error: string): SystemEvent {
  return { kind: "StepFailed", failure: upgradeFailure(reason, error) };
}
