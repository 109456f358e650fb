/**
 * One executor per effect of a system upgrade, typed so that a missing one does not compile. An executor runs an effect
 * and returns what happened; it throws only when the signal aborts or for a fault of this program.
 *
 * @module
 */
import { PACKAGES_NAMED_MAX } from "../../contracts/limits.ts";
import { accepts } from "../../contracts/codec.ts";
import { type PackageGroup, packageName } from "../../contracts/system_upgrade.ts";
import type { UpdaterFailure } from "./failure_class.ts";
import { upgradeFinding } from "./ledger.ts";
import { SPACE_RESERVES, spaceProblem, type SpaceReserves, type UpgradeLoad } from "./space_rule.ts";
import type { UpgradeEffect, UpgradeEffectKind } from "./upgrade_effect.ts";
import type { UpgradeEventBody } from "./upgrade_event.ts";
import { kernelsIn } from "./kernel_packages.ts";
import type { PackageManager, StepResult, UpgradeHost } from "./ports.ts";
import { protectedRemovals } from "./protected_packages.ts";

/** The outside, as the executors use it. */
export interface StepContext {
  readonly packages: PackageManager;
  readonly host: UpgradeHost;
  /** Room that is kept free. Default {@link SPACE_RESERVES} */
  readonly reserves?: SpaceReserves;
}

type Executor<K extends UpgradeEffectKind> = (
  context: StepContext,
  effect: Extract<UpgradeEffect, { kind: K }>,
  signal: AbortSignal,
) => Promise<UpgradeEventBody>;

function failed(reason: UpdaterFailure, error: string): UpgradeEventBody {
  return { kind: "StepFailed", finding: upgradeFinding(reason, error) };
}

/** The event of a step that either did what it should or not. */
function eventOf<T>(result: StepResult<T>, done: (value: T) => UpgradeEventBody): UpgradeEventBody {
  return result.ok ? done(result.value) : { kind: "StepFailed", finding: result.finding };
}

/** Whatever apt prints, the ledger takes nothing that its reader would refuse. */
function group(names: readonly string[], count = names.length): PackageGroup {
  return { count, names: names.filter((name) => accepts(packageName, name)).slice(0, PACKAGES_NAMED_MAX) };
}

function named(packages: readonly { readonly name: string }[]): PackageGroup {
  return group(packages.map(({ name }) => name));
}

function few(names: readonly string[]): string {
  const more = names.length - PACKAGES_NAMED_MAX;
  return `${names.slice(0, PACKAGES_NAMED_MAX).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

async function roomFor({ host, reserves }: StepContext, load?: UpgradeLoad): Promise<UpgradeEventBody | undefined> {
  const problem = spaceProblem(await host.spaces(), load, reserves ?? SPACE_RESERVES);
  return problem === undefined ? undefined : failed("DiskFull", problem);
}

const EXECUTORS: { readonly [K in UpgradeEffectKind]: Executor<K> } = {
  CheckHost: async (context, { attemptId }, signal) => {
    const result = await context.packages.look(signal);
    if (!result.ok) return { kind: "StepFailed", finding: result.finding };
    const { readOnly, unfinished } = result.value;
    if (readOnly.length > 0) return failed("ReadOnlyFileSystem", `cannot be written to: ${few(readOnly)}`);
    // They may be what fills the boot partition; the one that runs has booted.
    await context.packages.removeOldKernels(attemptId, signal);
    return await roomFor(context) ?? { kind: "HostChecked", pending: unfinished.length > 0 };
  },
  ConfigurePending: async ({ packages }, { attemptId }, signal) =>
    eventOf(await packages.configure(attemptId, signal), () => ({ kind: "PendingConfigured" })),
  RefreshIndex: async ({ packages }, _effect, signal) =>
    eventOf(await packages.refresh(signal), () => ({ kind: "IndexRefreshed" })),
  SimulateUpgrade: async (context, _effect, signal) => {
    const result = await context.packages.simulate(signal);
    if (!result.ok) return { kind: "StepFailed", finding: result.finding };
    const { plan, archiveBytes, downloadBytes } = result.value;
    const going = protectedRemovals(plan);
    if (going.length > 0) {
      return failed("ProtectedRemoval", `the upgrade would remove ${few(going)}: nothing was changed`);
    }
    return await roomFor(context, { archiveBytes, downloadBytes, kernels: kernelsIn(plan) }) ?? {
      kind: "UpgradeSimulated",
      upgraded: named(plan.upgraded),
      installed: named(plan.installed),
      removed: named(plan.removed),
      kept: group(plan.kept, Math.max(plan.keptCount, plan.kept.length)),
      downloadBytes,
      rebootDue: await context.host.isRebootDue(),
    };
  },
  DownloadPackages: async ({ packages }, _effect, signal) =>
    eventOf(await packages.download(signal), () => ({ kind: "PackagesDownloaded" })),
  UpgradePackages: async ({ packages }, { attemptId, mayRemove }, signal) =>
    eventOf(await packages.upgrade({ attemptId, mayRemove }, signal), () => ({ kind: "PackagesUpgraded" })),
  AuditPackages: async ({ packages }, _effect, signal) => {
    const result = await packages.look(signal, { waits: true });
    if (!result.ok) return { kind: "StepFailed", finding: result.finding };
    await packages.tidy(signal);
    const { unfinished } = result.value;
    return unfinished.length > 0
      ? failed("AuditFailed", `packages are not in a final state: ${few(unfinished)}`)
      : { kind: "PackagesAudited" };
  },
  Reboot: async ({ host }, _effect, signal) => {
    const result = await host.reboot(signal);
    return result.ok ? failed("RebootRefused", "it did not begin") : { kind: "StepFailed", finding: result.finding };
  },
  RemoveOldKernels: async ({ packages }, { attemptId }, signal) => {
    await packages.removeOldKernels(attemptId, signal);
    return { kind: "OldKernelsRemoved" };
  },
};

/**
 * Runs one effect.
 *
 * @param context The outside
 * @param effect The effect
 * @param signal Ends the wait when the updater stops; a change of packages goes on by itself
 */
export function executeStep(
  context: StepContext,
  effect: UpgradeEffect,
  signal: AbortSignal,
): Promise<UpgradeEventBody> {
  const executor = EXECUTORS[effect.kind] as Executor<UpgradeEffectKind>;
  return executor(context, effect as never, signal);
}
