import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { FLEET_SIZE_MAX } from "../../../contracts/core/limits.ts";
import { CERTIFICATE_RENEW_DAYS, CERTIFICATE_VALID_DAYS } from "../../../fleetctl/nats/folder/certificates.ts";
import { readPlan, writeControlFiles } from "../../../fleetctl/nats/folder/control_files.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { isPatched } from "../../../fleetctl/nats/server_versions.ts";
import { isOlderVersion } from "../../../lib/bus/nats_core.ts";
import { loadConfig } from "../../../operator/config.ts";
import { fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import { type ControlPlane, startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import {
  findOldestServer,
  findShippedServer,
  natsServerVersion,
} from "../../../testing/servers/nats/find_nats_server.ts";
import { startNatsServer, websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

Deno.test("nats init changes only what its options or a deleted secret require", async () => {
  await using temp = await tempFolder();
  const dir = `${temp.dir}/fleet`;
  const init = async (options = "") => (await succeeds(`nats init --dir ${dir} ${options}`)).replaceAll(`${dir}/`, "");
  assertStringIncludes(await init("--host ::1 --dry-run"), "would write nats-1/nats.conf");
  assertEquals([...Deno.readDirSync(temp.dir)], []);
  await init("--host 0:0::1 --admin one --admin two");
  assertEquals(await init(), "");
  assertStringIncludes(await init("--host nats.example"), "nats-1/cert.pem");
  assertEquals(await init(), "");
  for (const name of ["", "ca", "admins/one", "nats-1"]) assertEquals(Deno.statSync(`${dir}/${name}`).mode, 0o40700);

  await Deno.remove(`${dir}/operator/password`);
  assertEquals(await init(), "+ write operator/password\n+ write nats-1/nats.conf\n");
  await Deno.writeTextFile(`${dir}/admins/notes.txt`, "not generated");
  assertEquals(await init("--admin one"), "+ write plan.json\n+ write nats-1/nats.conf\n+ remove admins/two\n");

  await Deno.writeTextFile(`${dir}/operator/operator.json`, '\ufeff{ "logLevel": "debug" }\r\n');
  await init("--fleet-size 5000");
  const { logLevel, fleetSize, nats } = await loadConfig(`${dir}/operator/operator.json`);
  assertEquals([logLevel, fleetSize, nats.servers], ["debug", 5_000, ["tls://nats.example:4222"]]);

  for (const [days, renewed] of [[-1, []], [1, ["nats-1/node-cert.pem", "nats-1/cert.pem"]]] as const) {
    const folder = new Folder(dir);
    const laterMs = Date.now() + (CERTIFICATE_VALID_DAYS - CERTIFICATE_RENEW_DAYS + days) * 86_400_000;
    await writeControlFiles(folder, readPlan(folder), laterMs);
    assertEquals([...folder.changes.keys()], [...renewed]);
  }
  await Deno.remove(`${dir}/ca`, { recursive: true });
  await fails(`nats init --dir ${dir}`, 2, "a new CA would lock out every device");
});

Deno.test("nats init names the invalid option and writes nothing", async () => {
  await using temp = await tempFolder();
  for (
    const [options, ...messages] of [
      ["", "--host is required"],
      ["--host tls://a:4222", "--host", "without scheme or port"],
      ["--host a --host b", "--host", "three times"],
      ["--host a --host b --host A", "--host", "repeat"],
      ["--host a --fleet-size 0", "--fleet-size"],
      ["--host a --fleet-size 100001", "--fleet-size", "100000"],
      ["--host a --port many", "--port", "whole number"],
      ["--host a --websocket-port 4222", "--websocket-port", "other ports"],
      ["--host a --websocket-url wss://b/nats", "--websocket-port", "is required"],
      ["--host a --websocket-port 443 --websocket-url https://b", "--websocket-url", "wss://"],
      ["--host a --admin ../x", "--admin"],
      ["--host a --listen a --listen b", "--listen"],
      ["--host a --zitadel-url https://id.example", "--zitadel-project"],
      ["--host a --zitadel-url http://id.example --zitadel-project 1", "--zitadel-url", "https"],
      ["--host a --tls-cert cert.pem", "--tls-key"],
    ]
  ) await fails(`nats init --dir ${temp.dir} ${options}`, 2, ...messages);
  await fails(`nats check --dir ${temp.dir}`, 2, "it has no plan.json");
  assertEquals([...Deno.readDirSync(temp.dir)], []);
});

Deno.test("a server holds the largest fleet's buckets, and can present the site's own certificate", async () => {
  await using plane = await startControlPlane({ fleetSize: FLEET_SIZE_MAX });
  const { dir } = plane;
  await (await plane.connect("operator")).ensureBuckets(BUCKET_SPECS, FLEET_SIZE_MAX, 1);
  const authority = await createTestAuthority();
  const good = await authority.issue();
  const initWith = ({ cert, key }: typeof good) => {
    for (const [name, text] of Object.entries({ cert, key, ca: authority.caCert })) {
      Deno.writeTextFileSync(`${dir}/my.${name}`, text);
    }
    return `nats init --dir ${dir} --tls-cert ${dir}/my.cert --tls-key ${dir}/my.key --tls-ca ${dir}/my.ca`;
  };
  const other = await authority.issue({ names: ["*.fleet.example"] });
  await succeeds(`${initWith(other)} --host nats.fleet.example --dry-run`);
  await fails(initWith(other), 2, "not valid for 127.0.0.1");
  await fails(initWith({ ...good, key: other.key }), 2, "does not match the key");
  await fails(initWith(await authority.issueExpired()), 2, "expired");
  await fails(initWith({ ...good, cert: "text" }), 2, "PEM");
  const parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
  await succeeds(initWith({ ...good, key: `\ufeff${parameters}${good.key}`.replaceAll("\n", "\r\n") }));
  assertEquals(await succeeds(`nats init --dir ${dir}`), "");
  await plane.server.restart();
  await succeeds(`nats check --dir ${dir}`);
  await succeeds(`nats check --dir ${dir} --ca-file ${dir}/my.ca`);
});

type Edit = readonly [from: string | RegExp, to: string, reported: string];

async function assertReported({ dir, server }: ControlPlane, ...edits: Edit[]): Promise<void> {
  let config = await Deno.readTextFile(`${dir}/nats-1/nats.conf`);
  for (const [from, to] of edits) {
    assert(config.replace(from, to) !== config, String(from));
    config = config.replace(from, to);
  }
  await server.restart({ config });
  await fails(`nats check --dir ${dir}`, 1, ...edits.map(([, , reported]) => reported));
}

Deno.test("nats check reports each difference of a running server", async () => {
  await using plane = await startControlPlane({ deviceIds: ["a"], websocketPort: -1 });
  const websocket = `wss://127.0.0.1:${await websocketPortOf(plane.server)}`;
  assertEquals(
    await succeeds(`nats check --dir ${plane.dir}`),
    `${plane.url}: no differences\n${websocket}: no differences\n`,
  );
  await assertReported(
    plane,
    ['"always"', '"2m"', "jetstream.sync_interval is 120s, expected always"],
    ["max_control_line: 16384", "", "max_control_line is 4096, expected at least 16384"],
    ['write_deadline: "300s"', "", "write_deadline in seconds is 10, expected at least 300"],
    ["max_connections: 65536", "max_connections: 50", "max_connections is 50"],
    [/"max_file_store": \d+/, '"max_file_store": 9000000', "jetstream.max_file_store is 9000000"],
    ["admin@admins", "other", "admin@admins cannot log in"],
    ['"_INBOX_a.>"', '">"', "the subscribe permissions of a must not include >"],
    ['"subject": "fleet.deliver.>"', '"subject": "fleet.deliver.a.>"', "accounts.DEVICES.imports lack fleet.deliver.>"],
    ['"DEVICES": {', '"DEVICES": { jetstream: enabled', "accounts.DEVICES.jetstream is enabled"],
    ["system_account", "no_auth_user: a\nsystem_account", "a client without credentials can log in"],
  );
  await plane.server.restart({
    config: (await Deno.readTextFile(`${plane.dir}/nats-1/nats.conf`)).replace(/^websocket: [^]*?^}/m, ""),
  });
  await fails(`nats check --dir ${plane.dir}`, 5, "websocket.port is not set", `${websocket}: Cannot connect`);
  await plane.server.pause();
  await fails(`nats check --dir ${plane.dir} --timeout 1`, 5, "no answer within");
});

Deno.test("nats check warns of an unpatched server and of its WebSocket port, and still exits with 0", async () => {
  const programs = new Set([await findOldestServer() ?? await findShippedServer(), await findShippedServer()]);
  for (const program of programs) {
    const version = await natsServerVersion(program);
    const isUnpatched = !isPatched(version);
    const isExposed = isOlderVersion(version, "2.14.3");
    for (const ports of [{}, { websocketPort: -1 }]) {
      const start = (options = {}) => startNatsServer({ ...options, program });
      await using plane = await startControlPlane({ ...ports, start });
      const { code, err } = await fleetctl(`nats check --dir ${plane.dir}`);
      const said = [`${plane.url}: warning: nats-server ${version} is unpatched`, "WebSocket port"];
      assertEquals(
        [code, ...said.map((text) => err.includes(text))],
        [0, isUnpatched, isExposed && "websocketPort" in ports],
      );
      const warnings = err.match(/is unpatched.*; see docs\/guides\/upgrading\.md#upgrade-nats-server$/gm) ?? [];
      assertEquals(warnings.length, isUnpatched ? 1 : 0, err);
    }
  }
});

Deno.test("nats check sees whether the callout is configured, encrypted and running", async () => {
  await using plane = await startSecuredPlane();
  // The server waits this long for a callout that does not answer.
  const soon: Edit = [/"timeout": 10,/, '"timeout": 2,', "authorization.timeout is 2"];
  await assertReported(plane, [soon[0], soon[1], "no auth callout answers"]);
  await assertReported(plane, soon, [/"xkey": .*/, "", "auth_callout.xkey is not set"]);
  await assertReported(plane, [/"auth_callout": {[^}]*}/, "", "auth_callout is not set"]);
  await plane.server.restart({ config: "include nats-1/nats.conf" });
  await plane.startCalloutProcess();
  await succeeds(`nats check --dir ${plane.dir}`);
});
