import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { REVOCATIONS } from "../../../fleet/logins/records.ts";
import { restore } from "../../../fleetctl/nats/backup/backup.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";

Deno.test("a restore refuses a server that the backup's devices do not trust, and warns if it cannot tell", async () => {
  await using old = await startControlPlane();
  await using other = await startControlPlane();
  await (await old.connect("admin")).ensureBuckets(BUCKET_SPECS, 10, 1);
  const backUp = async (name: string) => {
    await succeeds(`${asAdmin(old)} nats backup ${old.dir}/${name}`);
    return `${asAdmin(other)} nats restore ${old.dir}/${name} --replace`;
  };
  const warnings = async (command: string) => {
    const { code, err } = await fleetctl(command);
    assertEquals(code, 0, err);
    return err.match(/warning: .*/g)?.join("\n") ?? "";
  };
  const restoreThere = await backUp("backup");
  await fails(restoreThere, 4, "the backup's devices do not trust this server's CA");
  assertEquals(await (await other.connect("admin")).restoreHold(), "none");
  assertStringIncludes(await warnings(`${restoreThere} --dry-run`), "the restore would fail");
  assertStringIncludes(await warnings(`${restoreThere} --force`), "do not trust this server's CA");
  assertEquals(await warnings(`${asAdmin(old)} nats restore ${old.dir}/backup --replace`), "");

  for (const name of ["keys", "keys.sha256"]) await Deno.remove(`${old.dir}/backup/${name}`, { recursive: true });
  assertStringIncludes(await warnings(restoreThere), "the backup has no keys");

  await succeeds(`${asAdmin(old)} nats move --trust ${other.caFile}`);
  assertEquals(await warnings(await backUp("moved")), "");
});

Deno.test("a restore that is interrupted after deleting the logins forgets no revocation", async () => {
  await using plane = await startControlPlane();
  const bus = await plane.connect("admin");
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const logins = await bus.bucket(BUCKETS.logins);
  const revoke = (id: string) => REVOCATIONS.write(logins, id, { revokedAt: new Date().toISOString() });
  const revoked = async () => (await REVOCATIONS.list(logins)).map(({ name }) => name).sort();
  await revoke("early");
  const folder = `${plane.dir}/backup`;
  await succeeds(`${asAdmin(plane)} nats backup ${folder}`);
  const late = Array.from({ length: 40 }, (_, index) => `late-${10 + index}`);
  for (const id of late) await revoke(id);

  const reports = {
    onBucket: () => Promise.resolve(),
    warn: () => Promise.resolve(),
    onProgress(step: string) {
      if (step.startsWith(`writing ${BUCKETS.logins}`)) throw new Error("interrupted");
    },
  };
  await assertRejects(() => restore(bus.core, new Folder(folder), { replace: true }, reports), Error, "interrupted");
  const again = `${asAdmin(plane)} nats restore ${folder} --replace`;
  await eventuallyByCommand("the second restore", () => succeeds(again).then(() => true));
  assertEquals(await revoked(), ["early", ...late]);

  await logins.delete(REVOCATIONS.key("late-10"));
  await assertRejects(() => restore(bus.core, new Folder(folder), { replace: true }, reports), Error, "interrupted");
  await eventuallyByCommand("the last restore", () => succeeds(again).then(() => true));
  assertEquals(await revoked(), ["early", ...late.slice(1)], "a lifted revocation stays lifted");
});
