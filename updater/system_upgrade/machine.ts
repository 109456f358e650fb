/**
 * The durable machine for system upgrades: it writes the ledger and runs the effects of the transition table.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type FailureReason, type Ledger, statusOfRun, upgradeFailure } from "../../contracts/updater/ledger.ts";
import { PACKAGES_NAMED_MAX } from "../../contracts/core/limits.ts";
import { type PackageGroup, packageName } from "../../contracts/updater/system_upgrade.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { DurableMachine, type MachineOptions } from "../machine/durable_machine.ts";
import type { LedgerStore } from "./ledger_store.ts";
import type {
  BootFallback,
  PackageManager,
  SettingsGuard,
  SimulatedUpgrade,
  StepResult,
  UpgradeHost,
  UpgradeScope,
} from "./ports.ts";
import { needsBoot } from "./guard_record.ts";
import { isBootShort, spaceProblem, type UpgradeLoad } from "./space_rule.ts";
import { type BootFacts, recoverRun, type SystemEffect, type SystemEvent, upgradeTransition } from "./transitions.ts";
import { affectsBoot, kernelsIn, protectedRemovals } from "./upgrade_plan.ts";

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
  // Try to release the boot fallback only if the upgrade has failed. A failed `ConfigurePending` does not end it.
  if (event.kind !== "StepFailed" || effect.kind === "ConfigurePending") return event;
  // Leave the boot fallback alone during a shutdown. dpkg may still be running, and there is no time left to write to
  // the boot partition.
  if (event.failure.reason === "Interrupted") return event;
  try {
    return { ...event, fallback: { active: await keepsFallback(context, signal) } };
  } catch (error) {
    if (!isDiskError(error)) throw error;
    return event;
  }
}

/**
 * Whether the boot fallback must stay active after a failed upgrade. If the kernels are fully installed, this releases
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
    case "UpgradePackages":
      return eventOf(await packages.upgrade(effect, signal), { kind: "PackagesUpgraded" });
    case "AuditPackages":
      return await audit(context, effect, signal).catch(diskFailure);
    case "Reboot":
      await context.settings?.retry(effect.attemptId, signal);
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

async function simulate(
  context: StepContext,
  effect: Extract<SystemEffect, { kind: "SimulateUpgrade" }>,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const { packages, host, fallback, settings } = context;
  let result = await packages.simulate(signal, effect);
  if (result.ok && await mustRemoveSpareKernel(context, loadOf(result.value))) {
    await packages.removeOldKernels(effect.attemptId, signal, { includesSpare: true });
    // Simulate again, because the first plan may have included an upgrade of the kernel that was just removed.
    result = await packages.simulate(signal, effect);
  }
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  const { plan, downloadBytes } = result.value;
  const removals = protectedRemovals(plan);
  if (removals.length > 0) {
    return failureEvent("ProtectedRemoval", `the upgrade would remove ${shortList(removals)}: nothing was changed`);
  }
  const problem = spaceProblem(await host.spaces(), loadOf(result.value));
  if (problem !== undefined) return failureEvent("DiskFull", problem);
  const changesNothing = [plan.upgraded, plan.installed, plan.removed].every(({ length }) => length === 0);
  return defined({
    kind: "UpgradeSimulated",
    upgraded: group(plan.upgraded.map(({ name }) => name)),
    installed: group(plan.installed.map(({ name }) => name)),
    removed: group(plan.removed.map(({ name }) => name)),
    kept: group(plan.kept, Math.max(plan.keptCount, plan.kept.length)),
    downloadBytes,
    rebootDue: await host.isRebootDue() || needsBoot(await settings?.read() ?? null),
    bootRisks: await fallback.risksOf(plan),
    missingSettings: changesNothing ? await packages.missingSettings?.(signal, effect) : undefined,
  });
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

async function audit(
  { packages, fallback }: StepContext,
  scope: UpgradeScope,
  signal: AbortSignal,
): Promise<SystemEvent> {
  const result = await packages.inspect(signal, { waits: true });
  if (!result.ok) return { kind: "StepFailed", failure: result.failure };
  await packages.tidy(signal);
  const { unfinished } = result.value;
  if (unfinished.length > 0) {
    return failureEvent("AuditFailed", `packages are not in a final state: ${shortList(unfinished)}`);
  }
  await fallback.release(signal);
  return defined({ kind: "PackagesAudited", missingSettings: await packages.missingSettings?.(signal, scope) });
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
