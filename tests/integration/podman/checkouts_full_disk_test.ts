/** The rollback of a checkout on a real Podman whose disk is full. */
import { assertEquals } from "@std/assert";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { DiskReserve } from "../../../agent/podman/disk/disk_reserve.ts";
import { readDiskSpace } from "../../../agent/podman/disk/disk_space.ts";
import { ReserveLoans } from "../../../agent/podman/disk/reserve_loans.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { FILES_MAX } from "../../../contracts/containers/container_settings.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { canRun, runProgram } from "../../../testing/run_program.ts";
import { releaseOf, rollbackTo, SHOP_ID, SITE } from "../../../testing/samples/checkout_samples.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const canMount = () => canRun("unshare", ["--mount", "mount", "-t", "tmpfs", "tmpfs", "/mnt"]);
const missing = await podmanMissing() ?? (canMount() ? undefined : "no tmpfs can be mounted");
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

/** Uses up the blocks and the inodes of a folder's disk. */
function fill(folder: string): void {
  const free = () => readDiskSpace(folder)?.free ?? { bytes: 0, inodes: 0 };
  mkdirSync(folder);
  writeFileSync(`${folder}/blocks`, new Uint8Array(free().bytes));
  for (let left = free().inodes; left > 0; left--) writeFileSync(`${folder}/${left}`, "");
  assertEquals(free(), { bytes: 0, inodes: 0 });
}

for (const count of [2, 2 * FILES_MAX]) {
  Deno.test({
    name: `Podman: on a full disk, a rollback restores ${count} edits and saves the failed release's${skipped}`,
    ignore: missing !== undefined,
    fn: async () => {
      await using stack = new AsyncDisposableStack();
      const { dir: disk } = stack.use(await tempFolder());
      await runProgram("mount", ["-t", "tmpfs", "-o", "size=96m,nr_inodes=5000", "tmpfs", disk]);
      stack.defer(async () => void await runProgram("umount", ["--lazy", disk]));
      const service = stack.adopt(await PodmanService.start(disk), (service) => service.close());
      const freezer = { freeze: () => Promise.resolve(), thaw: () => Promise.resolve(true) };
      const reserve = new DiskReserve(`${disk}/reserve`);
      const loans = stack.use(new ReserveLoans({ reserve, freezer, clock: systemClock, log: silentLogger }));
      await loans.refill(disk);
      const { checkouts } = new PodmanEngine(service.socket, { loans });

      // Each file has a folder of its own, which its saved copy needs too.
      const paths = Array.from({ length: count }, (_, index) => `dashboard-of-production-line-${index}/settings.json`);
      const filesOf = (text: string) => Object.fromEntries(paths.map((path) => [path, text]));
      const volume = `${service.directory}/root/volumes/${SITE}`;
      const writeAll = (text: string) => paths.forEach((path) => writeFileSync(`${volume}/_data/${path}`, text));
      const textsOf = (files: string[]) => files.map((file) => readFileSync(file, "utf8"));
      // Copied files stay as edits, which spares the first checkout the time to write its own.
      await service.podman("volume", "create", SITE);
      for (const path of paths) mkdirSync(dirname(`${volume}/_data/${path}`));
      writeAll("edit");
      writeFileSync(`${volume}/fleet-copied`, paths.map((path) => `./${path}\0`).join(""));
      await checkouts.apply(releaseOf(filesOf("1")));
      await checkouts.apply(releaseOf(filesOf("2")));
      writeAll("torn");
      fill(`${disk}/filler`);
      stack.defer(() => Deno.remove(`${disk}/filler`, { recursive: true }));

      await checkouts.apply(rollbackTo(filesOf("1")));
      assertEquals(textsOf(paths.map((path) => `${volume}/_data/${path}`)), paths.map(() => "edit"));
      const saved = checkouts.savedEdits(SITE, SHOP_ID).map(({ path }) => `${volume}.saved-edits/_data/3${path}`);
      assertEquals(textsOf(saved), paths.map(() => "torn"));
    },
  });
}
