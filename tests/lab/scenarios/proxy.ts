/**
 * A device behind a real Squid with a password. Only Squid can resolve the servers' name, so nothing can go around it.
 *
 * @module
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { createTestAuthority, type ServerCertificate } from "../../../testing/servers/https/test_authority.ts";
import { websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { tlsConfig } from "../../../testing/servers/nats/server_config.ts";
import { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { startSquid } from "../../../testing/servers/proxies/squid.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { appLayer, askPodman } from "../lab_podman.ts";
import { assertEnd, type Scenario } from "../scenario.ts";

const HOST = "outside.test";
const CA_FILE = "/etc/ssl/outside.pem";
const LOGIN = { user: "site", password: "s3cret@%41" };

/** @returns the port */
async function offerWebSocket(
  { fleet: { directory, server } }: LabFleet,
  { cert, key }: ServerCertificate,
): Promise<number> {
  const [certFile, keyFile] = [`${directory}/cert.pem`, `${directory}/key.pem`];
  await Deno.writeTextFile(certFile, cert);
  await Deno.writeTextFile(keyFile, key);
  const accounts = /^accounts: .*/m.exec(await Deno.readTextFile(`${server.directory}/server.conf`));
  await server.restart({
    config: `${accounts}\nwebsocket { listen: "127.0.0.1:-1", ${tlsConfig({ certFile, keyFile })} }`,
  });
  return await websocketPortOf(server);
}

export const BEHIND_A_PROXY: Scenario = {
  name: "behind-a-proxy",
  title: "install.sh --proxy takes agent, self-test, updater, apt and Podman through Squid, and hides its password",
  tools: ["squid"],
  async run(lab) {
    const { device, kind } = lab;
    await using stack = new AsyncDisposableStack();
    const authority = await createTestAuthority();
    const certificate = await authority.issue({ names: [HOST] });
    const natsPort = await offerWebSocket(lab, certificate);
    const host = stack.use(startArtifactHost({ certificate, urlHost: HOST }));
    const registry = stack.adopt(new ImageRegistry(HOST), (registry) => registry.close());
    const agent = await lab.publish({ version: "2.0.0" });
    const url = host.answer("/agent", { kind: "file", bytes: await lab.download(agent.url) });
    const registryPort = Number(registry.host.split(":")[1]);
    const squid = stack.use(
      await startSquid({
        program: findServer("squid") ?? "",
        login: LOGIN,
        hosts: { [HOST]: "127.0.0.1" },
        tunnelPorts: [natsPort, host.port, registryPort],
        httpPorts: [registryPort],
      }),
    );
    const proxy = squid.url.replace("127.0.0.1", kind.hostAddress);
    await device.write(CA_FILE, authority.caCert);
    await device.write("/root/proxy", proxy, "0600");
    await device.sh("mkdir -p /etc/containers/registries.conf.d");
    await device.write(
      "/etc/containers/registries.conf.d/lab.conf",
      `[[registry]]\nlocation = "${registry.host}"\ninsecure = true\n`,
    );

    const configuration = lab.configuration.replace(/nats:\S+/, `wss://${HOST}:${natsPort}`);
    const installed = await lab.installAgain(
      `--reset-config ${configuration} --ca-file ${CA_FILE} --artifact-ca-file ${CA_FILE} --proxy-file /root/proxy`,
    );
    assertEquals(installed.code, 0, installed.stdout + installed.stderr);
    await assertEnd(lab, await lab.upgrade("2.0.0", { ...agent, url }), { version: "2.0.0", phase: "complete" });
    await device.sh(`/usr/lib/apt/apt-helper -o Acquire::https::CaInfo=${CA_FILE} download-file ${url} /tmp/agent`);
    const image = registry.add("app", await appLayer(device, "app"));
    await askPodman(device, `POST /libpod/images/pull?reference=${image}`);
    await askPodman(device, "POST /libpod/containers/create", { name: "app", image });

    const visible = await device.sh(
      `journalctl --no-pager; systemctl show 'fleet-*'; cat /proc/[0-9]*/cmdline 2>/dev/null | tr -d '\\0'
      runuser -u nobody -- grep -rs 's3cre[t]' /etc /run /var/lib/harmony-fleet -D skip || :`,
    );
    assert(!visible.includes("s3cret"), "the password is visible");
    assert(
      !(await askPodman(device, "GET /libpod/containers/app/json")).includes("s3cret"),
      "a container has the password",
    );
    assertStringIncludes((await lab.installAgain()).stdout, "Nothing to change");
  },
};
