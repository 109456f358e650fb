import { assert, assertEquals } from "@std/assert";
import { randomBytes } from "node:crypto";
import { fullerDisk, measureDiskUse, separateStorage } from "../../../agent/reporting/disk_use.ts";
import { BINARIES_LISTED_MAX, binariesBytes, freeBytes, gatherVitals } from "../../../agent/reporting/vitals.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { silentLogger } from "../../../lib/log.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { inTempDir } from "../../../testing/temp_files.ts";

Deno.test("binariesBytes() sums only files, up to its limit", () =>
  inTempDir(async (directory) => {
    await Deno.mkdir(`${directory}/d`);
    // The directory itself counts as one of the listed names.
    for (let index = 1; index < BINARIES_LISTED_MAX - 1; index++) Deno.writeTextFileSync(`${directory}/${index}`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX - 2);
    Deno.writeTextFileSync(`${directory}/at-limit`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX - 1);
    await Deno.remove(`${directory}/d`);
    Deno.writeTextFileSync(`${directory}/instead`, "x");
    Deno.writeTextFileSync(`${directory}/one-more`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX);
    assertEquals(binariesBytes(`${directory}/none`), null);
  }));

Deno.test("gatherVitals() leaves out what cannot be read", () =>
  inTempDir(async (root) => {
    await Deno.mkdir(`${root}/usr`);
    const unknown = { clockSkewMs: null, restarts: undefined, credentialsExpireAt: undefined, loginInClear: false };
    const { freeBytes: free, rssBytes, ...rest } = gatherVitals({ root, paths: managedPaths(root), ...unknown });
    assertEquals(Object.keys(free), ["/usr"]);
    assert((free["/usr"] ?? 0) > 0 && (rssBytes ?? 0) > 0);
    assertEquals(rest, {});
    assertEquals(freeBytes(`${root}/none`), null);
  }));

Deno.test("fullerDisk() counts the share in use as df does", async () => {
  const { stdout } = await new Deno.Command("df", { args: ["--output=pcent,ipcent", "/usr", "/var"] }).output();
  const percents = new TextDecoder().decode(stdout).match(/\d+/g)?.map(Number) ?? [];
  assert(Math.abs((fullerDisk("")?.percent ?? NaN) - Math.max(...percents)) <= 1);
  assertEquals(fullerDisk("/nonexistent"), null);
});

Deno.test("measureDiskUse() counts as other what Podman cannot tell, or keeps on another disk", () =>
  inTempDir(async (root) => {
    const mib = 1_024 * 1_024;
    for (const [folder, sizeMiB] of [["var/log/journal/id", 3], ["agents", 2], ["userdata", 1]] as const) {
      await Deno.mkdir(`${root}/${folder}`, { recursive: true });
      await Deno.writeFile(`${root}/${folder}/file`, randomBytes(sizeMiB * mib));
    }
    const space = { root, images: 10 * mib, volumes: 20 * mib, containers: 0, logFolders: [`${root}/userdata`] };
    const measure = (podman: () => Promise<typeof space>) =>
      measureDiskUse({ mount: "/var", usedBytes: 100 * mib, percent: 95 }, {
        root,
        binariesDirectory: `${root}/agents`,
        podman,
        log: silentLogger,
      });
    assertEquals(await measure(async () => space), {
      mount: "/var",
      images: 10,
      volumes: 20,
      logs: 4,
      agents: 2,
      other: 64,
    });
    for (const podman of [() => Promise.reject(new Error("it hangs")), async () => ({ ...space, root: "/proc" })]) {
      assertEquals(await measure(podman), { mount: "/var", logs: 3, agents: 2, other: 95 });
    }
  }));

const cannotMount = Deno.uid() !== 0 ||
  !new Deno.Command("unshare", { args: ["--mount", "true"] }).outputSync().success;

Deno.test({
  name: `a file system of Podman's own is reported as full without inodes${
    cannotMount ? " (skipped: needs root)" : ""
  }`,
  ignore: cannotMount,
  fn: () =>
    inTempDir(async (podmanFolder) => {
      await runProgram("mount", ["-t", "tmpfs", "-o", "size=500m,nr_inodes=100", "tmpfs", podmanFolder]);
      try {
        assertEquals([separateStorage("", podmanFolder), separateStorage("", "/var")], [podmanFolder, undefined]);
        const unknown = { clockSkewMs: null, restarts: undefined, credentialsExpireAt: undefined, loginInClear: false };
        const reported = () =>
          Object.values(gatherVitals({ root: "/none", paths: managedPaths(""), podmanFolder, ...unknown }).freeBytes);
        assertEquals(reported(), [500 * 1_024 * 1_024]);
        for (let name = 1; name < 100; name++) await Deno.writeTextFile(`${podmanFolder}/${name}`, "");
        assertEquals(reported(), [0]);
        const disk = fullerDisk("/none", podmanFolder);
        assert(disk?.percent === 100);
        const use = await measureDiskUse(disk, { root: "", binariesDirectory: "/usr", log: silentLogger });
        assertEquals(use, { mount: "/var", podmanDisk: true, inodesPct: 100, other: 0 });
      } finally {
        await runProgram("umount", [podmanFolder]);
      }
    }),
});
