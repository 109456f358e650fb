/**
 * Takes a control plane that 0.3.0 installed on nats-server 2.10 to the server that a release ships, and back as
 * `docs/guides/upgrading.md` says. A joined device runs the real stack meanwhile, and a client judges it.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { existsSync } from "node:fs";
import { basename, isAbsolute } from "node:path";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { buildRelease as buildEarlier } from "../../../testing/builds/earlier_release.ts";
import { shellQuote } from "../../../testing/run_program.ts";
import {
  findOldestServer,
  findShippedServer,
  natsServerVersion,
} from "../../../testing/servers/nats/find_nats_server.ts";
import { RELEASE_0_3_0 } from "../../compatibility/kept_releases.ts";
import type { Device } from "../device.ts";
import { follow, GuideSteps, HOST, readPage } from "../guides.ts";
import { type ContainerOptions, LabDevice } from "../lab_device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { FIRST_ADDRESS } from "../lab_network.ts";
import { type Fleetctl, GROUP } from "../lab_operator.ts";
import { APP_IMAGE, askPodman, importAppImage, LIST_DEPLOYED, trustRegistry } from "../lab_podman.ts";
import { buildRelease } from "../lab_release.ts";
import { RealStack, STACK_NAME, STACK_TOOLS, untilStackIs } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

/** The version that the guide's examples go back to. */
const VERSION_IN_GUIDE = "2.10.27";
/** Both are set on 2.10, and no device gets either before its move, so only the server can have kept them. */
const SECRETS = { upgraded: "first-value", returned: "second-value" } as const;

interface Site {
  readonly server: Device;
  readonly device: Device;
  readonly fleetctl: Fleetctl;
}

/** Runs the server's `fleetctl`. Files of this machine among the arguments are copied there first. */
function fleetctlOn(server: Device): Fleetctl {
  return async (...args) => {
    const words: string[] = [];
    for (const arg of args) {
      const isFile = isAbsolute(arg) && existsSync(arg);
      if (isFile) await server.write(`/root/${basename(arg)}`, await Deno.readTextFile(arg));
      words.push(shellQuote(isFile ? basename(arg) : arg));
    }
    return await type(server, `fleetctl ${words.join(" ")}`);
  };
}

async function installEarlier(lab: LabFleet, oldServer: string, machines: AsyncDisposableStack): Promise<Site> {
  const [earlier, release] = [`${lab.fleet.directory}/earlier`, `${lab.fleet.directory}/release`];
  await buildRelease(earlier, (await buildEarlier(RELEASE_0_3_0)).source);
  await buildRelease(release);
  const binds = { "/root/earlier": earlier, "/root/release": release, "/usr/local/bin/nats-server": oldServer };
  const boot = async (options: Partial<ContainerOptions>) => {
    const machine = machines.use(await LabDevice.create({ system: lab.device.system, binds, ...options }));
    await machine.boot();
    await machine.exec(["systemctl", "is-system-running", "--wait"]);
    await machine.sh(`echo ${FIRST_ADDRESS} ${HOST} >>/etc/hosts`);
    return machine;
  };
  const server = await boot({});
  const device = await boot({ neighbour: { of: server, address: "192.0.2.11" } });
  await type(server, `~/earlier/install.sh --control-plane --host ${HOST} --join-group ${GROUP} --websocket-port 443`);
  await copy("join.json", server, device);
  await type(device, "~/earlier/install.sh --join join.json --podman");
  await importAppImage(device);
  for (const [name, value] of Object.entries(SECRETS)) {
    await type(server, `printf ${value} | fleetctl secret set ${name} --group ${GROUP} --yes`);
  }
  return { device, fleetctl: fleetctlOn(server), server };
}

/** What no move may change. */
async function stateOf({ device, fleetctl }: Site) {
  const resources = [];
  for (const kind of ["devices", "deployments"]) {
    for (const name of (await fleetctl("get", kind, "-o", "name")).split("\n")) {
      const { metadata: { generation, labels, uid }, spec } = JSON.parse(await fleetctl("get", name, "-o", "json"));
      resources.push({ generation, labels, name, spec, uid });
    }
  }
  const listed: Record<string, unknown>[] = JSON.parse(await askPodman(device, LIST_DEPLOYED));
  const containers = listed.map(({ Id, Pid, StartedAt, State }) => `${Id} ${Pid} ${StartedAt} ${State}`).sort();
  return { containers, resources };
}

/** Rolls out a new container that prints a secret's digest, because logs hide the secret itself. */
async function assertSecretArrives({ fleetctl, server }: Site, name: keyof typeof SECRETS): Promise<void> {
  const command = ["/bin/sh", "-c", `/bin/busybox sha256sum /run/secrets/${name}; exec sleep 3600`];
  const containers = [{ name: "app", image: APP_IMAGE, command, secrets: [{ name }] }];
  const spec = { allowedGroups: [GROUP], targetSelector: {}, soakSeconds: 0, podmanV0: { containers } };
  const manifest = { apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name }, spec };
  await server.write("/root/reader.json", JSON.stringify(manifest));
  await fleetctl("apply", "-f", "reader.json");
  await fleetctl("wait", `deployment/${name}`, "--for", "condition=Ready", "--timeout", "180");
  const id = basename(await fleetctl("get", "devices", "-o", "name"));
  assertStringIncludes(await fleetctl("logs", id, `${name}/app`), sha256Hex(SECRETS[name]));
}

function runningVersion(server: Device): Promise<string> {
  return server.sh("/proc/$(systemctl show -p MainPID --value fleet-nats)/exe --version | sed 's/.*: v//'");
}

/** Reruns the installer, and types the command that it prints. @returns the backup from before the upgrade */
async function upgrade(server: Device, steps: GuideSteps, oldVersion: string): Promise<string> {
  const rerun = await follow(server, steps.next("server"));
  assertEquals(await runningVersion(server), oldVersion);
  assertMatch(rerun, /install\.sh: warning: nats-server .* is unpatched, .* WebSocket port/);
  assertMatch(await type(server, "fleetctl nats check 2>&1"), /is unpatched, .* WebSocket port/);

  const [command = "false"] = /\S+ --control-plane --nats-binary \S+/.exec(rerun) ?? [];
  await server.sh("touch /var/backups/file");
  const refusal = await type(server, `! ${command} --backup-dir /var/backups/file/below 2>&1`);
  assertStringIncludes(refusal, "nothing was replaced");
  assertEquals(await runningVersion(server), oldVersion);

  // This server is the release's, except that it does not know one of the settings.
  const [install, shipped] = command.split(" --nats-binary ");
  const dropSetting = '[ "$1" != -t ] || sed -i s/^write_deadline/dropped_setting/ "$3"';
  await server.write("/root/strict", `#!/bin/sh\n${dropSetting}\nexec ${shipped} "$@"\n`);
  const rejection = await type(server, `chmod +x strict; ! ${install} --nats-binary strict 2>&1`);
  assertStringIncludes(rejection, 'unknown field "dropped_setting"');
  assertStringIncludes(await server.sh("/usr/lib/harmony-control/nats-server --version"), oldVersion);

  const output = await type(server, `${command} 2>&1; fleetctl nats check 2>&1`);
  assert(!output.includes("unpatched"), output);
  const [, backup] = /^\+ back up to (.+)$/m.exec(output) ?? [];
  assert(backup !== undefined, output);
  return backup;
}

export const NATS_UPGRADE: Scenario = {
  name: "nats-upgrade",
  title: "a control plane of 0.3.0 moves from nats-server 2.10 to the shipped one and back, and no container restarts",
  options: { setupOptions: "--podman" },
  tools: ["git", ...STACK_TOOLS],
  async run(lab) {
    const oldServer = await findOldestServer();
    assert(oldServer !== null, "this machine has no nats-server 2.10; run ./dev setup --all");
    const oldVersion = await natsServerVersion(oldServer);
    const page = readPage("docs/guides/upgrading.md").replaceAll(VERSION_IN_GUIDE, oldVersion);
    const steps = new GuideSteps(page, { sharesNetwork: false });
    await using stack = await RealStack.start(lab);
    await lab.device.cut();
    await using machines = new AsyncDisposableStack();
    const site = await installEarlier(lab, await Deno.realPath(oldServer), machines);
    const { device, fleetctl, server } = site;
    await trustRegistry(device, stack.registry);
    await stack.release(fleetctl);
    await using client = new StackClient(device);
    let api = 1;
    await client.served(`${api}`);

    const assertHarmless = async <T>(move: () => Promise<T>, version: string, secret: keyof typeof SECRETS) => {
      const before = await stateOf(site);
      const result = await move();
      assertEquals(await runningVersion(server), version);
      await assertSecretArrives(site, secret);
      await untilStackIs(fleetctl, "Ready");
      // By now the device has acted on all that the server has told it, and has only the secret's reader in addition.
      const after = await stateOf(site);
      assertEquals(after.containers.filter((line) => before.containers.includes(line)), before.containers);
      assertEquals(after.resources.filter(({ name }) => basename(name) !== secret), before.resources);
      assertEquals(await client.served(`${api}`), [], "the outages");
      await stack.release(fleetctl, { api: `${++api}` });
      await client.served(`${api}`);
      return result;
    };
    const shippedVersion = await natsServerVersion(await findShippedServer());
    const backup = await assertHarmless(() => upgrade(server, steps, oldVersion), shippedVersion, "upgraded");
    const goBack = async () => {
      // Going back must not need the server, which may be the reason for going back.
      await server.sh("systemctl stop fleet-nats");
      await follow(server, steps.next("server"));
    };
    await assertHarmless(goBack, oldVersion, "returned");

    // The guide's last resort: the backup from before the upgrade, as an ordinary user has copied it.
    await server.sh(`cp -R ${backup} /var/tmp/copy; chown -R nobody: /var/tmp/copy`);
    const { commands, shown } = steps.next("server");
    await follow(server, { commands: commands.replace("BACKUP", "/var/tmp/copy"), shown });
    await shows(server, "fleetctl status -o json || :", /RestoreHold/);
    assertMatch(await fleetctl("get", "deployments", "-o", "name"), new RegExp(`^\\w+/${STACK_NAME}$`));
    assertEquals(steps.left, []);
  },
};
