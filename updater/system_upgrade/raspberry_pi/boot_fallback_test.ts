import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { loadSystem } from "../../../testing/fakes/raspberry_pi_boot_loader.ts";
import type { UnitCommand } from "../ports.ts";
import { PiBootFallback } from "./boot_fallback.ts";

const { signal } = new AbortController();
const CARD = "boot/firmware";
const CONFIG = `${CARD}/config.txt`;
const CUSTOM = "etc/default/raspi-firmware-custom";

/** An empty PE header, which the boot loader accepts. */
const HEADER = "\0".repeat(64);
const kernel = (name: string) => HEADER + name;

const COMMON = {
  "etc/default/raspi-firmware": "",
  [`${CARD}/bcm2711-rpi-4-b.dtb`]: "tree",
  [`${CARD}/bcm2712-rpi-5-b.dtb`]: "tree",
  [`${CARD}/cmdline.txt`]: "root=here\n",
  [`${CARD}/overlays/README`]: "overlays",
  [`${CARD}/start4.elf`]: "firmware",
};
const PI_OS = {
  ...COMMON,
  "boot/vmlinuz-2+rpt-rpi-2712": kernel("new kernel"),
  [CONFIG]: "auto_initramfs=1\n[cm4]\notg_mode=1",
  [`${CARD}/kernel8.img`]: kernel("old v8"),
  [`${CARD}/initramfs8`]: "old initramfs",
  [`${CARD}/kernel_2712.img`]: kernel("old"),
  [`${CARD}/initramfs_2712`]: "old initramfs",
};
const DEBIAN = {
  ...COMMON,
  "boot/vmlinuz-1": kernel("old"),
  [CONFIG]: "upstream_kernel=1\nkernel=vmlinuz-1\ninitramfs initrd.img-1\n",
  [`${CARD}/vmlinuz-1`]: kernel("old"),
  [`${CARD}/initrd.img-1`]: "old initramfs",
};
const OLD = ["old", "old initramfs", "root=here"];

/** The adapter and its real scripts, on a folder. */
function device(files: Record<string, string>, { freeBytes = 1e6, partition = 2 } = {}) {
  const root = Deno.makeTempDirSync();
  const write = (more: Record<string, string>) => {
    for (const [path, text] of Object.entries(more)) {
      Deno.mkdirSync(`${root}/${path.replace(/[^/]*$/, "")}`, { recursive: true });
      Deno.writeTextFileSync(`${root}/${path}`, text);
    }
  };
  write({ ...files, "bin/sync": "#!/bin/sh\n" });
  // The real one would flush the whole disk of the machine that runs the tests.
  Deno.chmodSync(`${root}/bin/sync`, 0o755);
  const text = (bytes: Uint8Array | null) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes ?? undefined);
  const shutdown = { afterScripts: Infinity };
  const command: UnitCommand = async ([program, ...args]) => {
    if (shutdown.afterScripts-- <= 0) return { command: program, succeeded: true, exitCode: 0, stdout: "", lines: [] };
    const env = { PATH: `${root}/bin:/usr/bin:/bin` };
    const { success, code, stdout, stderr } = await new Deno.Command(program, { args, env }).output();
    return { command: program, succeeded: success, exitCode: code, stdout: text(stdout), lines: [text(stderr)] };
  };
  const spaces = [
    { path: "/boot", device: 1, freeBytes },
    { path: "/boot/firmware", device: partition, freeBytes, boot: { kernelBytes: 100, initrdBytes: 0 } },
  ] as const;
  const host = { spaces: () => Promise.resolve(spaces) };
  const bytesOf = (path: string) => osFileSystem.readFile(`${root}/${path}`, 1e6);
  return {
    root,
    write,
    shutdown,
    fallback: new PiBootFallback({ fs: osFileSystem, log: silentLogger, command, host, root }),
    read: async (path: string) => text(await bytesOf(path)),
    list: async (path: string) => (await osFileSystem.list(`${root}/${path}`)).toSorted(),
    async boots(model: "pi4" | "pi5" = "pi5") {
      const system = await loadSystem((path) => bytesOf(`${CARD}/${path}`), model);
      return [text(system.kernel.subarray(HEADER.length)), text(system.initramfs), system.commandLine];
    },
    [Symbol.dispose]: () => Deno.removeSync(root, { recursive: true }),
  };
}

Deno.test("Raspberry Pi OS boots the first copy on either model until the release, which completes torn files", async () => {
  using pi = device(PI_OS);
  assertEquals(await pi.fallback.activate(signal), { active: true });
  assertEquals(await pi.read(`${CARD}/fleet-fallback/overlays/README`), "overlays");
  pi.write({ [`${CARD}/kernel_2712.img`]: kernel("new k"), [`${CARD}/initramfs8`]: "" });
  await pi.fallback.activate(signal);
  assertEquals([await pi.boots(), await pi.boots("pi4")], [OLD, OLD.with(0, "old v8")]);

  await pi.fallback.release(signal);
  assertEquals([await pi.fallback.isActive(), await pi.boots()], [false, OLD.with(0, "new kernel")]);
});

Deno.test("Debian's fallback outlives a regenerated config.txt, and a copy lost to a power cut is made again", async () => {
  using pi = device({ ...DEBIAN, [CUSTOM]: "gpu_mem=64\n" });
  await pi.fallback.activate(signal);
  pi.write({
    "boot/vmlinuz-2": kernel("new"),
    [`${CARD}/vmlinuz-2`]: kernel("???"),
    [`${CARD}/initrd.img-2`]: "new initramfs",
    [CONFIG]: `kernel=vmlinuz-2\ninitramfs initrd.img-2\n${await pi.read(CUSTOM)}\n`,
  });
  assertEquals(await pi.boots(), OLD);
  await pi.fallback.release(signal);
  assertEquals([await pi.boots(), await pi.read(CUSTOM)], [["new", "new initramfs", "root=here"], "gpu_mem=64\n"]);
});

Deno.test("the release repairs files that are missing, short or zeroed, and keeps a site's own", async () => {
  const tree = "bcm2712-rpi-5-b.dtb";
  const piOs = { ...PI_OS, "boot/vmlinuz-10+rpt-rpi-2712": "", "boot/initrd.img-10+rpt-rpi-2712": "whole" };
  const debian = { ...DEBIAN, [`usr/lib/linux-image-1/broadcom/${tree}`]: "whole" };
  const cases = [
    [piOs, "initramfs_2712", null, "whole"],
    [piOs, "initramfs_2712", "wh\0\0\0", "whole"],
    [piOs, "initramfs_2712", "own", "own"],
    [piOs, "initramfs_2712", "whole and more", "whole and more"],
    [piOs, tree, "", "tree"],
    [debian, tree, "who", "whole"],
    [debian, "vmlinuz-1", null, kernel("old")],
    [debian, "cmdline.txt", "", "root=here\n"],
  ] as const;
  for (const [files, name, found, expected] of cases) {
    using pi = device(files);
    await pi.fallback.activate(signal);
    if (found === null) await Deno.remove(`${pi.root}/${CARD}/${name}`);
    else pi.write({ [`${CARD}/${name}`]: found });
    await pi.fallback.release(signal);
    assertEquals(await pi.read(`${CARD}/${name}`), expected, `${name}: ${found}`);
  }
});

Deno.test("a kernel that an earlier apt left torn is completed before it is copied", async () => {
  using pi = device({ ...PI_OS, [`${CARD}/kernel_2712.img`]: kernel("new k") });
  await pi.fallback.activate(signal);
  assertEquals(await pi.boots(), OLD.with(0, "new kernel"));
});

Deno.test("Debian does not stay on its old kernel when someone deletes only the os_prefix line", async () => {
  using pi = device(DEBIAN);
  await pi.fallback.activate(signal);
  for (const path of [CONFIG, CUSTOM]) pi.write({ [path]: (await pi.read(path)).replace(/os_prefix.*\n/, "") });
  assert(await pi.fallback.isActive());
  await pi.fallback.release(signal);
  assertEquals([await pi.read(CONFIG), await pi.read(CUSTOM)], [DEBIAN[CONFIG], ""]);
});

Deno.test("a shutdown before any write leaves a card that boots, and the next run leaves no trace", async () => {
  for (const [files, scripts] of [[PI_OS, 7], [DEBIAN, 8]] as const) {
    for (let point = 0; point < scripts; point++) {
      using pi = device(files);
      const snapshot = () => Promise.all([pi.list(CARD), pi.list("etc/default"), pi.read(CONFIG)]);
      const before = await snapshot();
      pi.shutdown.afterScripts = point;
      const error = await assertRejects(
        () => pi.fallback.activate(signal).then(() => pi.fallback.release(signal)),
        FleetError,
      );
      assertEquals([error.code, await pi.boots()], ["E_FS_EINTR", OLD]);
      pi.shutdown.afterScripts = Infinity;
      await pi.fallback.activate(signal);
      assertStringIncludes(await pi.read(CONFIG), "os_prefix=");
      await pi.fallback.release(signal);
      assertEquals(await snapshot(), before);
    }
  }
});

Deno.test("config.txt comes back byte for byte, however it was saved", async () => {
  for (
    const config of [
      "",
      "#".repeat(15_360),
      "a=1",
      "a=1\n\n",
      "\ufeff# Küche €\r\na=1\r\n",
      "#os_prefix=fleet-fallback/\n",
    ]
  ) {
    using pi = device({ ...PI_OS, [CONFIG]: config });
    assertEquals([await pi.fallback.isActive(), await pi.fallback.activate(signal)], [false, { active: true }]);
    await pi.fallback.release(signal);
    assertEquals(await pi.read(CONFIG), config);
  }
});

Deno.test("lines that someone adds after the updater's stay in effect, also with Windows line endings", async () => {
  using pi = device(PI_OS);
  await pi.fallback.activate(signal);
  pi.write({ [CONFIG]: `${await pi.read(CONFIG)}kernel=kernel8.img\n`.replaceAll("\n", "\r\n") });
  await pi.fallback.release(signal);
  assert(!(await pi.read(CONFIG)).includes("fleet"));
  assertEquals(await pi.boots(), OLD.with(0, "old v8"));
});

Deno.test("the copy has the files that an included file names, and is made again if someone deletes it", async () => {
  const own = { [`${CARD}/Mine.img`]: "", [`${CARD}/a.gz`]: "", [`${CARD}/b.gz`]: "" };
  const included = "\ufeffkernel = mine.img \r\ninitramfs a.gz,b.gz followkernel\r\ninclude config.txt";
  using pi = device({ ...PI_OS, ...own, [CONFIG]: "include site.txt", [`${CARD}/site.txt`]: included });
  await pi.fallback.activate(signal);
  await Deno.remove(`${pi.root}/${CARD}/fleet-fallback`, { recursive: true });
  await pi.fallback.activate(signal);
  const copied = await pi.list(`${CARD}/fleet-fallback`);
  const left = (await pi.list(CARD)).filter((name) => !copied.includes(name));
  assertEquals(left, ["config.txt", "site.txt", "start4.elf"]);
});

Deno.test("a card that cannot have a fallback is left alone, and the risk names the cause", async () => {
  const cases: [Record<string, string>, RegExp][] = [
    [{ ...PI_OS, [CONFIG]: "[pi4]\nos_prefix=current/" }, /with os_prefix/],
    [{ ...PI_OS, [CONFIG]: "#".repeat(15_361) }, /has 15361 bytes, the limit is 15360/],
    [{ ...PI_OS, [CONFIG]: "boot_ramdisk=1" }, /with boot_ramdisk/],
    [{ ...PI_OS, [`${CARD}/AUTOBOOT.TXT`]: "" }, /with autoboot.txt/],
    [{ ...PI_OS, [CONFIG]: "kernel=/kernel8.img" }, /names \/kernel8.img/],
    [{ ...DEBIAN, [`${CARD}/upstream/vmlinuz-1`]: "" }, /with upstream_kernel/],
    [{ ...DEBIAN, [CONFIG]: "kernel=u-boot.bin" }, /neither/],
    [{ "boot/config.txt": "", "boot/start.elf": "" }, /before Raspberry Pi OS 12/],
  ];
  for (const [files, risk] of cases) {
    using pi = device(files);
    pi.shutdown.afterScripts = 0;
    assertMatch((await pi.fallback.activate(signal)).risk ?? "", risk);
    await pi.fallback.release(signal);
  }
});

Deno.test("the copy needs its own size plus the space for two new kernels", async () => {
  const copied = Object.entries(PI_OS).filter(([path]) => /firmware\/(?!config|start)/.test(path));
  const neededBytes = copied.reduce((bytes, [, text]) => bytes + text.length, 220 + 2 * "old initramfs".length);
  for (const freeBytes of [neededBytes - 1, neededBytes, neededBytes + 1]) {
    using pi = device(PI_OS, { freeBytes });
    const risk = `no fallback: /boot/firmware has ${freeBytes} bytes free and needs ${neededBytes}`;
    assertEquals(
      await pi.fallback.activate(signal),
      freeBytes < neededBytes ? { active: false, risk } : { active: true },
    );
  }
});

Deno.test("risks depend on the model, the layout and the packages; other machines have none", async () => {
  const upgraded = [{ name: "raspi-firmware" }, { name: "linux-image-rpi-v8" }, { name: "linux-image-6.1-rpi-v8" }];
  const plan = { upgraded, installed: [], removed: [], kept: [], keptCount: 0 };
  const modules = "linux-image-6.1-rpi-v8 replaces the modules of an installed kernel";
  using pi = device(PI_OS);
  assertEquals(await pi.fallback.risksOf(plan), ["raspi-firmware overwrites the GPU firmware in place", modules]);
  pi.write({ "sys/firmware/devicetree/base/compatible": "raspberrypi,5-model-b\0brcm,bcm2712\0" });
  assertEquals(await pi.fallback.risksOf(plan), [modules]);
  using debian = device(DEBIAN);
  assertEquals(await debian.fallback.risksOf({ ...plan, upgraded: [] }), [
    "Debian's kernel hook rewrites config.txt in place",
  ]);
  using pc = device(DEBIAN, { partition: 1 });
  assertEquals([await pc.fallback.risksOf(plan), await pc.fallback.activate(signal)], [[], { active: false }]);
});
