import { assertEquals } from "@std/assert";
import { parseSimulation } from "./apt/parse_output.ts";
import {
  isProtected,
  kernelsIn,
  parseKernels,
  protectedRemovals,
  removableKernels,
  type UpgradePlan,
} from "./upgrade_plan.ts";

const NOTHING: UpgradePlan = { upgraded: [], installed: [], removed: [], kept: [], keptCount: 0 };

Deno.test("isProtected() recognizes the packages that a device depends on", () => {
  for (const name of ["udev", "systemd", "netplan.io", "linux-image-6.1.0-28-amd64", "openssh-server", "apt"]) {
    assertEquals(isProtected(name), true, name);
  }
  // Raspberry Pi OS, before and after its kernels became packages of their own.
  for (
    const name of [
      "linux-image-rpi-v8",
      "linux-image-rpi-2712",
      "linux-image-6.6.51+rpt-rpi-v8",
      "raspi-firmware",
      "raspberrypi-kernel",
      "raspberrypi-bootloader",
      "rpi-eeprom",
      "firmware-brcm80211",
      "raspberrypi-archive-keyring",
    ]
  ) {
    assertEquals(isProtected(name), true, name);
  }
  for (const name of ["vim", "systemd-container", "udevil", "linux-headers-amd64", "apt-utils"]) {
    assertEquals(isProtected(name), false, name);
  }
});

Deno.test("protectedRemovals() names the protected packages that are removed and not reinstalled", () => {
  const removed = ["udev", "vim", "udev", "podman"].map((name) => ({ name }));
  assertEquals(protectedRemovals({ ...NOTHING, removed }), ["udev", "podman"]);
  assertEquals(protectedRemovals({ ...NOTHING, removed, installed: [{ name: "podman", to: "2" }] }), ["udev"]);
  assertEquals(protectedRemovals(NOTHING), []);
});

/** What apt 2.6.1 says of the packages below, after a boot of 6.1.0-30. */
const UNUSED = `Reading package lists...
Building dependency tree...
Reading state information...
The following packages will be REMOVED:
  linux-headers-6.1.0-25-amd64 linux-headers-6.1.0-25-common
  linux-headers-6.1.0-26-amd64 linux-headers-6.1.0-26-common
  linux-image-6.1.0-25-amd64 linux-image-6.1.0-26-amd64 old-lib
0 upgraded, 0 newly installed, 7 to remove and 0 not upgraded.
Remv linux-headers-6.1.0-25-amd64 [6.1.106-3]
Remv linux-headers-6.1.0-25-common [6.1.106-3]
Remv linux-headers-6.1.0-26-amd64 [6.1.112-1]
Remv linux-headers-6.1.0-26-common [6.1.112-1]
Remv linux-image-6.1.0-25-amd64 [6.1.106-3]
Remv linux-image-6.1.0-26-amd64 [6.1.112-1]
Remv old-lib [1]
`;
const DEBIAN = `ii linux-base 4.12.1~deb12u1
ii linux-headers-6.1.0-25-amd64 6.1.106-3
ii linux-headers-6.1.0-25-common 6.1.106-3
ii linux-headers-6.1.0-26-amd64 6.1.112-1
ii linux-headers-6.1.0-26-common 6.1.112-1
rc linux-image-6.1.0-18-amd64 6.1.76-1
ii linux-image-6.1.0-25-amd64 6.1.106-3
ii linux-image-6.1.0-26-amd64 6.1.112-1
ii linux-image-6.1.0-28-amd64 6.1.119-1
ii linux-image-6.1.0-30-amd64 6.1.124-1
ii linux-image-amd64 6.1.124-1
ii linux-kbuild-6.1 6.1.124-1
`;

function unused(simulation: string): string[] {
  return parseSimulation(simulation)?.removed.map(({ name }) => name) ?? [];
}

function removable(running: string, listing: string, names: readonly string[]): string[] {
  return removableKernels(parseKernels(`${running}\n${listing}`), names);
}

Deno.test("removableKernels() selects only kernels that apt reports as unused", () => {
  assertEquals(removable("6.1.0-30-amd64", DEBIAN, unused(UNUSED)), [
    "linux-headers-6.1.0-25-amd64",
    "linux-headers-6.1.0-25-common",
    "linux-headers-6.1.0-26-amd64",
    "linux-headers-6.1.0-26-common",
    "linux-image-6.1.0-25-amd64",
    "linux-image-6.1.0-26-amd64",
  ]);
  assertEquals(removable("6.1.0-30-amd64", DEBIAN, []), []);
  assertEquals(removable("6.1.0-30-amd64", "", unused(UNUSED)), []);
});

Deno.test("removableKernels() keeps the running kernel and the newest one with their headers, whatever apt was told", () => {
  const all = parseKernels(`-\n${DEBIAN}`).packages.map(({ name }) => name);
  const images = (running: string) => removable(running, DEBIAN, all).filter((name) => name.includes("image"));
  assertEquals(images("6.1.0-30-amd64"), ["25", "26", "28"].map((abi) => `linux-image-6.1.0-${abi}-amd64`));
  assertEquals(images("6.1.0-26-amd64"), ["25", "28"].map((abi) => `linux-image-6.1.0-${abi}-amd64`));
  assertEquals(removable("6.1.0-26-amd64", DEBIAN, all).filter((name) => name.includes("headers-6.1.0-26")), []);
  // A container runs the kernel of its machine.
  assertEquals(images("6.12.9-host").length, 3);
});

Deno.test("removableKernels() treats a Raspberry Pi's two kernels as one, even if they are foreign", () => {
  // Kernels of 64 bits below programs of 32.
  const listing = ["6.6.31+rpt", "6.6.51+rpt", "6.12.25+rpt"].flatMap((release) =>
    ["rpi-v8", "rpi-2712"].map((board) => `ii linux-image-${release}-${board}:arm64 1:${release.slice(0, -4)}-1+rpt1`)
  ).concat("ii linux-image-rpi-v8:arm64 1:6.12.25-1+rpt1", "ii linux-image-rpi-2712:arm64 1:6.12.25-1+rpt1").join("\n");
  const all = parseKernels(`-\n${listing}`).packages.map(({ name }) => name.replace(":arm64", ""));
  assertEquals(removable("6.6.51+rpt-rpi-v8", listing, all), [
    "linux-image-6.6.31+rpt-rpi-v8:arm64",
    "linux-image-6.6.31+rpt-rpi-2712:arm64",
  ]);
});

Deno.test("removableKernels() keeps the newest kernel of another Pi model, even if it is old and unused", () => {
  const names = ["6.6.20+rpt-rpi-v8", "6.6.31+rpt-rpi-v8", "6.6.51+rpt-rpi-2712", "6.12.25+rpt-rpi-2712"]
    .map((release) => `linux-image-${release}`);
  const listing = names.map((name) => `ii ${name} 1:${/[0-9.]+/.exec(name)?.[0]}-1+rpt1`).join("\n");
  assertEquals(removable("6.12.25+rpt-rpi-2712", listing, names), [names[0], names[2]]);
});

Deno.test("removableKernels() finishes an interrupted removal, which apt no longer calls unused", () => {
  const cut = DEBIAN.replace("ii linux-image-6.1.0-25", "rH linux-image-6.1.0-25")
    .replace("ii linux-image-6.1.0-26", "pF linux-image-6.1.0-26").replace(
      "ii linux-image-6.1.0-28",
      "ri linux-image-6.1.0-28",
    );
  assertEquals(removable("6.1.0-30-amd64", cut, []), ["linux-image-6.1.0-25-amd64", "linux-image-6.1.0-26-amd64"]);
});

Deno.test("parseKernels() groups a kernel release's packages by name", () => {
  const names = [
    "linux-image-6.1.0-28-amd64",
    "linux-image-unsigned-6.8.0-40-generic",
    "linux-modules-extra-6.8.0-40-generic",
    "linux-modules-nvidia-535-6.8.0-40-generic",
    "linux-hwe-6.8-headers-6.8.0-40",
    "linux-headers-6.12.57+deb13-common",
    "linux-image-5.10.0-0.deb10.16-amd64",
  ];
  const others = ["linux-image-amd64", "linux-image-rpi-2712", "linux-base", "linux-kbuild-6.1", "linux-libc-dev"];
  const listing = [...names, ...others].map((name) => `ii ${name} 1`).join("\n");
  assertEquals(parseKernels(`-\n${listing}`).packages.map(({ name }) => name), names);
});

Deno.test("kernelsIn() counts the kernels that an upgrade brings", () => {
  const come = (...names: readonly string[]) => names.map((name) => ({ name, to: "2" }));
  const plan = { upgraded: [], installed: [], removed: [], kept: [], keptCount: 0 };
  assertEquals(kernelsIn(plan), 0);
  const installed = come("linux-image-6.1.0-30-amd64", "linux-headers-6.1.0-30-amd64", "lab-new");
  const upgraded = come("linux-image-amd64", "linux-image-6.1.0-28-amd64", "raspberrypi-kernel");
  assertEquals(kernelsIn({ ...plan, installed, upgraded }), 3);
});

Deno.test("a kernel that stays keeps its extra modules, and the running and the newest stay even if unused", () => {
  const names = (abi: number) => ["image", "modules-extra"].map((part) => `linux-${part}-6.8.0-${abi}-generic`);
  const lines = [1, 2, 3, 4].flatMap((abi) => names(abi).map((name) => `ii ${name} 6.8.0-${abi}`));
  const kernels = parseKernels(["6.8.0-2-generic", ...lines].join("\n"));
  const allButFirstImage = [1, 2, 3, 4].flatMap(names).slice(1);
  assertEquals(removableKernels(kernels, allButFirstImage), names(3));
});

Deno.test("an old kernel goes with its linux-binary and linux-base packages, and the metapackages stay", () => {
  const parts = ["base", "binary", "image", "modules"];
  const names = (patch: number) => parts.map((part) => `linux-${part}-7.0.${patch}+deb14-amd64`);
  const lines = [1, 2, 3].flatMap((patch) => names(patch).map((name) => `ii ${name} 7.0.${patch}-1`));
  const listing = [...lines, "ii linux-base 4.15", "ii linux-base-amd64 7.0.1-1"].join("\n");
  const all = [...[1, 2, 3].flatMap(names), "linux-base", "linux-base-amd64"];
  assertEquals(removable("7.0.2+deb14-amd64", listing, all), names(1));
});
