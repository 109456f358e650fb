/**
 * The durable machine for system upgrades: it writes the ledger and runs the effects of the transition table.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import { type FailureReason, type Ledger, statusOfRun, upgradeFailure } from "../../contracts/updater/ledger.ts";
import { PACKAGES_NAMED_MAX } from "../../contracts/core/limits.ts";
import { type PackageGroup, packageName } from "../../contracts/updater/system_upgrade.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { DurableMachine, type MachineOptions } from "../machine/durable_machine.ts";
import type { LedgerStore } from "./ledger_store.ts";
import type {
  BootFallback,
  ChangedPackages,
  PackageManager,
  SettingsChange,
  SettingsGuard,
  SimulatedUpgrade,
  StepResult,
  UpgradeHost,
  UpgradeScope,
} from "./ports.ts";
import { needsBoot, needsRetry } from "./guard_record.ts";
import { notInstalledText } from "./settings_result.ts";
import { isBootShort, spaceProblem, type UpgradeLoad } from "./space_rule.ts";
import type { PackageCounts, SystemEffect, SystemEvent } from "./events.ts";
import { type BootFacts, recoverRun, upgradeTransition } from "./transitions.ts";
import { affectsBoot, kernelsIn, protectedRemovals, type UpgradePlan } from "./upgrade_plan.ts";

export interface StepContext {
  readonly packages: PackageManager;
  readonly host: UpgradeHost;
  readonly fallback: BootFallback;
  /** Absent on a system that cannot have a settings package. */
  readonly settings?: SettingsGuard;
}

export interface SystemMachineOptions extends MachineOptions<Ledger> {
  readonly store: Pick<LedgerStore, "store" | "reserveComplete" | "refillReserve">;
  readonly context: StepContext;
  readonly boot: BootFacts;
  readonly clock: Pick<Clock, "nowMs">;
  readonly log: Logger;
}

export class SystemUpgradeMachine extends DurableMachine<Ledger, SystemEvent, SystemEffect> {
  protected override readonly transition = upgradeTransition;
  readonly #options: SystemMachineOptions;

  constructor(options: SystemMachineOptions) {
    super(options, options.clock);
    this.#options = options;
  }

  /**
   * Records the end of a system upgrade from an earlier boot. This must finish before the updater is READY, so that no
   * client sees that upgrade as still in progress.
   *
   * @returns a function that starts the remaining work
   */
  recover(): Promise<() => void> {
    const { boot, clock } = this.#options;
    return this.resume(recoverRun(this.record, boot, clock.nowMs()));
  }

  protected override persist(next: Ledger): Promise<void> {
    return this.#options.store.store(next);
  }

  protected override onChange({ run: previous }: Ledger): void {
    const { run } = this.record;
    if (run === null || (run.phase === previous?.phase && run.step === previous.step)) return;
    const { phase, attemptId, reason, error } = statusOfRun(run);
    const step = run.step === "none" ? undefined : run.step;
    this.#options.log.info("system upgrade phase", defined({ phase, attemptId, step, reason, error }));
  }

  protected override execute(effect: SystemEffect, signal: AbortSignal): Promise<SystemEvent> {
    this.#options.log.debug("system upgrade step", { effect: effect.kind });
    return executeStep(this.#options.context, effect, signal);
  }
}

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
    const active = await keepsFallback(context, signal);
    const startsTrial = !active && STEPS_BEFORE_TRIAL.has(effect.kind) && await canStartTrial(context, signal);
    const changed = "attemptId" in effect ? await countChanges(context, effect, signal) : undefined;
    return defined({ ...event, fallback: { active }, changed, startsTrial: startsTrial || undefined });
  } catch (error) {
    if (!isDiskError(error)) throw error;
    return event;
  }
}

/** The steps that bad settings can make fail, by breaking apt or dpkg. */
const STEPS_BEFORE_TRIAL: ReadonlySet<SystemEffect["kind"]> = new Set([
  "RefreshIndex",
  "SimulateUpgrade",
  "DownloadPackages",
  "InstallSettings",
  "UpgradePackages",
]);

/**
 * Whether settings await their trial, and no other package is unfinished. A half-configured system may not boot. But
 * settings that break dpkg's own configuration stay unconfigured themselves, and the guard completes them at the boot.
 */
async function canStartTrial({ packages, settings }: StepContext, signal: AbortSignal): Promise<boolean> {
  const verdict = (await settings?.read())?.verdict;
  if (verdict !== "installed" && verdict !== "pending") return false;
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
      // A real reboot ends this process. So if `host.reboot` resolves without an error, the reboot did not start.
      return eventOf(await host.reboot(signal), failureEvent("RebootRefused", "the reboot did not start"));
    case "RemoveOldKernels":
      await packages.removeOldKernels(effect.attemptId, signal);
      return { kind: "OldKernelsRemoved" };
  }
}

async function checkHost(context: StepContext, attemptId: string, signal: AbortSignal): Promise<SystemEvent> {
  const { packages, host, fallback } = context;
  const result = await packages.inspect(signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const { readOnly, unfinished } = result.value;
  if (readOnly.length > 0) return failureEvent("ReadOnlyFileSystem", `not writable: ${shortList(readOnly)}`);
  const isOnFallback = await fallback.isActive();
  // Remove old kernels before checking space, because they may be what fills the boot partition. That is safe, since
  // the running kernel is known to boot. Skip this while the boot fallback is active: it may need any kernel's modules.
  if (!isOnFallback) await packages.removeOldKernels(attemptId, signal);
  if (await mustRemoveSpareKernel(context)) await packages.removeOldKernels(attemptId, signal, { includesSpare: true });
  const problem = spaceProblem(await host.spaces());
  if (problem !== undefined) return failureEvent("DiskFull", problem);
  // Report pending work if the boot fallback is active, even if no package is unfinished. Someone may have finished the
  // packages by hand, and the upgrade must continue in order to release the fallback.
  if (unfinished.length === 0 && !isOnFallback) return { kind: "HostChecked", pending: false };
  return { kind: "HostChecked", pending: true, fallback: await fallback.activate(signal) };
}

/**
 * Whether the spare kernel (the previous one, which apt normally keeps) must be removed to free space on the boot
 * partition. False while the boot fallback is active, because the fallback may need that kernel's modules.
 */
async function mustRemoveSpareKernel({ host, fallback }: StepContext, load?: UpgradeLoad): Promise<boolean> {
  return isBootShort(await host.spaces(), load) && !await fallback.isActive();
}

function loadOf({ plan, archiveBytes, downloadBytes }: SimulatedUpgrade): UpgradeLoad {
  return { archiveBytes, downloadBytes, kernels: kernelsIn(plan) };
}

async function refresh({ packages }: StepContext, signal: AbortSignal): Promise<SystemEvent> {
  const result = await packages.refresh(signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  return { kind: "IndexRefreshed", ...result.value };
}

type SimulateEffect = Extract<SystemEffect, { kind: "SimulateUpgrade" }>;

/** Plans the run of new settings. If there are none, or they are refused, plans the patches instead. */
async function simulate(context: StepContext, effect: SimulateEffect, signal: AbortSignal): Promise<SystemEvent> {
  const version = effect.skipsSettings ? undefined : await context.packages.settings?.wantedVersion(signal, effect);
  if (version === undefined) return await simulatePatches(context, effect, signal);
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
  const { packages, host, fallback, settings } = context;
  const retried = await retrySettings(context, effect.attemptId, signal);
  if (!retried.ok) return { kind: "StepFailed", failure: retried.failure };
  const result = await planRun(context, effect, signal);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const { plan, downloadBytes } = result.value;
  const changesNothing = [plan.upgraded, plan.installed, plan.removed].every(({ length }) => length === 0);
  const record = await settings?.read() ?? null;
  return defined({
    kind: "UpgradeSimulated",
    ...countsOf(namesIn(plan)),
    kept: keptPatches(plan),
    downloadBytes,
    rebootDue: await host.isRebootDue() || needsBoot(record),
    bootRisks: await fallback.risksOf(plan),
    missingSettings: refusal ?? (changesNothing ? await packages.missingSettings?.(signal, effect) : undefined),
    heldSettings: record?.isHeld
      ? { version: record.version, offered: await packages.settings?.mayOffer(record.version, signal, effect) ?? true }
      : undefined,
  });
}

/** Puts undecided settings in place again, so that their pins apply to the patches. */
async function retrySettings(
  { packages, settings }: StepContext,
  attemptId: string,
  signal: AbortSignal,
): Promise<StepResult> {
  if (settings === undefined || !needsRetry(await settings.read())) return { ok: true, value: undefined };
  const snapshot = await packages.settings?.takeSnapshot(attemptId, signal);
  if (snapshot?.ok === false) return snapshot;
  await settings.retry(attemptId, signal);
  return { ok: true, value: undefined };
}

/** Simulates one run of apt, and checks that it removes no protected package and has room. */
async function planRun(
  context: StepContext,
  scope: SimulateEffect,
  signal: AbortSignal,
): Promise<StepResult<SimulatedUpgrade>> {
  const { packages, host } = context;
  let result = await packages.simulate(signal, scope);
  if (result.ok && await mustRemoveSpareKernel(context, loadOf(result.value))) {
    await packages.removeOldKernels(scope.attemptId, signal, { includesSpare: true });
    // Simulate again, because the first plan may have included an upgrade of the kernel that was just removed.
    result = await packages.simulate(signal, scope);
  }
  if (!result.ok) return result;
  const removals = protectedRemovals(result.value.plan);
  if (removals.length > 0) {
    const error = scope.settingsVersion === undefined
      ? `the upgrade would remove ${shortList(removals)}: no patch was installed`
      : `they would remove ${shortList(removals)}, which a task never removes`;
    return { ok: false, failure: upgradeFailure("ProtectedRemoval", error) };
  }
  const problem = spaceProblem(await host.spaces(), loadOf(result.value));
  return problem === undefined ? result : { ok: false, failure: upgradeFailure("DiskFull", problem) };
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
  { packages, fallback }: StepContext,
  scope: UpgradeScope,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const result = await packages.download(signal, scope);
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  return { kind: "PackagesDownloaded", fallback: await fallback.activate(signal) };
}

async function audit(context: StepContext, scope: UpgradeScope, signal: AbortSignal): Promise<SystemEvent> {
  const { packages, fallback } = context;
  const result = await packages.inspect(signal, { waits: true });
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  await packages.tidy(signal);
  const { unfinished } = result.value;
  if (unfinished.length > 0) {
    return failureEvent("AuditFailed", `packages are not in a final state: ${shortList(unfinished)}`);
  }
  await fallback.release(signal);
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

function namesIn({ upgraded, installed, removed }: UpgradePlan): ChangedPackages {
  const names = (packages: UpgradePlan["upgraded"]) => packages.map(({ name }) => name);
  return { upgraded: names(upgraded), installed: names(installed), removed: names(removed) };
}

/** The settings do not count as a kept patch. Either root holds them, or the task reports them as not installed. */
function keptPatches({ kept, keptCount }: UpgradePlan): PackageGroup {
  const patches = kept.filter((name) => name !== SETTINGS_PACKAGE);
  const unnamed = Math.max(0, keptCount - kept.length);
  return group(patches, patches.length + unnamed);
}

function countsOf({ upgraded, installed, removed }: ChangedPackages): PackageCounts {
  return { upgraded: group(upgraded), installed: group(installed), removed: group(removed) };
}

/**
 * Summarizes a list of packages as a count and the first few names. It drops any name from apt that the ledger's
 * decoder would reject.
 */
function group(names: readonly string[], count = names.length): PackageGroup {
  return { count, names: names.filter((name) => accepts(packageName, name)).slice(0, PACKAGES_NAMED_MAX) };
}

function shortList(names: readonly string[]): string {
  const more = names.length - PACKAGES_NAMED_MAX;
  return `${names.slice(0, PACKAGES_NAMED_MAX).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}
