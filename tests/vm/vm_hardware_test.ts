import { assert, assertEquals } from "@std/assert";
import { machineCommand } from "./vm_hardware.ts";

Deno.test("machineCommand() runs the architecture's emulator with its board, console and ports", () => {
  const parts = { disk: "/disk.img", kernel: "/vmlinuz", ports: [[4000, 22], [4001, 23]] } as const;
  for (
    const [arch, program, board, console] of [
      ["x86_64", "qemu-system-x86_64", "q35", "ttyS0"],
      ["aarch64", "qemu-system-aarch64", "virt", "ttyAMA0"],
    ] as const
  ) {
    const words = machineCommand({ arch, ...parts });
    assertEquals([words[0], words[words.indexOf("-machine") + 1]], [program, board]);
    assert(words.at(-1)?.includes(` console=${console} `));
    const network = "user,id=net,hostfwd=tcp:127.0.0.1:4000-:22,hostfwd=tcp:127.0.0.1:4001-:23";
    assert(words.includes(network), words.join(" "));
  }
});

Deno.test("machineCommand() leaves the boot to the firmware if it is given no kernel", () => {
  const parts = { arch: "x86_64", disk: "/disk.img", ports: [] } as const;
  const direct = ["-bios", "-kernel", "-append"];
  assertEquals(machineCommand(parts).filter((word) => direct.includes(word)), []);
  assertEquals(machineCommand({ ...parts, firmware: "/OVMF.fd" }).slice(-2), ["-bios", "/OVMF.fd"]);
  assertEquals(machineCommand({ ...parts, kernel: "/vmlinuz" }).filter((word) => direct.includes(word)), direct);
});
