import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { PERMISSIONS_FILE, readPermissions } from "../../../agent/support/permissions_file.ts";
import { upgradeGuardScript } from "../../../updater/system_upgrade/trial/guard_script.ts";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";

const LIST = "/etc/harmony-fleet/allowed-devices";
const SYSCTL = "/etc/sysctl.d/60-harmony-fleet.conf";
const KERNEL = "/proc/sys/net/ipv4/ip_unprivileged_port_start";

Deno.test("install.sh remembers hardware and low ports until they are withdrawn or it uninstalls", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const grants = async () => {
      const tree = await world.tree();
      return [tree[LIST], tree[KERNEL], await world.unitState("fleet-allow-devices")];
    };
    await world.write(world.device(KERNEL), "1024\n");
    const first = await world.live([...firstInstall(world, release), "--allow-device", "i2c", "--lowest-port=80"]);
    assertEquals([first.code, first.err], [0, ""]);
    assertStringIncludes((await world.live(firstInstall(world, release))).out, "Nothing to change\n");
    await world.live(["--from", release, "--allow-device", "/dev/zigbee"]);
    assertEquals(await grants(), ["640 /dev/i2c-*\n/dev/zigbee\n", "644 80\n", "active"]);
    await world.live(["--from", release, "--allow-device", "usb", "--allow-device", "none"]);
    assertEquals(await grants(), ["640 /dev/bus/usb\n", "644 80\n", "active"]);
    await world.live(["--uninstall"]);
    assertEquals(await grants(), [undefined, "644 1024\n", "inactive"]);
    assertEquals(Object.keys(await world.tree()).filter((path) => /allow|\.rules$|\.conf$/.test(path)), []);
  }));

Deno.test("install.sh --root leaves grants to the image's boot, and names the helpers that Podman lacks", () =>
  InstallSandbox.use(async (world) => {
    for (const name of ["podman", "newuidmap", "slirp4netns", "nft"]) {
      await world.write(world.device(`/usr/bin/${name}`), "");
    }
    await world.write(
      world.device("/var/lib/dpkg/status"),
      "Package: podman\nVersion: 4.3.1+ds1-8\n\nPackage: sed\nVersion: 5\n",
    );
    const args = [...firstInstall(world, await world.release("1.0.0")), "--root", world.root];
    const { code, err } = await world.run([
      ...args,
      "--allow-device",
      "/dev/serial/by-id/stick",
      "--lowest-port",
      "53",
    ]);
    assertEquals([code, err.match(/the \S+ package/g)], [0, [
      "the iptables package",
      "the aardvark-dns package",
      "the catatonit package",
    ]]);
    const tree = await world.tree();
    assertEquals(tree[SYSCTL], "644 net.ipv4.ip_unprivileged_port_start = 53\n");
    assertStringIncludes(tree["/etc/udev/rules.d/99-harmony-fleet.rules"] ?? "", 'SYMLINK=="serial/by-id/stick|');
    assert("/etc/systemd/system/multi-user.target.wants/fleet-allow-devices.service" in tree);
    assertEquals(await world.orders(), []);
  }));

Deno.test("install.sh refuses a grant that is no class, no path below /dev or no low port", () =>
  InstallSandbox.use(async (world) => {
    const devices = ["modem", "/dev", "/dev/*", "/dev/../etc", '/dev/a"b', `/dev/${"a".repeat(124)}`];
    const ports = ["1025", "-1", "080"];
    for (
      const option of [
        ...devices.map((one) => `--allow-device=${one}`),
        ...ports.map((one) => `--lowest-port=${one}`),
      ]
    ) {
      const { code, err } = await world.live([option]);
      assertEquals([code, err.includes(": must be a ")], [64, true], option);
    }
  }));

Deno.test("install.sh allows exec and ports only when asked, and changes no other part of their file", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const allowedAfter = async (...options: string[]) => {
      const { code, err } = await world.live([...firstInstall(world, release), ...options]);
      assertEquals([code, err], [0, ""]);
      return await readPermissions(world.root);
    };
    assertEquals(await allowedAfter(), { exec: false, ports: [] });
    assertEquals(await allowedAfter("--allow-exec"), { exec: true, ports: [] });
    await world.write(world.device(PERMISSIONS_FILE), '\ufeff{"exec": true,\r\n"ports": [\r\n8080, 22]}\r\n');
    assertEquals(await allowedAfter(), { exec: true, ports: [8080, 22] });
    assertEquals(await allowedAfter("--allow-port=65535", "--allow-port=22"), { exec: true, ports: [22, 8080, 65535] });
    assertEquals(await allowedAfter("--no-exec", "--allow-port=1", "--allow-port=none"), { exec: false, ports: [1] });
    const tooMany = Array.from({ length: 32 }, (_, index) => `--allow-port=${index + 2}`);
    for (const options of [["--allow-port=65536"], ["--allow-port=22,80"], ["--allow-exec", "--uninstall"], tooMany]) {
      assertEquals((await world.live(["--from", release, ...options])).code, 64, options[0]);
    }
  }));

Deno.test("install.sh remembers the trial of upgrades, and uninstalls its guard only between trials", () =>
  InstallSandbox.use(async (world) => {
    const release = await world.release("1.0.0");
    const isOnAfter = async (...options: string[]) => {
      const { code, err } = await world.live([...firstInstall(world, release), ...options]);
      assertEquals([code, err], [0, ""]);
      return "/etc/harmony-fleet/upgrade-trial" in await world.tree();
    };
    const results = [await isOnAfter("--upgrade-trial"), await isOnAfter(), await isOnAfter("--no-upgrade-trial")];
    assertEquals(results, [true, true, false]);
    assertEquals((await world.live(["--uninstall", "--upgrade-trial"])).code, 64);

    const guard = world.device("/etc/harmony-fleet-upgrade");
    await world.write(`${guard}/guard.sh`, upgradeGuardScript());
    await world.write(world.device("/.harmony-fleet-kept/usr/bin/su"), "");
    await world.write(`${guard}/record`, "state=system-trial\nverdict=pending\n");
    assertEquals((await world.live(["--uninstall"])).code, 4);
    await world.write(`${guard}/record`, "state=system-armed\nverdict=installed\n");
    await world.write(`${guard}/edits/task/etc/hosts`, "printer");
    const leftAfter = async (...options: string[]) => {
      const { code, err } = await world.live(options);
      assertEquals([code, err], [0, ""]);
      return Object.keys(await world.tree()).filter((path) => /fleet-(kept|upgrade)/.test(path));
    };
    const left = await leftAfter("--uninstall");
    const saved = "/etc/harmony-fleet-upgrade/edits/task/etc/hosts";
    assertEquals([left.includes(saved), left.filter((path) => !saved.startsWith(path))], [true, []]);
    assertEquals(await leftAfter("--uninstall", "--purge"), []);
  }));
