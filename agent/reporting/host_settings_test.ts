import { assertEquals } from "@std/assert";
import { readHostSettings } from "./host_settings.ts";

Deno.test("readHostSettings() follows the files in /etc, and falls back to the kernel's name and UTC", () => {
  const root = Deno.makeTempDirSync();
  try {
    Deno.mkdirSync(`${root}/etc`);
    assertEquals(readHostSettings(root, "dhcp-9"), { hostName: "dhcp-9", timeZone: "UTC" });
    Deno.writeTextFileSync(`${root}/etc/hostname`, "\ufeff# the shop's\r\ntill-7\r\n");
    Deno.symlinkSync("../usr/share/zoneinfo/Europe/Berlin", `${root}/etc/localtime`);
    assertEquals(readHostSettings(root, "dhcp-9"), { hostName: "till-7", timeZone: "Europe/Berlin" });
    Deno.removeSync(`${root}/etc/localtime`);
    Deno.writeTextFileSync(`${root}/etc/localtime`, "TZif");
    assertEquals(readHostSettings(root).timeZone, undefined);
    Deno.writeTextFileSync(`${root}/etc/timezone`, "America/Toronto\n");
    assertEquals(readHostSettings(root).timeZone, "America/Toronto");
  } finally {
    Deno.removeSync(root, { recursive: true });
  }
});
