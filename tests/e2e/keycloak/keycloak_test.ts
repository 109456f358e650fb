/**
 * Runs the Keycloak commands of `examples/keycloak.md`. Only the addresses and folders differ, and the services run
 * without systemd.
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { decodeJwt } from "jose";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { readServiceKey, requestToken } from "../../../lib/identity/token_request.ts";
import { buildAgent } from "../../../testing/builds/agent_builds.ts";
import { startChild } from "../../../testing/child_process.ts";
import { FleetDevice } from "../../../testing/fleet/fleet_device.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { freePort } from "../../../testing/free_port.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { missingKeycloak, startKeycloak } from "./keycloak.ts";
import { runProgram } from "../../../testing/run_program.ts";

const PAGE = await Deno.readTextFile(`${REPOSITORY_ROOT}/examples/keycloak.md`);
const missing = missingKeycloak();

Deno.test({
  name: `a device logs in through Keycloak and upgrades${missing === null ? "" : ` (skipped: ${missing})`}`,
  ignore: missing !== null,
}, async () => {
  await using stack = new AsyncDisposableStack();
  const { dir: base } = stack.use(await tempFolder());
  const keycloak = stack.use(await startKeycloak(`${base}/keycloak`));
  const [dir, image, release, port] = [`${base}/control`, `${base}/image`, `${base}/release`, freePort()];
  const programs = `${release}/bin/script`;
  const sh = async (script: string, cwd = base) => {
    const env = { ...keycloak.env, PATH: [keycloak.bin, release, programs, Deno.env.get("PATH")].join(":") };
    return await runProgram("sh", ["-ec", script], { cwd, env });
  };
  const deno = Deno.execPath();
  await sh(
    `${deno} run -A build/main.ts --format script --deno ${deno} --version 1.0.0 --out ${release}`,
    REPOSITORY_ROOT,
  );
  const [realm = "", init = "", enroll = "", install = ""] = [...PAGE.matchAll(/```sh\n(.*?)```/gs)].map((
    [, text = ""],
  ) =>
    text.replaceAll("https://id.example.com", keycloak.url).replaceAll("nats.example.com", "127.0.0.1")
      .replace(":4222", `:${port}`)
      .replace("nats init", `$& --dir ${dir} --data-dir ${base}/data --listen 127.0.0.1 --port ${port}`)
      .replace("device enroll", `$& --dir ${dir}`)
  );
  await sh(realm);
  await sh(init);
  const printed = await sh(enroll);
  assertEquals(install.replace(/\s*\\\s*/g, " ").trim(), `install.sh ${printed.trim()}`);
  await Deno.mkdir(image);
  await sh(`${install.trim()} --root ${image} --deno ${deno}`, `${base}/device-7`);

  const server = await startNatsServer({ directory: dir, jetStream: false, config: "include nats-1/nats.conf" });
  stack.defer(() => server.stop());
  for (const [name, ...command] of [["operator"], ["callout", "auth-callout"]]) {
    const args = [...command, "--config", `${dir}/${name}/${name}.json`];
    const child = startChild({ command: [`${programs}/fleet-operator`, ...args], logFile: `${base}/${name}.log` });
    stack.defer(async () => void await child.stop());
  }
  const authority = await createTestAuthority();
  await Deno.writeTextFile(`${base}/artifact-ca.pem`, authority.caCert);
  const host = stack.adopt(startArtifactHost({ certificate: await authority.issue() }), (host) => host.close());
  const installed = await Deno.readTextFile(`${image}/etc/harmony-fleet/agent.json`);
  const { identity, nats } = JSON.parse(installed.replaceAll('"/etc/', `"${image}/etc/`));
  const device = await FleetDevice.create({
    id: "device-7",
    root: `${base}/d`,
    servers: nats.servers,
    password: "unused",
    login: { identity, nats },
    agent: { version: "1.0.0", path: `${programs}/fleet-agent` },
    updater: [`${programs}/fleet-updater`],
    artifactCaFile: `${base}/artifact-ca.pem`,
  });
  device.startUpdater();
  stack.defer(() => device.stop());

  const admin = asAdmin({ dir });
  await waitUntil("the device", async () => (await fleetctl(`${admin} get devices`)).out.includes("Online"), 180_000);
  const { path, sha256, sizeBytes } = await buildAgent(base, { version: "1.1.0" });
  const url = host.answer("/agent", { kind: "file", bytes: await Deno.readFile(path) });
  const artifacts = [{ arch: Deno.build.arch, form: "script", url, sha256, maxBytes: sizeBytes }];
  const documents = [
    ["Device", "device-7", { groups: ["edge"] }],
    ["AgentRelease", "agent", { version: "1.1.0", artifacts, allowedGroups: ["edge"], targetSelector: {} }],
  ].map(([kind, name, spec]) => JSON.stringify({ apiVersion: API_VERSION, kind, metadata: { name }, spec }));
  await Deno.writeTextFile(`${base}/fleet.yaml`, documents.join("\n---\n"));
  await succeeds(`${admin} apply --yes -f ${base}/fleet.yaml`);
  await waitUntil(
    "the upgrade",
    async () => /1\.1\.0 +agent +UpToDate/.test(await succeeds(`${admin} get devices`)),
    180_000,
  );
  assertEquals(await device.selectedVersion(), "1.1.0");

  const key = await readServiceKey(identity.keyFile);
  const token = () => requestToken(identity, key, Date.now(), new AbortController().signal);
  const { exp = 0, iat = 0 } = decodeJwt((await token()).value);
  assertEquals(Math.round((exp - iat) / 3_600), 10);
  await sh(
    "kcadm.sh update -r fleet -s enabled=false clients/$(kcadm.sh get clients -r fleet -q clientId=device-7 " +
      "--fields id --format csv --noquotes)",
  );
  assertStringIncludes(await token().then(() => "granted", ({ message }) => message), "HTTP 40");
});
