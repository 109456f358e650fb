/**
 * Types the commands of `docs/start/production.md`, and those for Zitadel in `docs/guides/identity.md`, on four fresh
 * machines. Then it restores a backup of an earlier release's form, by hand and with the installer. A test issuer stands
 * in for Zitadel, and a registry on this machine for Docker Hub.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { addManagementApi } from "../../../testing/servers/identity/management_api.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { examplesOf } from "../../e2e/demo/page_examples.ts";
import type { Device } from "../device.ts";
import { follow, GuideSteps, prepareMachines, PRODUCTION_PAGE, readPage, trustRegistry } from "../guides.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { appLayer } from "../lab_podman.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const EXAMPLE_IMAGE = "docker.io/library/busybox:1";
const EXAMPLE_DEVICE_ID = "edge-7k2m9x4qa1bc";
/** What the page's output shows of the machine and the version that it was taken from. */
const EXAMPLE_VALUES = new RegExp(`${EXAMPLE_IMAGE}|${EXAMPLE_DEVICE_ID}|x86_64|\\d+\\.\\d+\\.\\d+`, "g");
/** This scenario runs no apt, so the key needs only to look like one. */
const APT_KEY = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n-----END PGP PUBLIC KEY BLOCK-----\n";
const INSTALL = "~/release/install.sh --control-plane";
const PIDS = "systemctl show -p MainPID --value fleet-nats fleet-callout fleet-operator | xargs";

/** Earlier releases saved no keys, and their manual added them with `tar`. */
const BACK_UP_BY_HAND = `
  fleetctl nats backup backup
  rm -r backup/keys backup/keys.sha256
  tar -C /etc -cf backup/keys.tar harmony-control`;
const RESTORE_BY_HAND = `
  tar -C /etc -xf backup/keys.tar --no-same-owner
  ${INSTALL}
  export FLEETCTL_CONFIG=/etc/harmony-control/admins/admin/fleetctl.json
  systemctl stop fleet-operator
  fleetctl nats restore backup --replace
  systemctl restart fleet-nats fleet-operator`;

async function prepare(lab: LabFleet, stack: AsyncDisposableStack) {
  const authority = await createTestAuthority();
  const issuer = stack.use(new TestIssuer({ tls: await authority.issue() }));
  const bootMachine = await prepareMachines(lab, stack);
  const boot = async () => {
    const machine = await bootMachine();
    await machine.write("/usr/local/share/ca-certificates/issuer.crt", authority.caCert);
    await machine.sh("update-ca-certificates");
    return machine;
  };
  const page = [PRODUCTION_PAGE, "docs/guides/identity.md"].map(readPage).join("\n")
    .replaceAll("https://id.example.com", issuer.url).replaceAll("PROJECT_ID", issuer.projectId);
  return { boot, steps: new GuideSteps(page), issuer, token: addManagementApi(issuer) };
}

/** Serves the page's image to the device, and saves the page's manifest on the server with that image's address. */
async function prepareContainer(server: Device, device: Device, stack: AsyncDisposableStack): Promise<void> {
  const registry = stack.use(new ImageRegistry());
  const image = registry.add("library/busybox", await appLayer(device, "busybox"));
  await trustRegistry(device, registry);
  for (const example of examplesOf(readPage(PRODUCTION_PAGE))) {
    if (example.kind !== "file") continue;
    assertStringIncludes(example.text, EXAMPLE_IMAGE);
    await server.write(`/root/${example.name}`, example.text.replace(EXAMPLE_IMAGE, image));
  }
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
    const nextStep = (where: string, deviceId = EXAMPLE_DEVICE_ID) => {
      const { commands, shown } = steps.next(where);
      return { commands: commands.replace(EXAMPLE_DEVICE_ID, deviceId), shown: shown.replaceAll(EXAMPLE_VALUES, "…") };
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
    await follow(server, nextStep("server", deviceId));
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
    await type(server, BACK_UP_BY_HAND);
    await copy("backup", server, spare);
    await server.cut();
    await type(spare, RESTORE_BY_HAND);
    await shows(spare, "journalctl -u fleet-operator", /only observing/);
    assertStringIncludes(await type(spare, "fleetctl get device device-7 -o yaml"), "edge");
    // A restart ends only when the agent is READY on the new server.
    for (const machine of [device, joined]) await machine.sh("systemctl restart fleet-agent");
    await type(spare, "fleetctl delete device device-7 --yes");
    await shows(spare, "journalctl -u fleet-operator -o cat", /createDevice/);
    assertMatch(await type(spare, "fleetctl get devices -o name"), /^\S*edge-\w+$/);
    await type(spare, "fleetctl nats resume");
    await shows(spare, "fleetctl get devices", /device-7.*Online/);
    assertEquals(steps.left, []);

    await type(spare, `${INSTALL} --uninstall --purge; ${INSTALL} --restore backup`);
    await shows(spare, "fleetctl status -o json || :", /RestoreHold/);
    await joined.sh("systemctl restart fleet-agent");

    await type(spare, `${INSTALL} --uninstall --purge`);
    assertEquals(await spare.sh("find /etc /usr/lib /var/lib -name harmony-control; grep fleet- /etc/passwd || :"), "");
  },
};
