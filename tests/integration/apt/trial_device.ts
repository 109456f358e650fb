/**
 * A workspace's device with the guard of system upgrades, and a package `network` whose second version does everything
 * that a rollback must undo or leave alone.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { upgradeGuardScript } from "../../../updater/system_upgrade/trial/guard_script.ts";
import { type Boot, type BootEnd, NEVER, test as testWithWorkspace, type Workspace } from "./workspace.ts";

export const UPGRADE_GUARD = "device/etc/harmony-fleet-upgrade";
export const KEPT = "device/.harmony-fleet-kept";
export const OFFLINE: Boot = { agentReadyS: NEVER, repositoryS: NEVER };
const SERVICE_LINK = "device/etc/systemd/system/sysinit.target.wants/fleet-upgrade-trial.service";
const DPKG_HOOK = "device/etc/dpkg/dpkg.cfg.d/harmony-fleet-upgrade";
const DROP_IN = "device/etc/systemd/system/fleet-settings-trial.service.d/harmony-fleet-upgrade.conf";

/** The new version's postinst overwrites each of these files, and a rollback leaves them so. */
export const STAYING = [
  "var/lib/app/rows",
  "etc/passwd",
  "etc/subuid",
  "usr/local/bin/tool",
  "usr/lib/harmony-fleet/agent",
  "etc/harmony-fleet/support.json",
  "etc/systemd/system/fleet-agent.service",
  "etc/systemd/user/podman.service.d/harmony-fleet.conf",
  "boot/grub/i386-pc/normal.mod",
  "boot/efi/grubx64.efi",
  "opt/vendor/data",
];

const POSTINST = `#!/bin/sh -e
cd "$DPKG_ROOT"
for path in ${
  STAYING.join(" ")
} 'etc/edited by script' boot/grub/grub.cfg var/lib/ucf/hashfile; do echo '{}' >"$path"; done
rm -rf etc/deleted
ln -sfn boot/vmlinuz-new vmlinuz
chmod 700 etc/opened
[ ! -e fails ]
`;

const BUILD_PACKAGES = `
for age in old new; do
  mkdir -p $age/DEBIAN $age/usr/bin $age/etc/$age.d $age/boot $age/opt/vendor/$age
  for path in usr/bin/network usr/bin/su usr/bin/$age etc/$age.d/file etc/network.cfg boot/vmlinuz-$age opt/vendor/helper \\
    opt/vendor/$age/program; do echo $age >$age/$path; done
  ln -s $age $age/opt/vendor/current
  echo /etc/network.cfg >$age/DEBIAN/conffiles
  version=$((\${version:-0} + 1))
  printf 'Package: network\\nVersion: %s\\nArchitecture: all\\nMaintainer: t\\nDescription: t\\n' $version >$age/DEBIAN/control
  chmod 755 new/DEBIAN/postinst
  chmod -R go=rX $age
  chmod 4755 $age/usr/bin/su $age/opt/vendor/helper
  dpkg-deb -Znone --build $age
done`;

export class TrialDevice {
  /** The id of the latest task. */
  task = "";

  private constructor(readonly space: Workspace) {}

  static async setUp(space: Workspace): Promise<TrialDevice> {
    const device = new TrialDevice(space);
    const own = [...STAYING, "etc/edited by script", "etc/deleted/file", "etc/opened/file", "etc/site.conf"];
    for (const path of [...own, "boot/grub/grub.cfg", "var/lib/ucf/hashfile"]) {
      space.write({ [`device/${path}`]: "own" });
    }
    space.write({
      "guard.sh": upgradeGuardScript(),
      "new/DEBIAN/postinst": POSTINST,
      "device/etc/apt/apt.conf.d/empty": "",
      "device/etc/apt/preferences.d/empty": "",
      "device/etc/dpkg/dpkg.cfg.d/empty": "",
      "device/usr/lib/os-release": "VERSION_CODENAME=bookworm\n",
    });
    space.remove("settings/files");
    space.fake("bin/systemd-detect-virt", "bin/systemd-run", "bin/df");
    await device.sh(`${BUILD_PACKAGES}; ln -s usr/lib device/lib; ln -s boot/vmlinuz-old device/vmlinuz`);
    // With --root, dpkg reads no configuration of the device, but it does read the file in its user's home.
    await device.sh(`mkdir -p device/root; ln -s ../../${DPKG_HOOK} device/root/.dpkg.cfg`);
    assertEquals((await space.dpkg("--install", "old.deb")).code, 0);
    return device;
  }

  sh(script: string): Promise<string> {
    return runProgram("sh", ["-euc", script], { cwd: this.space.folder });
  }

  /** The fields of the system's record. */
  get record(): Record<string, string | undefined> {
    const lines = (this.space.find(`${UPGRADE_GUARD}/record`) ?? "").matchAll(/^(\w+)=(.*)$/gm);
    return Object.fromEntries(lines.map(([, name, value]) => [name, value]));
  }

  /** Which packages and which settings are in place, such as `new/own`. */
  get layers(): string {
    return `${this.space.read("device/usr/bin/network").trim()}/${this.space.read("device/etc/site.conf")}`;
  }

  /** What the guard must delete once it has a verdict, and has not deleted. */
  get leftovers(): string[] {
    const paths = [KEPT, "device/var/lib/dpkg.kept", SERVICE_LINK, DPKG_HOOK, `${UPGRADE_GUARD}/reserve`];
    return paths.filter((path) => this.space.has(path));
  }

  /** The kind, mode and content of everything that a rollback restores. */
  async fingerprint(): Promise<string[]> {
    const text = await this.sh(`cd device; find usr etc boot opt vmlinuz var/lib/dpkg var/lib/ucf \\
      \\( -path 'etc/harmony-fleet-*' -o -path etc/systemd \\) -prune -o -printf '%y %m %l %p\\n' -type f -exec cksum {} +`);
    return text.split("\n").filter((line) => !STAYING.some((path) => line.endsWith(path))).sort();
  }

  async guard(...args: readonly string[]): Promise<void> {
    const { code, err } = await this.space.run("sh", "guard.sh", ...args);
    assertEquals([code, err], [0, ""]);
  }

  /** Begins a new task. */
  keep(): Promise<void> {
    this.task = crypto.randomUUID();
    return this.guard("keep", this.task);
  }

  /** Builds settings that replace `/etc/site.conf`, and returns their path. */
  publishSettings(): Promise<string> {
    this.space.write({ "settings/files/etc/site.conf": "new" });
    return this.space.publish();
  }

  /** Does what a task does until its reboot. */
  async upgrade(archives: readonly string[] = ["new.deb"]): Promise<void> {
    await this.keep();
    for (const path of archives) {
      const { code, err } = await this.space.dpkgAs(this.task, "--install", path);
      assertEquals(code, this.space.has("device/fails") ? 1 : 0, err);
    }
    await this.guard("finish");
  }

  /** Boots, and starts both guards in the order and under the condition that systemd would. */
  async boot(boot: Boot = {}): Promise<BootEnd> {
    const { space } = this;
    space.remove("device/run");
    space.write({ "device/run/utmp": "" });
    space.powerOn(boot);
    const end = await this.startService();
    const pauseMark = /^ConditionPathExists=!(.*)$/m.exec(space.find(DROP_IN) ?? "")?.[1];
    const isPaused = pauseMark !== undefined && space.has(`device${pauseMark}`);
    return end !== "runs on" || isPaused ? end : await space.startService();
  }

  startService(): Promise<BootEnd> {
    return this.space.startService(SERVICE_LINK, UPGRADE_GUARD);
  }

  /** Boots until the guards stop rebooting, and returns the layers of each boot. */
  async settle(bootWith: (layers: string) => Boot): Promise<string[]> {
    const boots: string[] = [];
    do {
      assert(boots.length < 6, `the device keeps rebooting: ${boots}`);
      boots.push(this.layers);
    } while (await this.boot(bootWith(this.layers)) === "reboots");
    return boots;
  }
}

export const badPackages = (layers: string): Boot => layers.startsWith("new/") ? OFFLINE : {};
export const badSettings = (layers: string): Boot => layers.endsWith("/new") ? OFFLINE : {};

export function test(title: string, fn: (device: TrialDevice, space: Workspace) => Promise<void>): void {
  testWithWorkspace(title, async (space) => fn(await TrialDevice.setUp(space), space));
}
