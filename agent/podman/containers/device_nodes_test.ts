import { assertEquals } from "@std/assert";
import { wasRemoved } from "./device_nodes.ts";

/** Go's bits for a character device. */
const CHARACTER_DEVICE = 0x4200000;
const at = (seconds: number) => new Date(seconds * 1_000).toISOString();

Deno.test("a device node counts as removed only if it has no permissions", () => {
  const node = (mode: number) =>
    wasRemoved({ size: 0, mode: CHARACTER_DEVICE | mode, mtime: at(0), isDir: false }, 1, 2);
  assertEquals([0, 0o600, 0o660].map(node), [true, false, false]);
});

Deno.test("a folder counts as removed only if it has become empty during the container's run", () => {
  const folder = (size: number, changedS: number) =>
    wasRemoved({ size, mode: 0o755, mtime: at(changedS), isDir: true }, 100, 200_000);
  assertEquals([folder(40, 150), folder(60, 150), folder(40, 50), folder(40, 250)], [true, false, false, false]);
});
