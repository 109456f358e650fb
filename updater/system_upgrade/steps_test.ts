import { assertEquals, assertStringIncludes } from "@std/assert";
import { errnoError } from "../../lib/durable/file_system.ts";
import { NO_FALLBACK } from "../../testing/samples/ledger_samples.ts";
import { executeStep } from "./steps.ts";
import type { BootFallback, KernelScope, PackageState } from "./ports.ts";
import type { SystemEffect, SystemEvent } from "./events.ts";
import type { UpgradePlan } from "./upgrade_plan.ts";

const MIB = 1_024 * 1_024;
const ATTEMPT = "7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f";
const PLAN: UpgradePlan = { upgraded: [], installed: [], removed: [], kept: [], keptCount: 0 };

/** A device with a separate boot partition, on which an old kernel takes 40 MiB and the present one 8 and 32. */
function device({ bootFree = 0, spareSize = 0, state = {}, plan = {}, fallback = {} }: {
  readonly fallback?: Partial<BootFallback>;
  readonly bootFree?: number;
  /** The MiB that removing the spare kernel frees. */
  readonly spareSize?: number;
  readonly state?: Partial<PackageState>;
  readonly plan?: Partial<UpgradePlan>;
}) {
  const removals: string[] = [];
  const never = () => Promise.reject(new Error("not called"));
  const packages = {
    inspect: () => Promise.resolve({ ok: true, value: { readOnly: [], unfinished: [], ...state } } as const),
    simulate: () =>
      Promise.resolve({ ok: true, value: { plan: { ...PLAN, ...plan }, archiveBytes: 0, downloadBytes: 0 } } as const),
    removeOldKernels: (attemptId: string, _: AbortSignal, scope?: KernelScope) => {
      removals.push(scope?.includesSpare ? "spare" : attemptId);
      bootFree += scope?.includesSpare ? spareSize : 40;
      return Promise.resolve();
    },
    download: () => Promise.resolve({ ok: true, value: undefined } as const),
    tidy: () => Promise.resolve(),
    ...{ refresh: never, configure: never, upgrade: never },
  };
  const boot = { kernelBytes: 8 * MIB, initrdBytes: 32 * MIB };
  const host = {
    spaces: () =>
      Promise.resolve(
        [
          { path: "/", device: 1, freeBytes: 1_024 * MIB },
          { path: "/boot", device: 2, freeBytes: bootFree * MIB, boot },
        ] as const,
      ),
    isRebootDue: () => Promise.resolve(false),
    reboot: never,
  };
  const run = (effect: SystemEffect) =>
    executeStep({ packages, host, fallback: { ...NO_FALLBACK, ...fallback } }, effect, new AbortController().signal);
  return { removals, run };
}

function reasonOf(body: SystemEvent): string {
  return body.kind === "StepFailed" ? body.failure.reason : body.kind;
}

Deno.test("CheckHost removes old kernels before it checks space, and touches nothing on an unwritable disk", async () => {
  const check = { kind: "CheckHost", attemptId: ATTEMPT } as const;
  const full = device({});
  assertEquals([reasonOf(await full.run(check)), full.removals], ["HostChecked", [ATTEMPT]]);
  const pending = await device({ state: { unfinished: ["lab-app"] } }).run(check);
  assertEquals(pending, { kind: "HostChecked", pending: true, fallback: { active: false } });
  const readOnly = device({ state: { readOnly: ["/boot (not mounted)"] } });
  assertEquals([reasonOf(await readOnly.run(check)), readOnly.removals], ["ReadOnlyFileSystem", []]);
});

Deno.test("a new kernel needs room beside the current one, and other packages need room for one ramdisk", async () => {
  const installed = [{ name: "linux-image-6.1.0-30-amd64", to: "6.1.124-1" }];
  const simulate = (bootFree: number, plan: Partial<UpgradePlan>) =>
    device({ bootFree, plan }).run({ kind: "SimulateUpgrade", attemptId: ATTEMPT });
  assertEquals(reasonOf(await simulate(64, {})), "UpgradeSimulated");
  const refused = await simulate(64, { installed });
  assertEquals(reasonOf(refused), "DiskFull");
  assertStringIncludes(refused.kind === "StepFailed" ? refused.failure.error : "", "/boot: ");
  assertEquals(reasonOf(await simulate(80, { installed })), "UpgradeSimulated");
});

Deno.test("the spare kernel is removed only if /boot is short of space, and never during a fallback", async () => {
  const plan = { installed: [{ name: "linux-image-6.1.0-30-amd64", to: "6.1.124-1" }] };
  const outcome = async (kind: "CheckHost" | "SimulateUpgrade", bootFree: number, fallback = {}) => {
    const { removals, run } = device({ bootFree, spareSize: 40, plan, fallback });
    return [reasonOf(await run({ kind, attemptId: ATTEMPT })), removals];
  };
  assertEquals(await outcome("SimulateUpgrade", 80), ["UpgradeSimulated", []]);
  assertEquals(await outcome("SimulateUpgrade", 79), ["UpgradeSimulated", ["spare"]]);
  assertEquals(await outcome("SimulateUpgrade", 39), ["DiskFull", ["spare"]]);
  assertEquals(await outcome("SimulateUpgrade", 79, { isActive: () => Promise.resolve(true) }), ["DiskFull", []]);
  // The first removal leaves 30 MiB, which is too little for one initrd.
  assertEquals(await outcome("CheckHost", -10), ["HostChecked", [ATTEMPT, "spare"]]);
});

Deno.test("RemoveOldKernels finishes, whether or not the removal succeeds", async () => {
  const { removals, run } = device({});
  assertEquals(await run({ kind: "RemoveOldKernels", attemptId: ATTEMPT }), { kind: "OldKernelsRemoved" });
  assertEquals(removals, [ATTEMPT]);
});

Deno.test("a failing boot partition fails the run at any step, and does not end the updater", async () => {
  for (const [errno, reason] of [["EIO", "ReadOnlyFileSystem"], ["EINTR", "Interrupted"]] as const) {
    const fail = () => Promise.reject(errnoError(errno, "read /boot/firmware"));
    const { run } = device({
      bootFree: 64,
      fallback: { isActive: fail, risksOf: fail, activate: fail, release: fail },
    });
    for (const kind of ["CheckHost", "SimulateUpgrade", "DownloadPackages", "AuditPackages"] as const) {
      assertEquals(reasonOf(await run({ kind, attemptId: ATTEMPT })), reason, kind);
    }
  }
});

Deno.test("a failed run keeps its fallback only if a kernel may be incomplete", async () => {
  const cases = { "lab-app": false, "linux-image-6.12.25+rpt-rpi-v8": true, "initramfs-tools": true, "dpkg": true };
  for (const [name, keeps] of Object.entries(cases)) {
    for (const kind of ["CheckHost", "AuditPackages"] as const) {
      let active = true;
      const fallback = {
        isActive: () => Promise.resolve(active),
        release: () => Promise.resolve(void (active = false)),
      };
      const { run, removals } = device({ state: { unfinished: [name] }, fallback });
      const event = await run({ kind, attemptId: ATTEMPT });
      assertEquals(
        [event.kind === "StepFailed" && event.fallback, active, removals],
        [{ active: keeps }, keeps, []],
        name,
      );
    }
  }
});
