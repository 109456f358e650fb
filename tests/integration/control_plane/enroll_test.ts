import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { readServiceKey } from "../../../lib/identity/service_key.ts";
import { addManagementApi } from "../../identity/management_api.ts";
import { startSecuredPlane } from "../../identity/secured_plane.ts";
import { type ControlPlane, startControlPlane } from "../../nats/control_plane.ts";
import { fails, fleetctl, succeeds } from "./run_command.ts";

const enroll = ({ dir }: ControlPlane, id: string, out = id) =>
  `device enroll ${id} --dir ${dir} --out ${dir}/out/${out}`;

function logIn({ dir, open }: ControlPlane, user: string) {
  const out = `${dir}/out/${user}`;
  return open({
    deviceId: user,
    auth: { kind: "password", user, password: { file: `${out}/password` } },
    tls: { caFile: `${out}/ca.pem` },
  });
}

Deno.test("without Zitadel, device enroll makes a password that works until its folder is deleted", async () => {
  await using plane = await startControlPlane();
  const reload = () => plane.server.reload("include nats-1/nats.conf");
  assertEquals(
    await succeeds(enroll(plane, "operator")),
    `--device-id operator --nats-server ${plane.url} --ca-file ca.pem --nats-user operator --nats-password-file password\n`,
  );
  await reload();
  await succeeds(enroll(plane, "operator"));
  await (await logIn(plane, "operator")).close();
  await Deno.remove(`${plane.dir}/devices/operator`, { recursive: true });
  await succeeds(`nats init --dir ${plane.dir}`);
  await reload();
  await assertRejects(() => logIn(plane, "operator"), Error, "Cannot log in");
  await fails(enroll(plane, "a.b"), 2, "a.b");
  await fails(`${enroll(plane, "a")} --zitadel-token-file x`, 2, "without --zitadel-url");
});

Deno.test("device enroll creates a Zitadel user, its grant and its key once", async () => {
  await using plane = await startSecuredPlane();
  const { dir, issuer } = plane;
  assertStringIncludes((await fleetctl(enroll(plane, "a"))).err, "Create a service user with the user ID a");
  const accepted = addManagementApi(issuer);
  const token = `--zitadel-token-file ${dir}/token`;
  await Deno.writeTextFile(`${dir}/token`, "two\nlines");
  await fails(`${enroll(plane, "a")} ${token}`, 2, "only a personal access token");
  await Deno.writeTextFile(`${dir}/token`, "wrong");
  await fails(`${enroll(plane, "a")} ${token}`, 6, "HTTP 401: invalid token");
  await Deno.writeTextFile(`${dir}/token`, `\ufeff${accepted}\r\n`);
  const keyId = async (options: string) => {
    assertStringIncludes(await succeeds(`${enroll(plane, "a")} ${options}`), `--zitadel-url ${issuer.url}`);
    return (await readServiceKey(`${dir}/out/a/zitadel-key.json`)).keyId;
  };
  const first = await keyId(token);
  assert(issuer.devices.has("a"));
  assertEquals(await keyId(token), first);
  assert(await keyId(`${token} --new-key`) !== first);
  await fails(`${enroll(plane, "a", "elsewhere")} ${token}`, 4, "it already exists");
  await fails(`${enroll(plane, "b", "a")} ${token}`, 2, "it belongs to user a");
  issuer.fault = () => new Response("<html>");
  await fails(`${enroll(plane, "c")} ${token}`, 1, "no key file");

  await succeeds(`${enroll(plane, "old")} --with-password`);
  await plane.server.restart();
  await logIn(plane, "old");
});
