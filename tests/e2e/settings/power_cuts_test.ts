/**
 * Cuts the power before each rename of the guard, which is how it makes anything durable. The lab cuts a real disk in
 * each state.
 */
import { assert, assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { CONFIG, NEVER, test, type Workspace } from "../../integration/apt/workspace.ts";

const PATHS = ["etc/network.conf", "etc/hosts", "etc/old.conf", "etc/added.conf", "etc/harmony-fleet/support.json"];
const GOOD = ["good", "good", "good", null, "no exec"];
const NEW = ["new", "own", null, "new", "exec"];

function filesOf(space: Workspace): (string | null)[] {
  const [support, ...others] = PATHS.map((path) => space.find(`device/${path}`)).reverse();
  return [...others.reverse(), JSON.parse(support ?? "{}").exec ? "exec" : "no exec"];
}

/** Gives the device good settings, and returns a package that changes, returns, deletes and adds a file, and grants. */
async function prepare(space: Workspace): Promise<string> {
  space.remove("settings/files");
  space.write({ "device/etc/hosts": "own", [`${CONFIG}/support.json`]: "{}" });
  for (const path of PATHS.slice(0, 3)) space.write({ [`settings/files/${path}`]: "good" });
  await space.install();
  space.remove("settings/files");
  space.write({
    "settings/files/etc/network.conf": "new",
    "settings/files/etc/added.conf": "new",
    "settings/grants": "--allow-exec",
    renames: "-1\n",
  });
  space.fake("bin/mv");
  return await space.publish();
}

/** Boots until the device stays up. No boot may go on with a mixture of both sets. */
async function bootUntilUp(space: Workspace, isNewBad: boolean): Promise<void> {
  for (let boots = 0; boots < 5; boots++) {
    const before = filesOf(space);
    const end = await space.boot({ isEmergency: isNewBad && before[0] === "new", agentReadyS: 0 });
    const goesOn = end === "runs on" || / --ready$/.test(space.takeCalls()[0] ?? "");
    if (goesOn) assertEquals(before, before[0] === "new" ? NEW : GOOD);
    if (end === "runs on") return;
  }
  throw new Error("the device keeps rebooting");
}

/** Runs the step once for each of its renames, each time from the same disk, and lets the device recover. */
async function cutAtEachRename(
  space: Workspace,
  step: () => Promise<unknown>,
  recover: () => Promise<void>,
): Promise<void> {
  const sh = (script: string) => runProgram("sh", ["-euc", script], { cwd: space.folder });
  await sh("rm -rf disk; cp -a device disk");
  for (let renames = 0;; renames++) {
    space.write({ renames: `${renames}\n` });
    await step();
    if (Number(space.read("renames")) >= 0) return assert(renames > 0);
    await recover().catch((cause) => {
      throw new Error(`after a cut before rename ${renames}`, { cause });
    });
    await sh("rm -rf device; cp -a disk device");
  }
}

test("a power cut at any step of an install or a rollback ends with the good files", async (space) => {
  const path = await prepare(space);
  const recover = async () => {
    await bootUntilUp(space, true);
    assertEquals(filesOf(space), GOOD);
    const { verdict, version } = await space.record() ?? {};
    assert(verdict === "rejected" || verdict === "undecided" || version === "1", `${verdict} ${version}`);
  };
  await cutAtEachRename(space, () => space.dpkgInTask("--install", path), recover);
  await cutAtEachRename(space, () => space.boot({ isEmergency: true }), recover);
  await cutAtEachRename(space, () => space.boot(), recover);
  assertEquals(space.state, "rejected");
});

test("a power cut at any step of a retry or of a passed trial ends with one whole set", async (space) => {
  await space.dpkgInTask("--install", await prepare(space));
  await space.boot({ isEmergency: true });
  await space.boot({ repositoryS: NEVER });
  const recover = async () => {
    await bootUntilUp(space, false);
    assertEquals([space.state, filesOf(space)], space.state === "undecided" ? ["undecided", GOOD] : ["accepted", NEW]);
  };
  await cutAtEachRename(space, () => space.retryInTask(), recover);
  await cutAtEachRename(space, () => space.boot(), recover);
  assertEquals([space.state, filesOf(space)], ["accepted", NEW]);
});

test("after a power cut between dpkg's own renames, the good files return until a task completes them", async (space) => {
  const path = await prepare(space);
  // The last rename of the preinst is cut, and then the test does half of dpkg's work.
  for (let renames = 0; space.state !== "unpacking"; renames++) {
    space.write({ renames: `${renames}\n` });
    await space.dpkgInTask("--install", path);
  }
  space.write({ "device/etc/network.conf": "new", "device/etc/added.conf.dpkg-new": "" });
  await bootUntilUp(space, false);
  assertEquals([space.state, filesOf(space), space.has("device/etc/added.conf.dpkg-new")], ["undecided", GOOD, false]);
  await space.dpkgInTask("--install", path);
  await bootUntilUp(space, false);
  assertEquals([space.state, filesOf(space)], ["accepted", NEW]);
});

test("a power cut at any step of an install or a rollback ends with a menu of the good files", async (space) => {
  const menu = "device/boot/grub/grub.cfg";
  space.remove("settings/files");
  space.fake("device/usr/sbin/update-grub", "bin/mv");
  space.write({
    [menu]: "good",
    "device/etc/default/grub.d/site.cfg": "good",
    "settings/files/etc/default/grub.d/site.cfg": "bad",
  });
  const path = await space.publish();
  const boot = () => space.boot({ isEmergency: space.read(menu) === "bad" });
  const recover = async () => {
    for (let boots = 0; await boot() !== "runs on"; boots++) assert(boots < 5, "the device keeps rebooting");
    assertEquals([space.read(menu), space.read("device/etc/default/grub.d/site.cfg")], ["good", "good"]);
  };
  await cutAtEachRename(space, () => space.dpkgInTask("--install", path), recover);
  await cutAtEachRename(space, boot, recover);
});
