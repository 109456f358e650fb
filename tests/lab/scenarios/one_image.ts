/**
 * One image boots as three devices: at an open site, behind a firewall that passes only port 443, and behind a Squid that
 * tunnels only to that port. All machines share the server's private network, so the ports are the real ones.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { startSquid } from "../../../testing/servers/proxies/squid.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { type ContainerOptions, LabDevice } from "../lab_device.ts";
import { DOWNLOADS, startDownloads } from "../lab_downloads.ts";
import { AGENT, type LabFleet } from "../lab_fleet.ts";
import { FIRST_ADDRESS as SERVER } from "../lab_network.ts";
import { askPodman } from "../lab_podman.ts";
import { buildRelease } from "../lab_release.ts";
import { shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const [OLD_NAME, NEW_NAME, WRONG_NAME] = ["nats.old.test", "nats.new.test", "nats.wrong.test"];
const INSTALL = "~/release/install.sh --control-plane";
const STATE = "/var/lib/harmony-fleet/agent";
const VERSION = "2.0.0";
/** How often devices look for a move, and how long they wait at the port that the firewall drops. */
const BOUNDS = { statusRereadMs: 1_000, natsConnectTimeoutMs: 5_000 };

/** Boots an empty server, and starts the servers around it. */
async function prepare(lab: LabFleet, stack: AsyncDisposableStack) {
  const folder = lab.fleet.directory;
  const downloads = await startDownloads(lab, stack, VERSION);
  await lab.device.cut();
  await buildRelease(`${folder}/release`);
  await Deno.writeTextFile(`${folder}/downloads.pem`, downloads.caCert);
  // One file stands in for DNS. The device behind Squid does not get it.
  const dns = { "/etc/hosts": `${folder}/hosts` };
  const resolve = (...names: string[]) =>
    Deno.writeTextFile(`${folder}/hosts`, `${SERVER} ${names.join(" ")}\n${DOWNLOADS.address} ${DOWNLOADS.name}\n`);
  await resolve(OLD_NAME);
  const create = async (options: Partial<ContainerOptions>) =>
    stack.use(await LabDevice.create({ system: lab.device.system, binds: {}, ...options }));
  const server = await create({
    binds: { ...dns, "/root/release": `${folder}/release` },
    firewall: [downloads.route],
  });
  await server.boot();
  await server.exec(["systemctl", "is-system-running", "--wait"]);
  const squid = stack.use(
    await startSquid({
      program: findServer("squid") ?? "",
      network: { enter: server.inNetwork, address: SERVER },
      hosts: { [OLD_NAME]: SERVER, [NEW_NAME]: SERVER, [DOWNLOADS.name]: DOWNLOADS.address },
      tunnelPorts: [443],
    }),
  );
  return { folder, downloads, dns, resolve, create, server, squid };
}
type World = Awaited<ReturnType<typeof prepare>>;

/** Makes the image, and a copy for each site. */
async function makeDevices({ folder, downloads, dns, create, server, squid }: World) {
  await Deno.writeTextFile(`${folder}/join.json`, await type(server, "cat join.json"));
  const install = `${folder}/release/install.sh --root $root`;
  const image = await create({});
  await image.withRootMounted(`
    ${install} --join ${folder}/join.json --podman --artifact-ca-file ${folder}/downloads.pem
    install -D -m 644 ${folder}/downloads.pem $root/etc/containers/certs.d/${DOWNLOADS.name}/ca.crt
    sed -i '1s/{/{"bounds": ${JSON.stringify(BOUNDS)},/' $root/etc/harmony-fleet/agent.json`);
  const copy = (address: string, binds: Record<string, string>, ...firewall: string[]) =>
    create({ copyOf: image, neighbour: { of: server, address }, binds, firewall });
  const only = (port: number) => `-A OUTPUT -d ${SERVER} -p tcp ! --dport ${port} -j DROP`;
  const open = await copy("192.0.2.11", dns, downloads.route);
  const firewalled = await copy("192.0.2.12", dns, downloads.route, only(443));
  const proxied = await copy("192.0.2.13", {}, only(squid.port));
  await proxied.withRootMounted(`${install} --proxy ${squid.url}`);
  return { open, firewalled, proxied };
}

async function ready(device: LabDevice): Promise<void> {
  await shows(device, `systemctl is-active ${AGENT} || :`, /^active$/);
}

async function idOf(device: LabDevice): Promise<string> {
  return JSON.parse(await device.sh(`cat ${STATE}/membership.json`)).deviceId;
}

async function cutWhileJoining(device: LabDevice): Promise<void> {
  await device.boot();
  const hasKey = () => Deno.stat(device.hostPath(`${STATE}/device-key`)).then(() => true, () => false);
  await waitUntil("the device's key", hasKey, 120_000);
  await device.cut();
}

async function assertJoined(server: LabDevice, devices: readonly LabDevice[]): Promise<void> {
  for (const device of devices) {
    await ready(device);
    await shows(server, "fleetctl get devices", new RegExp(`${await idOf(device)}.*Online.*edge`));
  }
  const { token } = JSON.parse(await type(server, "cat join.json"));
  for (const device of devices) {
    assertEquals(await device.sh(`grep -rlF -e '${token}' /etc /var/lib/harmony-fleet /var/log -D skip || :`), "");
  }
  for (const file of [`${STATE}/membership.json`, `${STATE}/device-key`, "/etc/machine-id"]) {
    const contents = await Promise.all(devices.map((device) => device.sh(`cat ${file}`)));
    assertEquals(new Set(contents).size, devices.length, file);
  }
  assertEquals((await type(server, "fleetctl get devices -o name")).split("\n").length, devices.length);
}

async function rollOut(server: LabDevice, kind: string, name: string, spec: object): Promise<void> {
  const targets = { allowedGroups: ["edge"], targetSelector: {}, soakSeconds: 0 };
  const manifest = { apiVersion: API_VERSION, kind, metadata: { name }, spec: { ...targets, ...spec } };
  await server.write("/root/manifest.json", JSON.stringify(manifest));
  await type(
    server,
    `fleetctl apply -f manifest.json; fleetctl wait ${kind} ${name} --for condition=Ready --timeout 3m`,
  );
}

async function assertRollouts({ server, downloads }: World, devices: readonly LabDevice[]): Promise<void> {
  await rollOut(server, "AgentRelease", "agent", { version: VERSION, artifacts: [downloads.artifact] });
  const app = { name: "app", image: `${DOWNLOADS.name}/app:1`, command: ["/bin/sleep", "3600"] };
  await rollOut(server, "FleetDeployment", "web", { podmanV0: { containers: [app] } });
  for (const device of devices) {
    assertStringIncludes(await device.sh("readlink /usr/local/bin/fleet-agent"), VERSION);
    assertStringIncludes(await askPodman(device, "GET /libpod/containers/json"), app.image);
  }
}

/** A request for logs succeeds only while the device is connected. */
async function answers(server: LabDevice, id: string): Promise<void> {
  await shows(server, `fleetctl logs ${id} >/dev/null && echo answered || :`, /answered/);
}

async function reboot(device: LabDevice): Promise<void> {
  await device.shutDown("reboot");
  await device.boot();
}

async function revoke(server: LabDevice, device: LabDevice): Promise<void> {
  const connections = () => device.sh(`ss -Htn state established dst ${SERVER}:443 | awk '{print $3}'`);
  const before = await connections();
  assertMatch(before, /^\S+$/);
  // It fails unless the callout confirms within the promised time.
  await type(server, `fleetctl device revoke ${await idOf(device)} --reason stolen --timeout 5`);
  assert(!(await connections()).includes(before), "the connection is still open");
}

/** By now the server has restarted, and the device does too. */
async function assertStaysOut(server: LabDevice, device: LabDevice): Promise<void> {
  await reboot(device);
  await shows(device, `systemctl status ${AGENT} --lines=0 || :`, /activating[^]*this device is revoked/);
  assertMatch(await type(server, "fleetctl device revoke"), new RegExp(`${await idOf(device)}.*Disconnected`));
}

async function assertMove({ server, resolve }: World, devices: readonly LabDevice[]): Promise<void> {
  const moveTo = (name: string) => type(server, `fleetctl nats move --to tls://${name}:4222 --to wss://${name}:443`);
  const progress = (pattern: RegExp) => shows(server, "fleetctl nats move || :", pattern);
  const ids = await Promise.all(devices.map(idOf));

  await moveTo(WRONG_NAME);
  for (const id of ids) await progress(new RegExp(`Moved: 0 of 2 [^]*${id}.*: Cannot `));
  for (const id of ids) await answers(server, id);

  await resolve(OLD_NAME, NEW_NAME);
  await type(server, `${INSTALL} --host ${NEW_NAME}`);
  await moveTo(NEW_NAME);
  await progress(/Moved: 2 of 2 /);
  await type(server, "fleetctl nats move --withdraw");
  await progress(/dropped the old settings: 2 of 2 /);
}

async function assertReturnWithoutOldName({ server, resolve }: World, devices: readonly LabDevice[]): Promise<void> {
  await resolve(NEW_NAME);
  await type(
    server,
    `sed -zi 's/"earlierHosts": [^]]*]/"earlierHosts": []/' /etc/harmony-control/plan.json; ${INSTALL}`,
  );
  const oldName = `curl -sS --cacert /etc/harmony-control/admins/admin/ca.pem --resolve ${OLD_NAME}:443:${SERVER}`;
  assertMatch(await server.sh(`${oldName} https://${OLD_NAME} 2>&1 || :`), /no alternative certificate subject name/);
  await Promise.all(devices.map(reboot));
  for (const device of devices) {
    await ready(device);
    await answers(server, await idOf(device));
  }
}

async function evidence(machines: readonly LabDevice[]): Promise<string> {
  const journal = ["journalctl", "--no-pager", "--unit=fleet-*", "--lines=50"];
  const runs = await Promise.all(machines.filter(({ isOn }) => isOn).map((machine) => machine.exec(journal)));
  return runs.map(({ stdout }) => stdout).join("\n");
}

export const ONE_IMAGE: Scenario = {
  name: "one-image",
  title: "three devices join from one image and take rollouts; one is revoked, and the others follow the server's name",
  tools: ["squid"],
  async run(lab, note) {
    await using stack = new AsyncDisposableStack();
    const world = await prepare(lab, stack);
    const { server, squid } = world;
    const timed = async (figure: string, step: () => Promise<unknown>) => {
      const startMs = performance.now();
      await step();
      note(figure, Math.round((performance.now() - startMs) / 100) / 10);
    };
    await type(server, `${INSTALL} --host ${OLD_NAME} --websocket-port 443`);
    await type(server, "export FLEETCTL_CONFIG=/etc/harmony-control/admins/admin/fleetctl.json");
    // No use is spare, so the power cut must not cost one.
    await type(server, "fleetctl token create --group edge --uses 3");
    const { open, firewalled, proxied } = await makeDevices(world);
    const devices = [open, firewalled, proxied];
    try {
      await timed("joinSeconds", async () => {
        await Promise.all([firewalled.boot(), proxied.boot(), cutWhileJoining(open).then(() => open.boot())]);
        await assertJoined(server, devices);
      });
      await timed("rolloutSeconds", () => assertRollouts(world, devices));

      await timed("revokeSeconds", () => revoke(server, firewalled));
      await timed("moveSeconds", () => assertMove(world, [open, proxied]));
      await assertStaysOut(server, firewalled);
      await timed("returnSeconds", () => assertReturnWithoutOldName(world, [open, proxied]));
      assert((await squid.requests()).includes(`200 CONNECT ${NEW_NAME}:443`));
      assertStringIncludes(await type(server, "fleetctl nats check"), "no differences");
      await type(server, "fleetctl status");
    } catch (cause) {
      throw new Error(`On the server and the three devices:\n${await evidence([server, ...devices])}`, { cause });
    }
  },
};
