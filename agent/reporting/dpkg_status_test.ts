import { assertEquals } from "@std/assert";
import { findProgram } from "../../testing/find_program.ts";
import { dpkgStanza } from "../../testing/samples/package_lists.ts";
import { packageListOf } from "./dpkg_status.ts";

function sources(stanzas: readonly string[], release = "custom", build = "#1 SMP"): string {
  return packageListOf(stanzas.join(""), { release, build }).sources;
}

Deno.test("a list has each installed version of a source once, and no removed package", () => {
  const stanzas = [
    dpkgStanza("openssl", "3.0.15-1"),
    dpkgStanza("libssl3", "3.0.15-1", "openssl"),
    dpkgStanza("libssl1.1", "1.1.1w-0", "openssl"),
    dpkgStanza("bash", "5.2-2+b7", "bash (5.2-2)", "unpacked"),
    dpkgStanza("nginx", "1.22", undefined, "config-files"),
  ];
  assertEquals(sources(stanzas), "bash=5.2-2 linux= openssl=1.1.1w-0 openssl=3.0.15-1");
});

Deno.test("Debian's kernel counts by the one that runs, even after an upgrade that kept its release", () => {
  const stanzas = [
    dpkgStanza("linux-image-6.1.0-25-amd64", "6.1.106-3", "linux-signed-amd64 (6.1.106+3)"),
    dpkgStanza("linux-image-6.1.0-26-amd64", "6.1.112-1", "linux-signed-amd64 (6.1.112+1)"),
    dpkgStanza("linux-image-amd64", "6.1.112-1", "linux-signed-amd64 (6.1.112+1)"),
    dpkgStanza("linux-libc-dev", "6.1.112-1", "linux"),
    dpkgStanza("linux-base", "4.9"),
  ];
  assertEquals(sources(stanzas, "6.1.0-25-amd64"), "linux-base=4.9 linux=6.1.106-3");
  assertEquals(sources(stanzas, "6.1.0-26-amd64"), "linux-base=4.9 linux=6.1.112-1");
  const build = "#1 SMP PREEMPT_DYNAMIC Debian 6.1.106-1 (2024-08-26)";
  assertEquals(sources(stanzas, "6.1.0-25-amd64", build), "linux-base=4.9 linux=6.1.106-1");
});

Deno.test("an Ubuntu kernel also counts under its own source, and one without a package is unknown", () => {
  const stanzas = [
    dpkgStanza("linux-image-6.8.0-45-generic", "6.8.0-45.45", "linux-signed-hwe-6.8"),
    dpkgStanza("linux-modules-6.8.0-40-generic", "6.8.0-40.40", "linux-hwe-6.8"),
    dpkgStanza("linux-generic-hwe-22.04", "6.8.0.45.1", "linux-meta-hwe-6.8"),
  ];
  assertEquals(sources(stanzas, "6.8.0-45-generic"), "linux-hwe-6.8=6.8.0-45.45 linux=6.8.0-45.45");
  assertEquals(sources(stanzas), "linux-hwe-6.8= linux=");
});

const ignore = findProgram("dpkg-query") === null;
Deno.test(
  `dpkg-query agrees with this machine's list${ignore ? " (skipped: needs dpkg)" : ""}`,
  { ignore },
  async () => {
    const args = ["--show", "--showformat=${db:Status-Abbrev}${source:Package}=${source:Version}\n"];
    const { stdout } = await new Deno.Command("dpkg-query", { args }).output();
    const expected = new TextDecoder().decode(stdout).match(/(?<=^.[^nc].)\S+$/gm) ?? [];
    const found = sources([await Deno.readTextFile("/var/lib/dpkg/status")]).split(" ");
    const withoutKernels = (pairs: string[]) => new Set(pairs.filter((pair) => !pair.startsWith("linux")));
    assertEquals(withoutKernels(found), withoutKernels(expected));
  },
);
