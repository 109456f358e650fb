/**
 * The installer checks a backup's keys before it has a fleetctl to ask, so both programs have that check. The installer
 * refuses bad keys. `fleetctl nats restore` restores no keys, and only warns that the installer would refuse.
 */
import { assertEquals } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { findKeysProblem, saveKeys } from "../../../fleetctl/nats/backup/backup_keys.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { runProgram, tryProgram } from "../../../testing/run_program.ts";
import { inTempDir } from "../../../testing/temp_files.ts";

/** The installer's check of the backup in `$1/backup`, on an empty server. */
const OPEN_BACKUP = `
for part in installer/constants installer/output installer/upgrades_in_progress control_plane/constants control_plane/restore; do
  . "./deploy/$part.sh"
done
work=$1 root=$1/server restore_from=$1/backup
open_backup`;

/** Commands that change a backup, and whether it can then still set up a new server. */
const CHANGES = {
  "true": true,
  "echo note >keys/unlisted": true,
  "cd keys && sha256sum --binary */* >../keys.sha256": true,
  "echo other >keys/operator/password": false,
  "rm keys/operator/password": false,
  "rm -r keys": false,
  "rm keys.sha256": false,
  "truncate --size=0 keys.sha256": false,
  "head -c 100 /dev/zero >keys.sha256": false,
  "cd keys && sha256sum --binary */* >../keys.sha256 && rm operator/password": false,
  "ln -s password keys/operator/unlisted": false,
  "truncate --size=-3 keys.sha256": false,
  "mv keys ../moved && ln -s ../moved keys": false,
  "mv keys.sha256 ../moved && ln -s ../moved keys.sha256": false,
  "mv keys/operator ../moved && ln -s ../../moved keys/operator": false,
  "rm keys/operator/password && mkfifo keys/operator/password": false,
};

async function writeBackup(path: string): Promise<void> {
  const bytes = new TextEncoder().encode("secret");
  const files = ["ca/key.pem", "operator/password"].map((name) => ({ name, bytes, modifiedAt: new Date(0) }));
  const backup = new Folder(path);
  await Deno.mkdir(path);
  await saveKeys({ path, dataDir: "", authorityKey: "secret", files }, backup);
  backup.write("backup.json", "{}");
  await backup.save();
}

for (const [change, isUsable] of Object.entries(CHANGES)) {
  Deno.test(`the installer and fleetctl both ${isUsable ? "accept" : "reject"} a backup's keys after: ${change}`, () =>
    inTempDir(async (dir) => {
      await writeBackup(`${dir}/backup`);
      await runProgram("sh", ["-euc", change], { cwd: `${dir}/backup` });
      const { code, err } = await tryProgram("sh", ["-euc", OPEN_BACKUP, "sh", dir], { cwd: REPOSITORY_ROOT });
      assertEquals([code, err.includes("cannot use")], isUsable ? [0, false] : [1, true], err);
      assertEquals(await findKeysProblem(new Folder(`${dir}/backup`)) === undefined, isUsable);
    }));
}
