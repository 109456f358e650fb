/** Which grants end with the settings, under the real dpkg and the real install.sh. */
import { assertEquals } from "@std/assert";
import { readPermissions } from "../../../agent/support/permissions_file.ts";
import { CONFIG, NEVER, test, type Workspace } from "../../integration/apt/workspace.ts";
import { firstInstall, InstallSandbox } from "../install/install_sandbox.ts";

const ALL = "--allow-exec --allow-port 22 --allow-port=80 --allow-device i2c --allow-device /dev/snd --lowest-port 80";
const SUPPORT = "etc/harmony-fleet/support.json";

/** The device's grants as words, such as `exec 22 /dev/snd from-80 trial`. */
async function grantsOf(space: Workspace): Promise<string> {
  const { exec, ports } = await readPermissions(`${space.folder}/device`);
  const devices = space.find(`${CONFIG}/allowed-devices`)?.trim().split("\n") ?? [];
  const lowest = space.find("device/etc/sysctl.d/60-harmony-fleet.conf")?.replace(/.*= (\d+)\n/, "from-$1");
  const trial = space.has(`${CONFIG}/upgrade-trial`);
  return [exec && "exec", ...ports, ...devices, lowest, trial && "trial"].filter(Boolean).join(" ");
}

async function grantsAfter(space: Workspace, grants: string): Promise<string> {
  space.write({ "settings/grants": grants });
  assertEquals((await space.install()).match(/.*failed.*/), null);
  return await grantsOf(space);
}

function grantAsRoot(space: Workspace, options: string): Promise<void> {
  return InstallSandbox.use(async (world) => {
    const setup = [...firstInstall(world, await world.release("1.0.0")), "--no-upgrade-trial"];
    const { code, err } = await world.run([...setup, "--root", `${space.folder}/device`, ...options.split(" ")]);
    assertEquals(code, 0, err);
  });
}

/** Leaves the device as settings of 0.5.0 with {@link ALL} do, after root has allowed the port 8080. */
async function installUnrecorded(space: Workspace): Promise<void> {
  const files = { "usr/lib/harmony-fleet-settings/grants": `${ALL.replaceAll(" ", "\n")}\n` };
  assertEquals((await space.dpkg("--install", await space.packPlain("harmony-fleet-settings", files))).code, 0);
  space.write({
    [`device/${SUPPORT}`]: '{ "exec": true, "ports": [22, 80, 8080] }',
    [`${CONFIG}/allowed-devices`]: "/dev/i2c-*\n/dev/snd\n",
    "device/etc/sysctl.d/60-harmony-fleet.conf": "net.ipv4.ip_unprivileged_port_start = 80\n",
  });
}

test("a grant ends with its line or with the package, and the trial stays on", async (space) => {
  assertEquals(await grantsAfter(space, `${ALL} --upgrade-trial`), "exec 22 80 /dev/i2c-* /dev/snd from-80 trial");
  const fewer = "--allow-port 80 --allow-device /dev/snd --lowest-port 443";
  assertEquals(await grantsAfter(space, fewer), "80 /dev/snd from-443 trial");
  assertEquals(await grantsAfter(space, ""), "trial");
  await grantsAfter(space, ALL);
  assertEquals((await space.dpkg("--remove", "harmony-fleet-settings")).code, 0);
  assertEquals(await grantsOf(space), "trial");
});

test("root's grants stay, whether root gave them before or after the settings did", async (space) => {
  await grantAsRoot(space, "--allow-port 22 --allow-device /dev/snd --lowest-port 443");
  await grantsAfter(space, ALL);
  assertEquals(await grantsAfter(space, ""), "22 /dev/snd from-443");
  await grantsAfter(space, ALL);
  await grantAsRoot(space, "--allow-exec --allow-port 8080 --allow-device i2c --lowest-port 80");
  assertEquals(await grantsAfter(space, ""), "exec 22 8080 /dev/i2c-* /dev/snd from-80");
});

test("settings withdraw root's grants, and deleting such a line gives nothing back", async (space) => {
  await grantAsRoot(space, ALL);
  const withdrawals = "--no-exec --allow-port none --allow-port 22 --allow-device none --lowest-port 443";
  assertEquals(await grantsAfter(space, withdrawals), "22 from-443");
  assertEquals(await grantsAfter(space, ""), "from-443");
});

test("of the grants from before 0.6.0, only the exec and ports that the installed settings name end", async (space) => {
  await installUnrecorded(space);
  assertEquals(await grantsAfter(space, "--allow-port 22"), "22 8080 /dev/i2c-* /dev/snd from-80");
  assertEquals(await grantsAfter(space, ""), "8080 /dev/i2c-* /dev/snd from-80");
});

test("root can claim a grant that settings from before 0.6.0 name", async (space) => {
  await installUnrecorded(space);
  await grantAsRoot(space, "--allow-exec");
  assertEquals(await grantsAfter(space, ""), "exec 8080 /dev/i2c-* /dev/snd from-80");
});

test("a grant that a rollback has brought back still ends with the next settings", async (space) => {
  await grantsAfter(space, ALL);
  space.write({ "settings/grants": "" });
  await space.installInTask();
  assertEquals(await space.boot({ agentReadyS: NEVER }), "reboots");
  await space.boot();
  assertEquals(await grantsOf(space), "/dev/i2c-* /dev/snd from-80");
  assertEquals(await grantsAfter(space, ""), "");
});

test("a support.json in the settings counts while it is there, and brings no ended grant back", async (space) => {
  await grantAsRoot(space, "--allow-port 8080");
  await grantsAfter(space, "--allow-exec --allow-port 22");
  space.write({ [`settings/files/${SUPPORT}`]: '{ "exec": true, "ports": [22] }' });
  assertEquals(await grantsAfter(space, "--allow-port 8080"), "exec 22 8080");
  space.remove(`settings/files/${SUPPORT}`);
  assertEquals(await grantsAfter(space, ""), "8080");
});

test("grants are the settings' even if the step that applies them breaks off", async (space) => {
  // The last rename of the step is that of the hardware's unit.
  space.write({ "bin/mv": '#!/bin/sh\ncase $* in *fleet-allow-devices.service) exit 1 ;; esac\nexec /bin/mv "$@"\n' });
  await Deno.chmod(`${space.folder}/bin/mv`, 0o755);
  space.write({ "settings/grants": ALL });
  await space.install();
  assertEquals(await grantsOf(space), "exec 22 80 /dev/i2c-* /dev/snd from-80");
  space.remove("bin/mv");
  assertEquals(await grantsAfter(space, ""), "");
});
