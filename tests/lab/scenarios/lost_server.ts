/**
 * Follows `docs/guides/backup.md` through the loss of the server, with three devices: one stays on, one is off during the
 * restore, and one joins after the backup.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import type { Device } from "../device.ts";
import { follow, GuideSteps, prepareMachines, PRODUCTION_PAGE, readPage, trustRegistry } from "../guides.ts";
import { appLayer, askPodman } from "../lab_podman.ts";
import { copy, shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";

const BACKUPS = "/var/backups/harmony-control";
const WAIT = "fleetctl wait deployment/till --for condition=Ready --timeout 5m";
const STATUS = "fleetctl status -o json || :";

function apply(image: string, soakSeconds = 0): string {
  const secrets = [{ name: "db-password", env: "PASSWORD" }];
  const containers = [{ name: "app", image, secrets, command: ["sh", "-c", "trap exit TERM; sleep 86400 & wait"] }];
  const spec = { allowedGroups: ["edge"], targetSelector: {}, soakSeconds, podmanV0: { containers } };
  const manifest = { apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name: "till" }, spec };
  return `echo '${JSON.stringify(manifest)}' | fleetctl apply -f -`;
}

const setSecret = (value: string) => `echo ${value} | fleetctl secret set db-password --group edge`;

async function containerOn(device: Device): Promise<{ readonly id: string; readonly startedAt: string }> {
  const { Id, State } = JSON.parse(await askPodman(device, "GET /libpod/containers/till.app/json"));
  assert(State.Running);
  return { id: Id, startedAt: State.StartedAt };
}

/** A backup that finds too little space leaves nothing behind, and the missing backups show in the status. */
async function assertSpaceIsSpared(server: Device): Promise<void> {
  await server.sh("fallocate -l $(($(df --output=avail -B1 /var | tail -n 1) - 100000000)) /var/filler");
  await server.sh(
    "touch -d '4 days ago' /var/lib/harmony-control/last-backup; systemctl start --no-block fleet-backup",
  );
  await shows(server, "journalctl -u fleet-backup -o cat", /that NATS may still need/);
  await shows(server, STATUS, /BackupOld/);
  await shows(server, "systemctl is-active fleet-backup || :", /failed/);
  assertEquals(await server.sh(`rm /var/filler; ls ${BACKUPS}`), "");
}

/** A backup fails while its folder's mount is missing, and writes nothing to the server's own disk. */
async function assertMountIsRequired(server: Device): Promise<void> {
  const install = "~/release/install.sh --control-plane --backup-dir";
  await type(server, `mount -t tmpfs share /mnt; ${install} /mnt/fleet; systemctl start fleet-backup; umount /mnt`);
  assertEquals(await server.sh("systemctl start fleet-backup 2>/dev/null || echo failed; ls /mnt"), "failed");
  await shows(server, "journalctl -u fleet-backup -o cat", /\/mnt is not mounted/);
}

/** Lets the timer find that it has missed a day, as after a night without power. */
async function letTimerFire(server: Device): Promise<void> {
  await server.sh(`
    systemctl stop fleet-backup.timer
    touch -d '2 days ago' /var/lib/systemd/timers/stamp-fleet-backup.timer
    systemctl start fleet-backup.timer`);
  await shows(server, `ls ${BACKUPS}/*/backup.json | wc -l; systemctl is-active fleet-backup || :`, /^2\ninactive/);
}

/** Kills the installer while it restores. Only the NATS process that it has started may run without syncing. */
async function assertKilledRestoreResumesSyncing(server: Device): Promise<void> {
  const install = "~/release/install.sh --control-plane";
  const syncInterval = () =>
    server.sh(`
      pid=$(systemctl show -p MainPID --value fleet-nats)
      sed -n 's/.*"sync_interval": //p' "$(tr '\\0' '\\n' </proc/$pid/cmdline | tail -n 1)"`);
  // The installer runs fleetctl through `env`.
  await server.sh("mkdir /root/killer");
  await server.write(
    "/root/killer/env",
    `#!/bin/sh\ncase "$*" in *--dry-run) ;; *' nats restore '*) kill -9 0 ;; esac\nexec /usr/bin/env "$@"\n`,
  );
  await type(server, `chmod +x killer/env; ! PATH=~/killer:$PATH setsid --wait ${install} --restore harmony-control`);
  assertEquals(await syncInterval(), '"2m"');
  assertStringIncludes(await server.sh("systemctl show -p ExecStart fleet-nats"), "/nats.conf");
  assertStringIncludes(await type(server, `! ${install} 2>&1`), "a restore has not finished");
  assertEquals(await syncInterval(), '"always"');
}

export const LOST_SERVER: Scenario = {
  name: "lost-server",
  title: "a new server takes over from the timer's backup, the previews are true, and no container restarts",
  async run(lab) {
    await lab.device.shutDown("poweroff");
    await using stack = new AsyncDisposableStack();
    const boot = await prepareMachines(lab, stack);
    const [server, spare, steady, late, newer] = [await boot(), await boot(), await boot(), await boot(), await boot()];
    const registry = stack.use(new ImageRegistry());
    const layer = await appLayer(steady, "till");
    const [first, second] = [registry.add("till-1", layer), registry.add("till-2", layer)];
    const production = new GuideSteps(readPage(PRODUCTION_PAGE));
    // The lab's registry has only the tag 1.
    const guide = new GuideSteps(readPage("docs/guides/backup.md").replaceAll(/till:(\d)/g, "till-$1:1"));
    const join = async (device: Device, devicesThen: number) => {
      await trustRegistry(device, registry);
      await copy("join.json", server, device);
      await type(device, "~/release/install.sh --join join.json --podman");
      await shows(server, "fleetctl get devices --containers | grep -c running || :", new RegExp(`^${devicesThen}$`));
      await type(server, WAIT);
    };

    production.next("build machine");
    assertStringIncludes(await type(server, production.next("server").commands), "Copy that folder off this machine");
    await assertSpaceIsSpared(server);
    await follow(server, guide.next("server"));
    await type(server, `${setSecret("first")}\n${apply(first)}`);
    await join(steady, 1);
    await type(server, "fleetctl label $(fleetctl get devices -o name) canary=true");
    await join(late, 2);
    await letTimerFire(server);
    assertEquals(await server.sh(`find ${BACKUPS} -perm /077 -o ! -user root`), "");
    assert(!(await type(server, STATUS)).includes("BackupOld"));
    await type(server, `cp -a ${BACKUPS} .`);
    await copy("harmony-control", server, spare);

    await type(server, `${apply(second)}\n${WAIT}\n${setSecret("second")} --wait`);
    await join(newer, 3);
    const before = await Promise.all([steady, newer].map(containerOn));
    const { id: lateId } = await containerOn(late);
    await late.shutDown("poweroff");
    await server.cut();

    await assertKilledRestoreResumesSyncing(spare);
    await follow(spare, guide.next("new server"));
    // This also compares the running server's `sync_interval`.
    await type(spare, "fleetctl nats check");
    await shows(spare, STATUS, /RestoreHold/);
    await shows(spare, "fleetctl device approve", /Returning/);
    await follow(spare, guide.next("new server"));
    const preview = guide.next("new server");
    await shows(spare, `exec 2>&1\n${preview.commands}`, /older version .* on 2 devices/);
    await follow(spare, preview);
    // The canary's long soak keeps the wave of the late device closed.
    await type(spare, apply(second, 3_600));
    const halfway = await type(spare, `exec 2>&1\n${preview.commands}`);
    assertMatch(halfway, /revert the secret db-password of deployment\/till to the backup's value on 2 devices/);
    assert(!halfway.includes("older version"), halfway);
    await type(spare, setSecret("second"));
    await follow(spare, guide.next("new server"));
    assertEquals(guide.left, []);

    await late.boot();
    await late.sh("systemctl start fleet-agent");
    await shows(late, "grep -lsa '^sleep.86400' /proc/[0-9]*/cmdline || :", /cmdline/);
    const booted = await containerOn(late);
    await shows(spare, "fleetctl get devices | grep -c Online", /^3$/);
    await shows(spare, "fleetctl get deployment till -o json", /"waiting": 1\b/);
    await type(spare, `${apply(second)}\n${WAIT}`);
    await shows(spare, "fleetctl get deployment till -o json", /"ready": 3\b/);
    assertEquals(await Promise.all([steady, newer, late].map(containerOn)), [...before, { ...booted, id: lateId }]);
    assertEquals(await spare.sh("systemctl is-active fleet-backup.timer"), "active");
    await assertMountIsRequired(spare);
  },
};
