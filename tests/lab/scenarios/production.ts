/**
 * Types the commands of `docs/start/production.md`, those for Zitadel in `docs/guides/identity.md`, and those of
 * `docs/guides/backup.md` on four fresh machines. A test issuer stands in for Zitadel, and a registry on this machine for
 * Docker Hub.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { fileURLToPath } from "node:url";
import { freePort } from "../../../testing/free_port.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { addManagementApi } from "../../../testing/servers/identity/management_api.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { findNatsServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { examplesOf, firstMissingLine } from "../../e2e/demo/page_examples.ts";
import type { Device } from "../device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { appLayer } from "../lab_podman.ts";
import { buildRelease } from "../lab_release.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const REPOSITORY = fileURLToPath(new URL("../../..", import.meta.url));
const HOST = "nats.example.com";
const PRODUCTION_PAGE = "docs/start/production.md";
const EXAMPLE_IMAGE = "docker.io/library/busybox:1";
const EXAMPLE_DEVICE_ID = "edge-7k2m9x4qa1bc";
/** What the page's output shows of the machine and the version that it was taken from. */
const EXAMPLE_VALUES = new RegExp(`${EXAMPLE_IMAGE}|${EXAMPLE_DEVICE_ID}|x86_64|\\d+\\.\\d+\\.\\d+`, "g");
/** This scenario runs no apt, so the key needs only to look like one. */
const APT_KEY = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n-----END PGP PUBLIC KEY BLOCK-----\n";
const INSTALL = "~/release/install.sh --control-plane";
const PIDS = "systemctl show -p MainPID --value fleet-nats fleet-callout fleet-operator | xargs";

/** The commands of a block that starts with `# On the`, and the output that the page shows right below it. */
interface Step {
  readonly commands: string;
  readonly shown: string;
}

/** Sets up what the page lists as needed, except for `nats-server`, which waits in /mnt. */
async function prepare(lab: LabFleet, stack: AsyncDisposableStack) {
  const authority = await createTestAuthority();
  const issuer = stack.use(new TestIssuer({ tls: await authority.issue() }));
  const release = `${lab.fleet.directory}/release`;
  await buildRelease(release);
  const binds = { "/root/release": release, "/mnt/nats-server": await Deno.realPath(await findNatsServer()) };
  const boot = async () => {
    const machine = stack.use(await lab.kind.create({ system: lab.device.system, binds, sharesNetwork: true }));
    await machine.boot();
    await machine.exec(["systemctl", "is-system-running", "--wait"]);
    await machine.write("/usr/local/share/ca-certificates/issuer.crt", authority.caCert);
    await machine.sh(`update-ca-certificates; echo 127.0.0.1 ${HOST} >>/etc/hosts`);
    return machine;
  };
  // The machines share this one's network, so the server gets a free loopback port.
  const port = freePort();
  const guides = [PRODUCTION_PAGE, "docs/guides/identity.md", "docs/guides/backup.md"];
  const page = guides.map((path) => Deno.readTextFileSync(`${REPOSITORY}${path}`)).join("\n")
    .replaceAll("https://id.example.com", issuer.url).replaceAll("PROJECT_ID", issuer.projectId)
    .replaceAll(":4222", `:${port}`).replace(`--host ${HOST}`, `$& --listen 127.0.0.1 --port ${port}`);
  const blocks = page.matchAll(/```sh\n(# On the [^]*?)```(?:\s*```text\n([^]*?)```)?/g);
  const steps = Array.from(blocks, ([, commands = "", shown = ""]): Step => ({ commands, shown }));
  return { boot, steps, issuer, token: addManagementApi(issuer) };
}

/** Serves the page's image to the device, and saves the page's manifest on the server with that image's address. */
async function prepareContainer(server: Device, device: Device, stack: AsyncDisposableStack): Promise<void> {
  const registry = stack.use(new ImageRegistry());
  const image = registry.add("library/busybox", await appLayer(device, "busybox"));
  const insecure = `[[registry]]\nlocation = "${registry.host}"\ninsecure = true\n`;
  await device.write("/etc/containers/registries.conf.d/lab.conf", insecure);
  // A machine that shares this one's network has a read-only /proc/sys, so Podman cannot set its usual parameters.
  await device.sh("mkdir -p /etc/containers/containers.conf.d");
  await device.write("/etc/containers/containers.conf.d/lab.conf", "[containers]\ndefault_sysctls = []\n");
  for (const example of examplesOf(await Deno.readTextFile(`${REPOSITORY}${PRODUCTION_PAGE}`))) {
    if (example.kind !== "file") continue;
    assertStringIncludes(example.text, EXAMPLE_IMAGE);
    await server.write(`/root/${example.name}`, example.text.replace(EXAMPLE_IMAGE, image));
  }
}

/** Types a step, with the device's real id in place of the page's, and compares its output with the page's. */
async function follow(machine: Device, { commands, shown }: Step, deviceId = EXAMPLE_DEVICE_ID): Promise<void> {
  const output = await type(machine, `exec 2>&1\n${commands.replace(EXAMPLE_DEVICE_ID, deviceId)}`);
  const lines = shown.replaceAll(EXAMPLE_VALUES, "…").split("\n");
  assertEquals(firstMissingLine(lines, output), undefined, `${commands}did not print what the page shows:\n${output}`);
}

async function assertPasswordAfterReload(server: Device): Promise<void> {
  const before = await type(server, PIDS);
  await type(server, "systemctl reload fleet-nats");
  assertEquals(await type(server, PIDS), before);
  await type(server, "fleetctl device enroll device-1; systemctl reload fleet-nats");
  // The check logs in as that device.
  await shows(server, "fleetctl nats check || :", /no differences/);
}

async function assertLaterChanges(server: Device): Promise<void> {
  const before = await type(server, PIDS);
  assertStringIncludes(await type(server, INSTALL), "Nothing to change");
  assertEquals(await type(server, PIDS), before);
  await type(server, `sed -i '1a "logLevel": "warn",' /etc/harmony-control/operator/operator.json; ${INSTALL}`);
  assertEquals((await type(server, PIDS)).split(" ").map((pid) => before.split(" ").includes(pid)), [
    true,
    true,
    false,
  ]);
  await type(server, `rm /etc/harmony-control/callout/signing.seed; ${INSTALL} --fleet-size 2000`);
  await type(server, "systemctl reload fleet-nats");
  for (const [user, folder] of [["nats", "nats-1"], ["operator", "operator"], ["callout", "callout"]]) {
    const readable = `runuser -u fleet-${user} -- find -mindepth 1 -maxdepth 1 -readable`;
    assertEquals(await server.sh(`cd /etc/harmony-control; ${readable}`), `./${folder}`);
  }
  await server.shutDown("reboot");
  await server.boot();
  await shows(server, "fleetctl nats check || :", /no differences/);
}

export const PRODUCTION_GUIDE: Scenario = {
  name: "production-guide",
  title:
    "the guides lead from empty machines to a container in a secured fleet, and restore that fleet on a new server",
  async run(lab, note) {
    await lab.device.shutDown("poweroff");
    await using stack = new AsyncDisposableStack();
    const { boot, steps, issuer, token } = await prepare(lab, stack);
    const nextStep = (where: string) => {
      const step = steps.shift() ?? { commands: "", shown: "" };
      assertMatch(step.commands, new RegExp(`^# On the ${where}\n`));
      return step;
    };
    const next = (where: string) => nextStep(where).commands;
    const [server, joined, device, spare] = [await boot(), await boot(), await boot(), await boot()];
    assertStringIncludes(await type(server, `${INSTALL} 2>&1 || :`), "cannot find nats-server in PATH");
    for (const machine of [server, spare]) await machine.sh("ln -s /mnt/nats-server /usr/local/bin");
    await server.write("/root/zitadel-token", token, "0600");
    await prepareContainer(server, joined, stack);

    const startMs = performance.now();
    await follow(server, nextStep("server"));
    await follow(server, nextStep("server"));
    await copy("join.json", server, joined);
    await joined.write("/root/harmony-fleet.asc", APT_KEY);
    await follow(joined, nextStep("device"));
    await shows(server, "fleetctl get devices", /edge-\w+.*Online.*NoRelease +- +edge/);
    await follow(server, nextStep("server"));
    note("securedFleetSeconds", Math.round((performance.now() - startMs) / 1_000));
    await follow(server, nextStep("server"));
    const deviceId = (await type(server, "fleetctl get devices -o name")).replace("device/", "");
    await follow(server, nextStep("server"), deviceId);
    await assertPasswordAfterReload(server);

    await type(server, next("server"));
    const printed = await type(server, next("server"));
    await copy("device-7", server, device);
    const onDevice = next("device");
    assertStringIncludes(onDevice.replaceAll(/\\\n +/g, ""), printed);
    assertStringIncludes(await type(device, onDevice), "is READY");
    await type(server, next("server"));
    await shows(server, "fleetctl get devices", /device-7.*Online/);

    await assertLaterChanges(server);
    issuer.fault = () => new Response(null, { status: 503 });
    await server.sh("systemctl restart fleet-callout");
    await device.sh("systemctl restart fleet-agent");
    issuer.fault = undefined;
    await type(server, next("server"));
    await copy("backup", server, spare);
    await server.cut();
    await type(spare, next("new server"));
    await shows(spare, "journalctl -u fleet-operator", /only observing/);
    assertStringIncludes(await type(spare, "fleetctl get device device-7 -o yaml"), "edge");
    // A restart ends only when the agent is READY on the new server.
    for (const machine of [device, joined]) await machine.sh("systemctl restart fleet-agent");
    await type(spare, "fleetctl delete device device-7 --yes");
    await shows(spare, next("new server"), /createDevice/);
    assertMatch(await type(spare, "fleetctl get devices -o name"), /^\S*edge-\w+$/);
    await type(spare, next("new server"));
    await shows(spare, "fleetctl get devices", /device-7.*Online/);
    assertEquals(steps, []);

    await type(spare, `${INSTALL} --uninstall --purge`);
    assertEquals(await spare.sh("find /etc /usr/lib /var/lib -name harmony-control; grep fleet- /etc/passwd || :"), "");
  },
};
