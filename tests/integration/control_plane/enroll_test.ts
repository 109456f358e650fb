import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { readServiceKey } from "../../../lib/identity/token_request.ts";
import { fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { addManagementApi, type ZitadelUser } from "../../../testing/servers/identity/management_api.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const enroll = ({ dir }: { readonly dir: string }, id: string, out = id) =>
  `device enroll ${id} --dir ${dir} --out ${dir}/out/${out}`;

function logIn({ dir, open }: ControlPlane, user: string) {
  const out = `${dir}/out/${user}`;
  return open({
    deviceId: user,
    auth: { kind: "password", user, password: { file: `${out}/password` } },
    tls: { caFile: `${out}/ca.pem` },
  });
}

Deno.test("without Zitadel, device enroll creates a password that works until its folder is deleted", async () => {
  await using plane = await startControlPlane();
  const reload = () => plane.server.reload("include nats-1/nats.conf");
  assertEquals(
    await succeeds(enroll(plane, "operator")),
    `--device-id operator --nats-server ${plane.url} --ca-file ca.pem --nats-user operator --nats-password-file password --podman\n`,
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
  await fails(`${enroll(plane, "a")} ${token}`, 6, "HTTP 401: Errors.Token.Invalid");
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
  await fails(`${enroll(plane, "c")} ${token}`, 1, "no user ID");
  issuer.fault = () => Response.json({ userId: "c" });
  await fails(`${enroll(plane, "c")} ${token}`, 1, "no key file");
  issuer.fault = undefined;

  await succeeds(`${enroll(plane, "old")} --with-password`);
  await plane.server.restart();
  await logIn(plane, "old");
});

Deno.test("device enroll gives no key to a Zitadel user that cannot be the device", async () => {
  await using temp = await tempFolder();
  await using issuer = new TestIssuer();
  const { dir } = temp;
  const init = `nats init --dir ${dir} --host one --zitadel-url ${issuer.url} --allow-lockout --zitadel-project`;
  const [state, machine] = ["USER_STATE_ACTIVE", { accessTokenType: "ACCESS_TOKEN_TYPE_JWT" }];
  const users = new Map<string, ZitadelUser>([
    ["1", { userName: "taken", state, machine }],
    ["person", { userName: "person", state }],
    ["revoked", { userName: "revoked", state: "USER_STATE_INACTIVE", machine }],
    ["opaque", { userName: "opaque", state, machine: {} }],
  ]);
  await Deno.writeTextFile(`${dir}/token`, addManagementApi(issuer, { users }));
  const withKey = (id: string) => `${enroll(temp, id)} --zitadel-token-file ${dir}/token --new-key`;

  await succeeds(`${init} wrong`);
  await fails(withKey("a"), 1, "Errors.Project.NotFound");
  await succeeds(`${init} ${issuer.projectId}`);
  await succeeds(withKey("a"));
  await fails(withKey("taken"), 4, "a user with another ID");
  await fails(withKey("person"), 4, "belongs to a person");
  await fails(withKey("revoked"), 4, "is not active");
  await fails(withKey("opaque"), 4, "must be JWT");
  await Deno.writeTextFile(`${dir}/token`, addManagementApi(issuer, { ignoresUserId: true }));
  await fails(withKey("b"), 1, "it got the ID 3000", "upgrade Zitadel");
  assertEquals([...issuer.devices], ["a"]);
});
