/** The updater's adapter with the real guard, and the fake that simulations use, give the same record at each step. */
import { assertEquals } from "@std/assert";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { FakeUpgradeGuard } from "../../../testing/updater/fake_upgrade_guard.ts";
import type { UnitCommand } from "../../../updater/system_upgrade/ports.ts";
import { upgradeGuardScript } from "../../../updater/system_upgrade/trial/guard_script.ts";
import { ScriptGuard } from "../../../updater/system_upgrade/trial/script_guard.ts";
import type { UpgradeGuard } from "../../../updater/system_upgrade/trial/upgrade_guard.ts";
import { badPackages, OFFLINE, test } from "../../integration/apt/trial_device.ts";

async function summaryOf(guard: UpgradeGuard): Promise<string> {
  const { brought = [], isLong, isSuspect, late, obstacle, task, verdict } = await guard.read() ?? {};
  const versions = brought.map(({ name, version }) => `${name}=${version}`);
  const flags = [isLong && "long", isSuspect && "suspect", late && `later than ${late.usualSeconds}`];
  return [task, verdict, ...flags, obstacle?.reason, ...versions].filter(Boolean).join(" ");
}

test("the real guard and its fake keep, finish, undo and drop alike", async (device, space) => {
  const root = `${space.folder}/device`;
  const command: UnitCommand = async (words) => {
    const { code, err, out } = await space.run(...words);
    return { command: words[0], stdout: out, lines: [err], succeeded: code === 0 };
  };
  const tool = () => Promise.reject(new Error("these steps ask systemd nothing"));
  const real = new ScriptGuard({
    fs: osFileSystem,
    log: silentLogger,
    command,
    tool,
    script: upgradeGuardScript,
    root,
  });
  const fake = new FakeUpgradeGuard(() => {
    const versions = [{ name: "network", version: device.layers.startsWith("new/") ? "2" : "1" }];
    // The real guard restores the system for both.
    return Promise.resolve({ versions, isUnfinished: space.has("device/fails"), restore: () => {} });
  });
  const { signal } = new AbortController();
  const assertBoth = async (step: (guard: UpgradeGuard) => Promise<unknown>, expected: string) => {
    await Deno.mkdir(managedPaths(root).runDirectory, { recursive: true });
    for (const guard of [real, fake]) assertEquals([await step(guard), await summaryOf(guard)], [undefined, expected]);
  };
  const finish = (guard: UpgradeGuard) => guard.finish(signal);
  const keep = (task: string) => (guard: UpgradeGuard) => guard.keep(task, signal);

  const assertLasting = async (expected: string | undefined) => {
    for (const guard of [real, fake]) assertEquals((await guard.findLastingObstacle(signal))?.reason, expected);
    assertEquals(device.leftovers, []);
  };

  await assertBoth(finish, "");
  await assertLasting(undefined);
  await assertBoth(keep("a"), "a installed");
  await assertBoth(finish, "a accepted");

  await assertBoth(keep("b"), "b installed");
  await space.dpkg("--install", "new.deb");
  await assertBoth(finish, "b installed");
  await assertBoth(keep("c"), "c installed");
  await assertBoth(finish, "c installed");
  await fake.endTrial("fails");
  await device.settle(badPackages);
  await assertBoth(finish, "c undecided suspect network=2");

  await assertBoth((guard) => guard.keep("late", signal, true), "late installed long");
  await space.dpkg("--install", "new.deb");
  await assertBoth(finish, "late installed long");
  await fake.endTrial("outage");
  await device.settle(() => ({ ...OFFLINE, powerOffS: 7_200 }));
  await assertBoth(finish, "late undecided long later than 600 network=2");

  space.powerOn({});
  await assertBoth(keep("d"), "d installed");
  space.write({ "device/fails": "" });
  await space.dpkg("--install", "new.deb");
  await assertBoth(finish, "d pending");
  await assertBoth((guard) => guard.drop(signal), "d accepted");

  space.remove("device/boot/grub/grub.cfg");
  space.write({ "device/boot/config.txt": "" });
  fake.obstacle = "RaspberryPi";
  await assertBoth(keep("e"), "e accepted RaspberryPi");
  await assertLasting("RaspberryPi");

  space.remove("device/fails");
  space.write({ "device/boot/firmware/config.txt": "" });
  [fake.obstacle, fake.bootPackages] = [undefined, ["network"]];
  for (const [task, step] of [["f", finish], ["g", keep("g")]] as const) {
    await space.dpkg("--install", "old.deb");
    await assertBoth(keep(task), `${task} installed`);
    await space.dpkg("--install", "new.deb");
    space.remove("device/boot/grub/grub.cfg");
    space.write({ "device/boot/firmware/kernel8.img": task });
    await assertBoth(step, `${task} accepted BootPartitionChanged`);
  }
});
