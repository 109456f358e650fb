import { assertEquals, assertStringIncludes } from "@std/assert";
import {
  BOOT_FILES_GROWTH_PERCENT,
  bootFilesOf,
  type Space,
  SPACE_RESERVES,
  type SpacePath,
  spaceProblem,
} from "./space_rule.ts";

const MIB = 1_024 * 1_024;
const { rootBytes, varBytes, bootBytes } = SPACE_RESERVES;
const NOTHING = { archiveBytes: 0, downloadBytes: 0, kernels: 0 };
const PLENTY = 10 * rootBytes;

function one(path: SpacePath, freeBytes: number, device = 1): Space {
  return { path, freeBytes, device };
}

/** Whether it fits with one byte less than needed, with what is needed, and with one more. */
function around(neededBytes: number, fits: (freeBytes: number) => boolean): boolean[] {
  return [-1, 0, 1].map((bytes) => fits(Math.ceil(neededBytes) + bytes));
}

const AT_LIMIT = [false, true, true];

Deno.test("spaceProblem() applies its limits on a disk with one file system", () => {
  const whole = (freeBytes: number) =>
    (["/", "/usr", "/var", "/var/cache/apt/archives", "/boot"] as const).map((path) => one(path, freeBytes));
  const needed = rootBytes + varBytes;
  assertEquals(around(needed, (bytes) => spaceProblem(whole(bytes)) === undefined), AT_LIMIT);
  // Five times the archives unpacked, also those that are there, and the ones that are not.
  const load = { ...NOTHING, archiveBytes: 100, downloadBytes: 40 };
  assertEquals(around(needed + 540, (bytes) => spaceProblem(whole(bytes), load) === undefined), AT_LIMIT);
});

Deno.test("spaceProblem() checks each file system for its own share", () => {
  const spaces = (varFree: number, bootFree: number) => [
    one("/", PLENTY, 1),
    one("/var", varFree, 2),
    one("/boot", bootFree, 3),
    one("/boot/firmware", bootFree, 3),
  ];
  assertEquals(around(varBytes, (bytes) => spaceProblem(spaces(bytes, PLENTY)) === undefined), AT_LIMIT);
  // No kernel is found there: a usual one is asked for.
  assertEquals(around(bootBytes, (bytes) => spaceProblem(spaces(PLENTY, bytes)) === undefined), AT_LIMIT);
  assertStringIncludes(spaceProblem(spaces(PLENTY, bootBytes - 1)) ?? "", "/boot: ");
});

/** As large as Debian makes them where a graphics card needs its firmware early. */
const PRESENT = { kernelBytes: 8 * MIB, initrdBytes: 84 * MIB };

Deno.test("spaceProblem() requires boot space for each new kernel plus one ramdisk", () => {
  const fits = (kernels: number) => (freeBytes: number) =>
    spaceProblem([one("/", PLENTY), { ...one("/boot", freeBytes, 2), boot: PRESENT }], { ...NOTHING, kernels }) ===
      undefined;
  const needed = (kernels: number) => (kernels * 92 + 84) * MIB * (100 + BOOT_FILES_GROWTH_PERCENT) / 100;
  for (const kernels of [0, 1, 2]) assertEquals(around(needed(kernels), fits(kernels)), AT_LIMIT, `${kernels}`);
  // A kernel without a ramdisk, and none that comes: nothing is written.
  const bare = { ...one("/boot", 0, 2), boot: { kernelBytes: 8 * MIB, initrdBytes: 0 } };
  assertEquals(spaceProblem([one("/", PLENTY), bare]), undefined);
});

Deno.test("spaceProblem() counts kernels against a root that holds them, and a Raspberry Pi's boot partition", () => {
  const load = { ...NOTHING, kernels: 1 };
  const needed = (84 + 8 + 84) * MIB * (100 + BOOT_FILES_GROWTH_PERCENT) / 100;
  const spaces = (rootFree: number, firmwareFree: number): Space[] => [
    one("/", rootFree),
    { ...one("/boot", rootFree), boot: PRESENT },
    { ...one("/boot/firmware", firmwareFree, 2), boot: PRESENT },
  ];
  const fits = (rootFree: number, firmwareFree: number) =>
    spaceProblem(spaces(rootFree, firmwareFree), load) === undefined;
  assertEquals(around(rootBytes + needed, (bytes) => fits(bytes, PLENTY)), AT_LIMIT);
  assertEquals(around(needed, (bytes) => fits(PLENTY, bytes)), AT_LIMIT);
  assertStringIncludes(spaceProblem(spaces(PLENTY, needed - 1), load) ?? "", "/boot/firmware: ");
});

Deno.test("bootFilesOf() picks the largest file of each kind, by Debian and Raspberry Pi names", () => {
  const files = (sizes: Readonly<Record<string, number>>) =>
    bootFilesOf(Object.entries(sizes).map(([name, sizeBytes]) => ({ name, sizeBytes })));
  assertEquals(
    files({
      "vmlinuz-6.1.0-28-amd64": 8,
      "vmlinuz-6.1.0-30-amd64": 9,
      "initrd.img-6.1.0-28-amd64": 84,
      "initrd.img-6.1.0-30-amd64": 40,
      "System.map-6.1.0-30-amd64": 1,
      "config-6.1.0-30-amd64": 2,
      "grub": 0,
    }),
    { kernelBytes: 12, initrdBytes: 84 },
  );
  const pi = { "kernel8.img": 9, "kernel_2712.img": 10, "initramfs8": 12, "initramfs_2712": 22, "start4.elf": 99 };
  assertEquals(files(pi), { kernelBytes: 10, initrdBytes: 22 });
  assertEquals([files({}), files({ "grub": 0, "bootcode.bin": 5 })], [undefined, undefined]);
});
