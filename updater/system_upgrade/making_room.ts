/**
 * Makes room for a system upgrade, by removing kernels and downloads, and by dropping a kept system.
 *
 * @module
 */
import { isBootShort, spaceProblem, type UpgradeLoad, withKeptFiles } from "./space_rule.ts";
import type { StepContext } from "./step_context.ts";

/** Removes the kernels that nothing needs. While a system is kept, it may need any of them. */
export async function removeOldKernels(
  { packages, trial }: StepContext,
  attemptId: string,
  signal: AbortSignal,
): Promise<void> {
  if (!await trial?.isSystemKept()) await packages.removeOldKernels(attemptId, signal);
}

/**
 * Removes the spare kernel (the previous one, which apt normally keeps) if the boot partition is short of space. It
 * stays while the boot fallback is active, because the fallback may need that kernel's modules.
 *
 * @returns whether the package manager was asked to remove it
 */
export async function makeRoomInBoot(
  { fallback, host, packages, trial }: StepContext,
  attemptId: string,
  signal: AbortSignal,
  load?: UpgradeLoad,
): Promise<boolean> {
  if (!isBootShort(await host.spaces(), load) || await fallback.isActive()) return false;
  if (trial !== undefined && await trial.isSystemKept()) {
    const detail = "a kernel of the kept system had to make room in /boot";
    await trial.giveUp({ reason: "KernelRemoved", detail }, signal);
  }
  await packages.removeOldKernels(attemptId, signal, { includesSpare: true });
  return true;
}

/**
 * Removes the downloads that an undone upgrade has left, if the lack of space would fail the task or cost it its trial.
 *
 * @returns whether the package manager was asked to remove them
 */
export async function removeDownloadsIfShort(
  { host, packages, trial }: StepContext,
  signal: AbortSignal,
  load?: UpgradeLoad,
): Promise<boolean> {
  if (trial === undefined) return false;
  // A device that has undone nothing has only an unfinished download, which it must be able to resume.
  const needed = load && trial.hasTrial && trial.hasUndoneVersions ? withKeptFiles(load) : load;
  if (spaceProblem(await host.spaces(), needed) === undefined) return false;
  await packages.tidy(signal);
  return true;
}

/** Gives up the trial if there is no room for both the upgrade and a kept system, which must never block a patch. */
export async function giveUpTrialIfShort(
  { host, trial }: StepContext,
  signal: AbortSignal,
  load?: UpgradeLoad,
): Promise<void> {
  if (trial === undefined) return;
  if (!trial.hasTrial && !await trial.isSystemKept()) return;
  const detail = spaceProblem(await host.spaces(), load && withKeptFiles(load));
  if (detail !== undefined) await trial.giveUp({ reason: "TooLittleSpace", detail }, signal);
}

/** Keeps the system if the task has a trial, and if enough space is left both before and afterwards. */
export async function keepIfRoom(context: StepContext, signal: AbortSignal, load?: UpgradeLoad): Promise<void> {
  await giveUpTrialIfShort(context, signal, load);
  await context.trial?.keep(signal);
  await giveUpTrialIfShort(context, signal, load);
}
