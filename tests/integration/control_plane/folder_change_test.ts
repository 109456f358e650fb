import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

async function newFleet() {
  const temp = await tempFolder();
  const dir = `${temp.dir}/fleet`;
  const init = `nats init --dir ${dir}`;
  await succeeds(`${init} --host one --data-dir ${temp.dir}/data`);
  const enroll = (id: string, out = id) => `device enroll ${id} --dir ${dir} --out ${temp.dir}/${out}`;
  const read = (name: string) => Deno.readTextFileSync(`${temp.dir}/${name}`).trim();
  return { ...temp, dir, init, enroll, read };
}

async function tar(...args: string[]): Promise<void> {
  assert((await new Deno.Command("tar", { args }).output()).success);
}

Deno.test("concurrent commands that change the folder all take effect", async () => {
  await using fleet = await newFleet();
  const ids = ["a", "b", "c", "d", "e", "f"];
  const lines = [...ids.map((id) => fleet.enroll(id)), fleet.enroll("a", "twin"), `${fleet.init} --admin other`];
  await Promise.all(lines.map(succeeds));
  for (const owner of [...ids, "twin", "fleet/admins/other"]) {
    assertStringIncludes(fleet.read("fleet/nats-1/nats.conf"), fleet.read(`${owner}/password`));
  }
  assertEquals(await succeeds(fleet.init), "");
});

Deno.test("the next command finishes an interrupted change", async () => {
  await using fleet = await newFleet();
  // The new administrator's folder cannot be made, after the plan has been written.
  await Deno.writeTextFile(`${fleet.dir}/admins/other`, "");
  await fails(`${fleet.init} --admin other --fleet-size 7`, 2, "admins/other");
  assertEquals((Deno.statSync(`${fleet.dir}/.pending.json`).mode ?? 0) & 0o777, 0o600);
  await Deno.remove(`${fleet.dir}/admins/other`);
  await Deno.writeTextFile(`${fleet.dir}/nats-1/.nats.conf.0123456789abcdef.tmp`, "half");
  await succeeds(`${fleet.init} --dry-run`);
  await succeeds(fleet.enroll("a"));
  assertEquals(JSON.parse(fleet.read("fleet/operator/operator.json")).fleetSize, 7);
  assertEquals(await succeeds(`${fleet.init} --dry-run`), "");
  assertEquals([...Deno.readDirSync(`${fleet.dir}/nats-1`)].filter(({ name }) => name.startsWith(".")), []);
});

Deno.test("device enroll warns when it hands out an existing password", async () => {
  await using fleet = await newFleet();
  const [first, second] = [await fleetctl(fleet.enroll("a")), await fleetctl(fleet.enroll("a", "twin"))];
  assert(!first.err.includes("already"));
  assertStringIncludes(second.err, "a is already enrolled, and this is the same password");
  assertEquals([second.code, second.out, fleet.read("twin/password")], [0, first.out, fleet.read("a/password")]);
});

Deno.test("every change of logins, and nothing else, says that a backup is due", async () => {
  await using fleet = await newFleet();
  const isDue = async (line: string) => (await fleetctl(line)).err.includes(`backup of ${fleet.dir} is due`);
  assert(await isDue(fleet.enroll("a")));
  assert(!await isDue(fleet.enroll("a")));
  assert(await isDue(`${fleet.init} --admin other`));
  for (const name of ["devices/a", "operator/password", "callout/signing.seed"]) {
    await Deno.remove(`${fleet.dir}/${name}`, { recursive: true });
    assert(await isDue(fleet.init), name);
  }
  await Deno.remove(`${fleet.dir}/operator/operator.json`);
  assert(!await isDue(fleet.init));
});

Deno.test("a restored folder reports its date once, and readmits a device that it has forgotten", async () => {
  await using temp = await tempFolder();
  await using plane = await startControlPlane({ deviceIds: ["old"] });
  const { dir } = plane;
  const [init, enroll] = [`nats init --dir ${dir}`, `device enroll new --dir ${dir} --out ${temp.dir}`];
  assert(!(await fleetctl(init)).err.includes("Repeat"));
  const backedUp = new Date("2020-02-02T00:00:00Z");
  await Deno.utime(`${dir}/nats-1/nats.conf`, backedUp, backedUp);
  await tar("-C", dir, "-cf", `${temp.dir}/keys.tar`, "devices", "nats-1");
  await succeeds(`${enroll}/device`);
  await Deno.remove(`${dir}/devices`, { recursive: true });
  await tar("-C", dir, "-xf", `${temp.dir}/keys.tar`);

  for (const line of [`${init} --dry-run`, init]) {
    const { err } = await fleetctl(line);
    assertStringIncludes(err, "logins of 2020-02-02T00:00:00.000Z: 1 device password, and the administrators admin");
    assertStringIncludes(err, "Repeat what was done since: revoke devices");
  }
  assert(!(await fleetctl(init)).err.includes("Repeat"));

  const file = `${temp.dir}/device/password`;
  await fails(`${enroll}/again --readmit ${dir}/ca.pem`, 2, "only a password");
  await succeeds(`${enroll}/again --readmit ${file}`);
  await succeeds(`${enroll}/again --readmit ${file}`);
  await fails(`${enroll}/again --readmit ${dir}/devices/old/password`, 4, "enrolled with another password");
  await plane.server.restart();
  await plane.open({ deviceId: "new", auth: { kind: "password", user: "new", password: { file } } });
});
