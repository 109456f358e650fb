/** Named read-only logins, with `fleetctl`. `isolation_test.ts` covers what the server denies to their account. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";

Deno.test("a viewer", async (t) => {
  await using plane = await startControlPlane({ viewer: ["auditor", "support"] });
  await (await plane.connect("operator")).ensureBuckets(BUCKET_SPECS, 10, 1);
  const device = { apiVersion: API_VERSION, kind: "Device", metadata: { name: "d" }, spec: { groups: [] } };
  await Deno.writeTextFile(`${plane.dir}/d.json`, JSON.stringify(device));
  await succeeds(`${asAdmin(plane)} apply -f ${plane.dir}/d.json`);
  const asViewer = `--config ${plane.dir}/viewers/auditor/fleetctl.json`;

  await t.step("reads what an administrator reads", async () => {
    const withoutAges = (result: object) => JSON.stringify(result).replaceAll(/ *\b\d+s\b */g, "");
    for (const line of ["status", "get devices", "describe device d", "export", "task history"]) {
      const [shown, full] = await Promise.all([asViewer, asAdmin(plane)].map((login) => fleetctl(`${login} ${line}`)));
      assertEquals(withoutAges({ ...shown }), withoutAges({ ...full }), line);
    }
  });
  await t.step("gets one line for a change, or for what is confidential", async () => {
    const lines = [
      "label device d a=b",
      "delete device d --yes",
      "logs d",
      "token list",
      "secret list",
      `nats backup ${plane.dir}/backup`,
    ];
    for (const line of lines) {
      const { code, err } = await fleetctl(`${asViewer} ${line}`);
      assertMatch(
        err,
        /^fleetctl: Cannot .*: permission denied, because auditor@viewers is a read-only login\n$/,
        line,
      );
      assertEquals(code, 6, line);
    }
  });
  await t.step("is remembered by nats init, and removed with a notice", async () => {
    const init = `nats init --dir ${plane.dir}`;
    assertEquals((await succeeds(init)).includes("viewers"), false);
    assertStringIncludes((await fleetctl(`${init} --viewer auditor`)).err, "support is no longer a viewer");
    assertStringIncludes(await succeeds(`${init} --no-viewers`), `+ remove ${plane.dir}/viewers/auditor\n`);
    assertEquals((await Deno.readTextFile(`${plane.dir}/nats-1/nats.conf`)).includes("@viewers"), false);
  });
});
