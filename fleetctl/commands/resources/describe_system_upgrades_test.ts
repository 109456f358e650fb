import { assert, assertEquals } from "@std/assert";
import { BUCKETS, planChunkKey, runKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import type { SystemUpgradePhase, SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { SYSTEM_UPGRADES_LISTED_MAX } from "../../../fleet/devices/description/sections.ts";
import { planDocuments } from "../../../fleet/tasks/plan.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { taskRun } from "../../../testing/samples/task_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { describeCommand } from "./describe.ts";

const uidOf = (index: number) => `00000000-0000-4000-8000-${String(index).padStart(12, "0")}`;
const packages = (...names: string[]) => ({ count: names.length, names });

/** A run that has a plan, and what the device says of it. */
async function upgrade(
  fleet: MemoryFleet,
  index: number,
  name: string,
  phase: SystemUpgradePhase,
  changes: Partial<SystemUpgradeStatus> = {},
): Promise<void> {
  const runId = uidOf(index);
  await plan(fleet, index, name);
  const status = systemStatus({ attemptId: runId, runId, deviceId: "device-1" }, phase, changes);
  await fleet.reportAt(BUCKETS.systemUpgradeStatus, systemUpgradeKey("device-1", runId), status, 60_000);
}

async function plan(fleet: MemoryFleet, index: number, name: string): Promise<void> {
  const { chunks: [chunk], manifest } = planDocuments({
    run: taskRun({ uid: uidOf(index), name }),
    nonce: uidOf(99),
    targets: { canaries: [], others: ["device-1"], incapable: 0 },
    createdAtMs: FLEET_NOW_MS - 3_600_000,
    expiresAtMs: FLEET_NOW_MS,
  });
  assert(chunk !== undefined);
  const plans = await fleet.bus.bucket(BUCKETS.taskPlan);
  await plans.put(planChunkKey(manifest.runId, manifest.nonce, 0), chunk.bytes);
  await plans.put(runKey(manifest.runId), new TextEncoder().encode(JSON.stringify(manifest)));
}

const JUNE = {
  startedAt: ago(7_200_000),
  updatedAt: ago(6_480_000),
  completedAt: ago(6_480_000),
  transitions: [
    { phase: "accepted", at: ago(7_200_000) },
    { phase: "downloading", at: ago(7_140_000) },
    { phase: "upgrading", at: ago(7_020_000) },
    { phase: "rebooting", at: ago(6_540_000) },
    { phase: "succeeded", at: ago(6_480_000), code: "Upgraded" },
  ],
  summary: {
    upgraded: packages("libc6", "openssl"),
    installed: packages("linux-image-6.1.0-30-arm64"),
    removed: packages(),
    kept: packages("podman"),
    downloadedBytes: 125_829_120,
    kernelBefore: "6.1.0-28-arm64",
    kernelAfter: "6.1.0-30-arm64",
    bootIdBefore: "a",
    bootIdAfter: "b",
  },
  firstHeartbeat: { ...FIRST_HEARTBEAT, at: ago(6_470_000) },
  journalUnit: `fleet-system-upgrade-${uidOf(2)}.service`,
} as const satisfies Partial<SystemUpgradeStatus>;

const MAY = {
  reason: "DiskFull",
  failureClass: "environment",
  error: "/boot: 12582912 bytes are free, the upgrade needs 104857600",
  startedAt: ago(2_592_000_000),
  updatedAt: ago(2_591_940_000),
  completedAt: ago(2_591_940_000),
} as const satisfies Partial<SystemUpgradeStatus>;

async function describe(fleet: MemoryFleet, output: "table" | "json" = "table"): Promise<string> {
  const terminal = new MemoryTerminal();
  const invocation = { kind: "Device", names: ["device-1"], output } as const;
  assertEquals(await describeCommand(invocation, { fleet: fleet.access, terminal }), 0);
  return terminal.stdout;
}

async function oneDevice(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.device("device-1", ["edge"], sampleDeviceStatus({ desiredReason: "UpToDate" }));
  return fleet;
}

/** The part about system upgrades. */
function section(text: string): string {
  return /\nSystem upgrade:\n(?: .*\n)+/.exec(text)?.[0].slice(1) ?? "";
}

Deno.test("describe device details the last system upgrade, summarizes others, and shows unanswered ones", async () => {
  const fleet = await oneDevice();
  assertEquals(section(await describe(fleet)), "");
  await upgrade(fleet, 1, "upgrade-may", "failed", MAY);
  await upgrade(fleet, 2, "upgrade-june", "succeeded", JUNE);
  await plan(fleet, 3, "upgrade-july");
  const attempt = { schema: 1, attemptId: uidOf(3), runId: uidOf(3), deviceId: "device-1" };
  const times = { operation: "AptFullUpgradeV1", createdAt: ago(180_000), expiresAt: ago(-3_600_000) };
  const key = systemUpgradeKey("device-1", uidOf(3));
  await fleet.reportAt(BUCKETS.systemUpgradeIntent, key, { ...attempt, ...times }, 180_000);
  const text = await describe(fleet);
  await assertGolden("fleetctl/describe_system_upgrades.txt", section(text));
  // A later success makes up for the failure.
  assert(!text.includes("SystemUpgradeFailed"), text);
  const { systemUpgrades } = JSON.parse(await describe(fleet, "json"));
  assertEquals(
    systemUpgrades.map((one: Record<string, { state: string }>) => [one.run, one.intent?.state, one.status?.state]),
    [
      ["upgrade-july", "present", "absent"],
      ["upgrade-june", "absent", "present"],
      ["upgrade-may", "absent", "present"],
    ],
  );
});

Deno.test("describe device does not show undone packages and kernels as installed", async () => {
  const fleet = await oneDevice();
  const summary = { ...JUNE.summary, undone: true };
  await upgrade(fleet, 1, "upgrade-may", "failed", { ...MAY, reason: "PackagesUndecided", summary });
  assertEquals<unknown>(section(await describe(fleet)).match(/(?:Packages|Installed|Kernel): .*/g), [
    "Packages:    undone (2 upgraded, 1 new, 1 kept back)",
    "Kernel:      undone (6.1.0-28-arm64 -> 6.1.0-30-arm64)",
  ]);
});

Deno.test("describe device shows a failed system upgrade's command, last output and advice", async () => {
  const fleet = await oneDevice();
  await upgrade(fleet, 1, "upgrade-may", "failed", {
    ...MAY,
    reason: "UpgradeFailed",
    failureClass: "policy",
    error: "apt-get full-upgrade: exit code 100",
    failedCommand: {
      command: "apt-get full-upgrade",
      exitCode: 100,
      durationMs: 20_140,
      lastLines: ["dpkg: error processing package lab-app (--configure):", "\u001b[31mno\u001b[0m"],
    },
  });
  const text = await describe(fleet);
  assert(text.includes("Phase:       failed (UpgradeFailed, class policy)"), text);
  assert(text.includes("Command:     apt-get full-upgrade, exit code 100, after 20.1s"), text);
  assert(text.includes("    dpkg: error processing package lab-app (--configure):\n    \\u001b[31mno"), text);
  assert(
    text.includes("SystemUpgradeFailed: The last system upgrade failed (UpgradeFailed): apt-get full-upgrade"),
    text,
  );
  assert(text.includes("on the device, as root: apt-get --fix-broken install"), text);
  assert(text.includes("fleetctl task run NAME --group GROUP -l device-id=device-1"), text);
});

Deno.test("describe device lists a running upgrade before a waiting one, and the UID if the plan is gone", async () => {
  const fleet = await oneDevice();
  await upgrade(fleet, 1, "first", "upgrading", { startedAt: ago(60_000), summary: { kernelBefore: "6.1.0" } });
  await upgrade(fleet, 2, "second", "failed", { startedAt: ago(30_000), reason: "Expired" });
  await (await fleet.bus.bucket(BUCKETS.taskPlan)).delete(runKey(uidOf(1)));
  const text = section(await describe(fleet));
  assert(text.includes(`  Task:        ${uidOf(1)}\n  Phase:       upgrading\n`), text);
  assert(text.includes("second  failed  Expired"), text);
});

Deno.test("describe device limits the list of system upgrades", async () => {
  for (const [more, isCounted] of [[0, false], [1, true]] as const) {
    const fleet = await oneDevice();
    for (let index = 0; index <= SYSTEM_UPGRADES_LISTED_MAX + more; index++) {
      await upgrade(fleet, index, `run-${index}`, "succeeded", { startedAt: ago(index * 1_000) });
    }
    assertEquals(section(await describe(fleet)).includes("and 1 more; -o json lists them all"), isCounted);
  }
});

Deno.test("describe device reports unreadable system upgrades", async () => {
  const fleet = await oneDevice();
  await fleet.reportAt(BUCKETS.systemUpgradeStatus, systemUpgradeKey("device-1", uidOf(1)), { schema: 1 }, 60_000);
  assert(section(await describe(fleet)).includes("unreadable"));
  fleet.lose(BUCKETS.systemUpgradeStatus);
  assert(/Status: +unavailable: .*no such bucket/.test(section(await describe(fleet))));
});

Deno.test("describe device says that a device boots its fallback, and what the fallback did not cover", async () => {
  const fleet = await oneDevice();
  await upgrade(fleet, 1, "upgrade-may", "failed", { ...MAY, summary: { bootFallback: true, bootRisk: "firmware" } });
  const text = section(await describe(fleet));
  assertEquals(text.match(/Boot.*/g)?.map((line) => line.replace(/: +/, ": ")), [
    "Boots: a copy of the earlier kernel, until an upgrade succeeds",
    "Boot risk: firmware",
  ]);
});
