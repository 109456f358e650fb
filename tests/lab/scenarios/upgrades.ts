/**
 * Upgrades that work, and releases that do not.
 *
 * @module
 */
import { assertEquals, assertLessOrEqual, assertStringIncludes } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { LabBehaviour } from "../lab_agent.ts";
import { AGENT, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { assertEnd, type Scenario } from "../scenario.ts";

const goodUpgrade: Scenario = {
  name: "good-upgrade",
  inShort: true,
  title: "a good release is installed, and so is one three versions later",
  async run(lab) {
    const first = await assertEnd(lab, await lab.release({ version: "2.0.0" }), {
      version: "2.0.0",
      phase: "complete",
    });
    assertEquals(first.transitions.map(({ phase }) => phase), ["preparing", "stopping", "starting", "complete"]);
    assertEquals(first.journalUnit, AGENT);
    // The invocation leads to the agent's log.
    assertEquals(first.invocationId, await lab.device.property(AGENT, "InvocationID"));
    const log = await lab.device.sh(`journalctl -q -o cat _SYSTEMD_INVOCATION_ID=${first.invocationId}`);
    assertStringIncludes(log, '"message":"ready"');
    await assertEnd(lab, await lab.release({ version: "5.1.2" }), { version: "5.1.2", phase: "complete" });
    const binaries = await lab.device.sh(`cd ${lab.paths.binariesDirectory} && stat -c %n:%U:%G:%a fleet-agent-v*`);
    assertEquals(binaries.split("\n"), [
      "fleet-agent-v1.0.0:root:root:755",
      "fleet-agent-v2.0.0:root:root:755",
      "fleet-agent-v5.1.2:root:root:755",
    ]);
  },
};

interface BadRelease {
  readonly version: string;
  readonly behaviour: LabBehaviour;
  readonly reason: string;
  readonly failureClass: string;
  readonly exitCode?: number;
}

const BAD_RELEASES: readonly BadRelease[] = [
  { version: "2.1.0", behaviour: { exitCode: 0 }, reason: "ExitedBeforeReady", failureClass: "version", exitCode: 0 },
  { version: "2.2.0", behaviour: { exitCode: 1 }, reason: "ExitedBeforeReady", failureClass: "version", exitCode: 1 },
  {
    version: "2.3.0",
    behaviour: { exitCode: 75 },
    reason: "EnvironmentUnavailable",
    failureClass: "environment",
    exitCode: 75,
  },
  { version: "2.4.0", behaviour: { startDelayMs: 600_000 }, reason: "NeverReady", failureClass: "version" },
];

const badReleases: Scenario = {
  name: "bad-releases",
  inShort: true,
  title: "a release that exits with 0, 1 or 75, or is never ready, is rolled back and says why",
  options: { startTimeoutSec: 6 },
  async run(lab, note) {
    for (const { version, behaviour, reason, failureClass, exitCode } of BAD_RELEASES) {
      await lab.behave({ [version]: behaviour });
      const status = await assertEnd(lab, await lab.release({ version }), {
        version: "1.0.0",
        phase: "failed",
        reason,
      });
      assertEquals([status.failureClass, status.postMortem?.exitCode], [failureClass, exitCode], reason);
      assertEquals(status.transitions.map(({ phase }) => phase), [
        "preparing",
        "stopping",
        "starting",
        "rolling-back",
        "failed",
      ]);
      if (exitCode === undefined) continue;
      assertStringIncludes(status.postMortem?.lastLines?.join("\n") ?? "", "broken on purpose");
      note(`rollback_${exitCode}_ms`, Date.parse(status.updatedAt) - Date.parse(status.transitions[3]?.at ?? ""));
    }
    // An identity that failed is not tried again; another good release is.
    await assertEnd(lab, await lab.release({ version: "2.6.0" }), { version: "2.6.0", phase: "complete" });
  },
};

/**
 * The number of upgrades before the measurement. In them, the updater compiles its code and sizes its buffers, and grows by
 * 3 MiB. V8 also makes a template of an object literal in the eleventh, which keeps one download's list of CAs: 250 KiB, once.
 */
const WARM_UP = 15;
const REPEATED = 20;
/*
 * What one upgrade may add to an updater that has collected its garbage, in KiB. The heap grows by 11 at first, mostly with
 * compiled code, and by 8 after forty upgrades. An artifact that is kept adds 290 or more.
 */
const HEAP_GROWTH_MAX_KIB = 32;
const MEMORY_GROWTH_MAX_KIB = 128;

/**
 * An updater that collects its garbage and says what is left, whenever it is asked to. It collects as thoroughly as its own
 * trims do, so that a trim between two readings does not distort their difference. It also empties the allocator's free
 * lists, whose size varies by megabytes.
 */
const COLLECTING_UPDATER = `if (Deno.args.includes("serve")) {
  const libc = Deno.dlopen("libc.so.6", { malloc_trim: { parameters: ["usize"], result: "i32" } });
  Deno.addSignalListener("SIGUSR2", () => {
    globalThis.gc({ type: "major", execution: "sync", flavor: "last-resort" });
    libc.symbols.malloc_trim(0n);
    console.error("heap in bytes: " + Deno.memoryUsage().heapUsed);
  });
}`;

/** Lets the updater collect its garbage. @returns what is left of its heap, in KiB */
async function collect({ device }: LabFleet): Promise<number> {
  const told = async () =>
    (await device.sh(`journalctl -q -b -o cat -u ${UPDATER}`)).match(/(?<=^heap in bytes: )\d+$/gm) ?? [];
  const { length } = await told();
  await device.sh(`systemctl kill --signal=SIGUSR2 --kill-who=main ${UPDATER}`);
  return Number(await waitUntil("the updater's heap", async () => (await told())[length], 30_000)) / 1_024;
}

/** Open files and sockets of a process. */
async function openFiles(
  { device }: LabFleet,
  pid: string,
): Promise<{ readonly files: number; readonly sockets: number }> {
  // One that is closed while it is looked at is none.
  const targets = (await device.sh(`find /proc/${pid}/fd -type l -printf '%l\\n' 2>/dev/null || true`)).split("\n");
  return { files: targets.length, sockets: targets.filter((target) => target.startsWith("socket:")).length };
}

const twentyUpgrades: Scenario = {
  name: "twenty-upgrades",
  title: "twenty upgrades in a row leak no memory, files, sockets or units",
  options: { updaterPrelude: COLLECTING_UPDATER },
  async run(lab, note) {
    const { device, paths } = lab;
    const pid = await device.property(UPDATER, "MainPID");
    const upgradeTimes = async (major: number, times: number) => {
      let heapKib = 0;
      for (let round = 1; round <= times; round++) {
        const version = `${major}.${round}.0`;
        await assertEnd(lab, await lab.release({ version }), { version, phase: "complete" });
        heapKib = await collect(lab);
      }
      return { heapKib, memoryKib: Number(await device.sh(`awk '/^RssAnon/ { print $2 }' /proc/${pid}/status`)) };
    };
    const left = async () => [
      await device.sh("systemctl list-units --all --plain --no-legend 'fleet-*' | wc -l"),
      await device.sh(`find ${paths.stateDirectory} ${paths.runDirectory} | sort`),
    ];
    const before = { ...await upgradeTimes(2, WARM_UP), ...await openFiles(lab, pid), left: await left() };
    const { heapKib, memoryKib } = await upgradeTimes(3, REPEATED);
    // The same updater all the time.
    assertEquals(await device.property(UPDATER, "MainPID"), pid);
    note("heap_growth_kib", Math.round(heapKib - before.heapKib));
    note("memory_growth_kib", memoryKib - before.memoryKib);
    assertLessOrEqual(heapKib - before.heapKib, REPEATED * HEAP_GROWTH_MAX_KIB, "heap in KiB");
    assertLessOrEqual(memoryKib - before.memoryKib, REPEATED * MEMORY_GROWTH_MAX_KIB, "memory in KiB");
    // The agent's questions come and go; what is leaked stays.
    await waitUntil("no more open files and sockets than before", async () => {
      const { files, sockets } = await openFiles(lab, pid);
      return files <= before.files && sockets <= before.sockets;
    });
    assertEquals(await left(), before.left);
  },
};

/** Upgrades. */
export const UPGRADES: readonly Scenario[] = [goodUpgrade, badReleases, twentyUpgrades];
