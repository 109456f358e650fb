/**
 * Installs a control plane and a device as `docs/start/production.md` says, adds Zitadel as `docs/guides/identity.md` says,
 * and makes later changes. Then it restores a backup of an earlier release's form, by hand and with the installer. A test
 * issuer stands in for Zitadel.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { addManagementApi } from "../../../testing/servers/identity/management_api.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import type { Device } from "../device.ts";
import { GuideSteps, prepareMachines, PRODUCTION_PAGE, readPage } from "../guides.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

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
  const [installation] = readPage(PRODUCTION_PAGE).split("## 4. ");
  const page = [installation, readPage("docs/guides/identity.md")].join("\n")
    .replaceAll("https://id.example.com", issuer.url).replaceAll("PROJECT_ID", issuer.projectId);
  return { boot, steps: new GuideSteps(page), issuer, token: addManagementApi(issuer) };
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

export const CONTROL_PLANE: Scenario = {
  name: "control-plane",
  title: "a control plane gets more kinds of login and other settings, and is restored on a new server",
  async run(lab, note) {
    await lab.device.shutDown("poweroff");
    await using stack = new AsyncDisposableStack();
    const { boot, steps, issuer, token } = await prepare(lab, stack);
    const next = (where: string) => steps.next(where).commands;
    const [server, joined, device, spare] = [await boot(), await boot(), await boot(), await boot()];
    await server.write("/root/zitadel-token", token, "0600");

    const startMs = performance.now();
    next("build machine");
    await type(server, next("server"));
    await copy("join.json", server, joined);
    await type(joined, next("device"));
    await shows(server, "fleetctl get devices", /edge-\w+.*Online.*NoRelease +- +edge/);
    note("securedFleetSeconds", Math.round((performance.now() - startMs) / 1_000));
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
