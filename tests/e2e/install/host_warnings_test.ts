import { assertEquals } from "@std/assert";
import { firstInstall, InstallSandbox } from "./install_sandbox.ts";

const CMDLINE = "/boot/firmware/cmdline.txt";
const TOPICS_REGEXP = /unattended-upgrades is on|SELinux is enforcing|Podman is older than 4|cgroup_enable=memory .*/g;
const MEMORY_ADVICE = `cgroup_enable=memory to the end of the kernel's command line in ${CMDLINE}, and reboot`;

/** Installs with these files on the device, and returns what the installer warns of. */
async function warnings(world: InstallSandbox, args: string[], files: Record<string, string>): Promise<string[]> {
  for (const [path, text] of Object.entries(files)) await world.write(world.device(path), text);
  const { code, err } = await world.run([...args, "--root", world.root]);
  assertEquals(code, 0, err);
  return err.match(TOPICS_REGEXP) ?? [];
}

Deno.test("install.sh warns of SELinux, Podman 3 and a kernel without the memory controller", () =>
  InstallSandbox.use(async (world) => {
    await world.addPodman();
    const args = [...firstInstall(world, await world.release("1.0.0")), "--live"];
    const device = (enforce: string, podman: string, controllers: string) => ({
      [CMDLINE]: "rootwait\n",
      "/sys/fs/selinux/enforce": enforce,
      "/var/lib/dpkg/status": `Package: podman\nVersion: ${podman}\n`,
      "/sys/fs/cgroup/cgroup.controllers": controllers,
    });
    assertEquals(await warnings(world, args, device("1", "3.0.1", "cpuset cpu io pids\n")), [
      "SELinux is enforcing",
      "Podman is older than 4",
      MEMORY_ADVICE,
    ]);
    assertEquals(await warnings(world, args, device("0", "4.3.1", "cpuset cpu io memory pids\n")), []);
  }));

Deno.test("install.sh --root reads from an image's files whether it will boot with SELinux or the memory controller", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await world.release("1.0.0"));
    const image = (selinux: string, cmdline: string) => ({
      "/usr/bin/podman": "",
      "/etc/rpi-issue": "Raspberry Pi reference\n",
      "/etc/selinux/config": `# SELINUX=enforcing\nSELINUX=${selinux}\n`,
      [CMDLINE]: cmdline,
    });
    assertEquals(await warnings(world, args, image("enforcing", "rootwait\n")), [
      "SELinux is enforcing",
      MEMORY_ADVICE,
    ]);
    assertEquals(await warnings(world, args, image("permissive", "rootwait cgroup_enable=memory\n")), []);
  }));

Deno.test("install.sh warns of unattended-upgrades only while it is installed and turned on", () =>
  InstallSandbox.use(async (world) => {
    const args = firstInstall(world, await world.release("1.0.0"));
    const setting = (file: string, days: number) => ({
      [`/etc/apt/apt.conf.d/${file}`]: `APT::Periodic::Unattended-Upgrade "${days}";\n`,
    });
    assertEquals(await warnings(world, args, setting("20auto-upgrades", 1)), []);
    assertEquals(await warnings(world, args, { "/usr/bin/unattended-upgrade": "" }), ["unattended-upgrades is on"]);
    assertEquals(await warnings(world, args, setting("99site", 0)), []);
  }));
