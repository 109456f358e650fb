/**
 * Applications that come back, with their data, without anybody logging in to the device.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import {
  appLayer,
  askPodman,
  importAppImage,
  LIST_DEPLOYED,
  PODMAN_STORAGE,
  podmanSocket,
  startRegistry,
} from "../lab_podman.ts";
import { programLayer } from "../program_images.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const WAIT_MS = 120_000;
const PORT = 8080;

function script(name: string, text: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  return containerOf(name, { command: ["/bin/sh", "-c", text], stopTimeoutSeconds: 1, ...more });
}

/** Serves a folder on the device's {@link PORT}, after a prelude. */
function server(prelude: string, folder: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  const ports = [{ hostPort: PORT, containerPort: 80 }];
  return script("app", `${prelude}\nexec busybox httpd -f -p 80 -h ${folder}`, { ports, ...more });
}

async function untilServed(device: Device, file: string, expected: string): Promise<void> {
  const read = () => device.exec(["curl", "-sf", "-m", "2", `http://127.0.0.1:${PORT}/${file}`]);
  await waitUntil(`"${expected}" in ${file}`, async () => (await read()).stdout.trim() === expected, WAIT_MS, 500);
}

async function freeze(device: Device, name: string): Promise<void> {
  const { State } = JSON.parse(await askPodman(device, `GET /libpod/containers/${name}/json`));
  await device.sh(`kill -STOP ${State.Pid}`);
}

/** Applies the deployment `shop`, for the devices with these labels. */
async function apply(lab: LabFleet, fleetctl: Fleetctl, container: WorkloadContainer, matchLabels = {}) {
  const spec = { allowedGroups: [GROUP], targetSelector: { matchLabels }, soakSeconds: 0 };
  const manifest = {
    apiVersion: API_VERSION,
    kind: "FleetDeployment",
    metadata: { name: "shop" },
    spec: { ...spec, podmanV0: { containers: [container] } },
  };
  await Deno.writeTextFile(`${lab.fleet.directory}/shop.json`, JSON.stringify(manifest));
  await fleetctl("apply", "-f", "shop.json");
}

const offlineBoot: Scenario = {
  name: "offline-boot",
  title: "a device that boots without its link restarts a frozen container, and repeats an interrupted migration",
  options: WORKLOAD_OPTIONS,
  async run({ device, fleet }) {
    await importAppImage(device);
    const volumes = [{ type: "named" as const, source: "data", target: "/data" }];
    const command = ["/bin/busybox", "wget", "-qO-", "127.0.0.1/starts"];
    const healthCheck = { command, intervalSeconds: 3, timeoutSeconds: 2, retries: 1, restart: true };
    const job = (name: string) =>
      script(name, `printf x >>/data/${name}; [ $(cat /data/${name}) = xx ] || sleep 600`, {
        volumes,
        restartPolicy: "no",
      });
    const dependsOn = [{ name: "migrate", condition: "completed" as const }];
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([
      entryDocument(1, [server("printf x >>/data/starts", "/data", { healthCheck, volumes })]),
      {
        ...entryDocument(2, [
          job("migrate"),
          job("report"),
          script("app", "echo up >/data/app; sleep 600", { dependsOn, volumes }),
        ]),
        schema: 4,
      },
    ]);
    for (const file of ["starts", "migrate", "report"]) await untilServed(device, file, "x");

    await device.shutDown("reboot");
    await fleet.server.kill9();
    await device.boot();
    await untilServed(device, "starts", "xx");
    await untilServed(device, "app", "up");
    await freeze(device, "web-1.app");
    await untilServed(device, "starts", "xxx");
    await untilServed(device, "report", "x");
    await fleet.server.restart();
  },
};

const POSTGRES_IMAGE = "localhost/postgres:15";
/** Adds a row at each start, and publishes the number of rows. */
const POSTGRES_SCRIPT = `export PATH=/usr/lib/postgresql/15/bin:/usr/bin PGDATA=/var/lib/postgresql/data PGHOST=/tmp
[ -d $PGDATA ] || initdb --auth trust
pg_ctl start --wait --options '-k /tmp'
psql -c 'create table if not exists sales (id serial); insert into sales default values'
echo "rows: $(psql -Atc 'select count(*) from sales')"
trap 'pg_ctl stop; exit' TERM; sleep 86400 & wait`;

const postgresDeselected: Scenario = {
  name: "postgres-deselected",
  title: "PostgreSQL in its image's own volume has its rows after a wrong label, and after its deployment was deleted",
  options: WORKLOAD_OPTIONS,
  tools: ["mmdebstrap"],
  async run(lab) {
    const { device, fleet: { directory } } = lab;
    await Deno.copyFile(await programLayer(["postgresql"]), `${directory}/share/postgres.tar`);
    await device.refresh();
    const query = new URLSearchParams({ reference: POSTGRES_IMAGE, changes: "VOLUME=/var/lib/postgresql" });
    await askPodman(device, `POST /libpod/images/import?${query}`, "/mnt/share/postgres.tar");
    const db = script("db", POSTGRES_SCRIPT, { image: POSTGRES_IMAGE, user: "postgres", stopTimeoutSeconds: 20 });
    const untilRows = (count: number) =>
      waitUntil(
        `${count} rows`,
        async () => {
          const log = await askPodman(device, "GET /libpod/containers/shop.db/logs?stdout=true").catch(() => "");
          return log.includes(`rows: ${count}`);
        },
        WAIT_MS,
        500,
      );
    const isEmpty = async () => JSON.parse(await askPodman(device, LIST_DEPLOYED)).length === 0;
    await withOperator(lab, async (fleetctl) => {
      const label = (site: string) => fleetctl("label", "device", DEVICE_ID, `site=${site}`, "--overwrite");
      await label("lab");
      await apply(lab, fleetctl, db, { site: "lab" });
      await untilRows(1);
      await label("lba");
      await waitUntil("the container's removal", isEmpty, WAIT_MS, 500);
      await device.shutDown("reboot");
      await device.boot();
      await label("lab");
      await untilRows(2);
      await fleetctl("delete", "deployment", "shop");
      await waitUntil("the container's removal", isEmpty, WAIT_MS, 500);
      await apply(lab, fleetctl, db, { site: "lab" });
      await untilRows(3);
    });
    const volumes: { Anonymous?: boolean }[] = JSON.parse(await askPodman(device, "GET /libpod/volumes/json"));
    assertEquals(volumes.filter(({ Anonymous }) => Anonymous).length, 1);
  },
};

/** Fills the disk from a container's own layer, and with a log that takes every block that comes free. */
async function fillFromLayer(device: Device, name: string): Promise<void> {
  const freeKiB = async () => Number(await device.sh(`df -k --output=avail ${PODMAN_STORAGE} | tail -n 1`));
  const bulk = `busybox fallocate -l ${(await freeKiB() - 20_000) * 1_024} /bulk`;
  const runaway = "while sleep 0.2; do cat /dev/zero >>/log; done 2>/dev/null";
  await device.sh(
    `podman --url unix://${await podmanSocket(device)} exec --detach ${name} sh -c '${bulk}; ${runaway}'`,
  );
  await waitUntil("a full disk", async () => await freeKiB() < 100, WAIT_MS, 250);
}

const staleFiles: Scenario = {
  name: "stale-files",
  title: "recreating a container gets rid of a stale lock, and of a runaway file that leaves no room for its change",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    await using registry = await startRegistry(lab);
    const publish = async (name: string) => registry.add(name, await appLayer(device, name));
    const locking = (image: string, version: string) =>
      server(
        `busybox mkdir /lock || exit 1; cat /name >/anonymous/name; [ -e /anonymous/first ] || echo ${version} >/anonymous/first`,
        "/anonymous",
        { image },
      );
    const [first, second] = [await publish("one"), await publish("two")];
    await withOperator(lab, async (fleetctl) => {
      await apply(lab, fleetctl, locking(first, "a"));
      await untilReported(fleet.bus, ["shop 1 ready"], DEVICE_ID, WAIT_MS);
      const refused = await assertRejects(() => fleetctl("restart", DEVICE_ID, "shop/app"), Error, "does not stay up");
      assert(refused.message.includes(`fleetctl restart ${DEVICE_ID} shop/app --recreate`), refused.message);
      assertEquals(
        await fleetctl("restart", DEVICE_ID, "shop/app", "--recreate"),
        `shop/app recreated on ${DEVICE_ID}\n`,
      );
      await untilServed(device, "name", "one");

      // The first change has its image, and cannot create its container. The second cannot even pull.
      for (const [generation, image] of [[2, first], [3, second]] as const) {
        await fillFromLayer(device, "shop.app");
        await apply(lab, fleetctl, locking(image, `generation-${generation}`));
        await untilReported(fleet.bus, [`shop ${generation} ready`], DEVICE_ID, WAIT_MS);
      }
      await untilServed(device, "name", "two");
      await untilServed(device, "first", "a");
    });
  },
};

/** Stands in for a serial adapter and for a printer, whose folder the kernel removes with its last node. */
const PLUG = "mknod -m 660 /dev/ttyUSB0 c 1 5; mkdir /dev/usb; mknod -m 660 /dev/usb/lp0 c 1 5";
/** Counts its starts, and says every second how many of its two nodes it can read. */
const READER = `printf x >>/data/starts
while sleep 1; do (busybox head -c 1 /dev/meter; busybox head -c 1 /dev/usb/lp0) | busybox wc -c >/data/nodes; done &`;

const repluggedHardware: Scenario = {
  name: "replugged-hardware",
  title: "a container of a user other than root serves port 80, and gets hardware back that was unplugged",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    await importAppImage(device);
    await device.sh(PLUG);
    await lab.installAgain("--allow-device serial --allow-device /dev/usb");
    const app = server(READER, "/data", {
      user: "1000:1000",
      devices: [{ source: "/dev/ttyUSB0", target: "/dev/meter" }, { source: "/dev/usb" }],
      volumes: [{ type: "named", source: "data", target: "/data", uid: 1000 }],
    });
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([{ ...entryDocument(1, [app]), schema: 5 }]);
    await untilServed(device, "nodes", "2");
    let starts = "x";
    for (const [node, folder] of [["/dev/ttyUSB0", ""], ["/dev/usb/lp0", "/dev/usb"]]) {
      // This is what the kernel does to the node of hardware that is unplugged.
      await device.sh(`chown 0:0 ${node}; chmod 0 ${node}; rm ${node}; ${folder && `rmdir ${folder}`}`);
      await untilServed(device, "nodes", "1");
      await device.sh(`mkdir -p "$(dirname ${node})"; mknod -m 660 ${node} c 1 5; fleet-allow-devices rw`);
      await untilServed(device, "nodes", "2");
      await untilServed(device, "starts", starts += "x");
    }
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
  },
};

/** Containers that come back. */
export const RECOVERY: readonly Scenario[] = [offlineBoot, postgresDeselected, staleFiles, repluggedHardware];
