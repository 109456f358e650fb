/**
 * Images and volumes on overlay storage, when the power fails.
 *
 * @module
 */
import { assertEquals, assertMatch, assertNotEquals, assertRejects } from "@std/assert";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import type { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { interruptImage } from "../../../testing/servers/podman/interrupted_image.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { appLayer, askPodman, PODMAN_STORAGE, runPodman, startRegistry } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const PORT = 8080;
const PROGRAMS = `${PODMAN_STORAGE}/overlay/*/diff/bin/busybox`;
/** Lists the data folders of the application's volumes. */
const LIST_VOLUMES = `ls -d ${PODMAN_STORAGE}/volumes/*/_data | grep -v /fleet-volume-editor/`;

/** Publishes an image of two layers that no other image has. */
async function publish({ device }: LabFleet, registry: ImageRegistry, name: string): Promise<string> {
  return registry.add(name, [await appLayer(device, `${name}-base`), await appLayer(device, name)]);
}

/** Deploys a web server for the image's volume, with a named volume inside it. */
async function deploy(lab: LabFleet, generation: number, changes: Parameters<typeof containerOf>[1]): Promise<void> {
  const app = containerOf("app", {
    command: ["/bin/busybox", "httpd", "-f", "-p", "80", "-h", "/anonymous"],
    ports: [{ hostPort: PORT, containerPort: 80 }],
    volumes: [{ type: "named", source: "named", target: "/anonymous/named" }],
    stopTimeoutSeconds: 1,
    ...changes,
  });
  const entry = { ...entryDocument(1, [app], generation), schema: 5 };
  await new DesiredStateWriter(lab.fleet.bus, DEVICE_ID).write([entry]);
}

/** Runs a script that must succeed in the deployed container, and returns its output. */
async function runInApp({ device }: LabFleet, script: string): Promise<string> {
  const { code, stderr, stdout } = await runPodman(device, "exec", "web-1.app", "/bin/sh", "-c", script);
  assertEquals(code, 0, stderr);
  return stdout.trimEnd();
}

function untilStatus(lab: LabFleet, status: string): Promise<unknown> {
  return untilReported(lab.fleet.bus, [`web-1 ${status}`], DEVICE_ID, 90_000);
}

/** Deploys the first generation, and puts a file into each of its volumes. */
async function deployWithData(lab: LabFleet, image: string): Promise<void> {
  const { device } = lab;
  await deploy(lab, 1, { image });
  await untilStatus(lab, "1 ready");
  const folders = await device.sh(LIST_VOLUMES);
  for (const folder of folders.split("\n")) await device.write(`${folder}/data`, "kept\n");
}

/** The container serves the data of both volumes on its published port, and no further volume has appeared. */
async function untilServed({ device }: LabFleet): Promise<void> {
  const urls = ["data", "named/data"].map((path) => `http://127.0.0.1:${PORT}/${path}`);
  const isServed = async () => (await device.exec(["curl", "-sf", "-m", "5", ...urls])).stdout === "kept\nkept\n";
  await waitUntil("the data to be served", isServed, 90_000, 250);
  assertEquals(await device.sh(`${LIST_VOLUMES} | wc -l`), "2");
}

async function cutPower({ device }: LabFleet): Promise<void> {
  await device.write("/root/unsynced", "");
  await device.sh("echo lost >>/root/unsynced");
  await device.cut();
  await device.boot();
  assertEquals(await device.sh("cat /root/unsynced"), "", "the cut must lose what was not synced");
}

function emptyPrograms({ device }: LabFleet): Promise<string> {
  return device.sh(`find ${PROGRAMS} -size 0`);
}

const cutAfterPull: Scenario = {
  name: "workloads-cut-after-pull",
  title: "an image and a new container survive a power cut, and the image's volume outlives each replacement",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device } = lab;
    await using registry = await startRegistry(lab);
    await deployWithData(lab, await publish(lab, registry, "first"));
    const second = await publish(lab, registry, "second");
    const { HostConfig, GraphDriver } = JSON.parse(await askPodman(device, "GET /libpod/containers/web-1.app/json"));
    assertEquals(GraphDriver.Name, "overlay");
    assertMatch(HostConfig.NetworkMode, /^(?:slirp4netns|pasta)$/);
    // The missing secret stops the agent right after the pull: creating a container would sync the image too.
    await deploy(lab, 2, { image: second, secrets: [{ name: "missing" }] });
    await untilStatus(lab, "2 failed SecretMissing");
    const requests = registry.requests.length;
    await cutPower(lab);
    assertEquals(await emptyPrograms(lab), "");
    await deploy(lab, 3, { image: second });
    await untilStatus(lab, "3 ready");
    await cutPower(lab);
    await untilServed(lab);
    await deploy(lab, 4, { image: second, env: { TZ: "UTC" } });
    await untilStatus(lab, "4 ready");
    await untilServed(lab);
    assertEquals(registry.requests.length, requests, "nothing was pulled again");
  },
};

const damagedImage: Scenario = {
  name: "workloads-damaged-image",
  title: "the agent pulls a damaged image again and recreates a damaged container, and both volumes keep their data",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device } = lab;
    await using registry = await startRegistry(lab);
    await deployWithData(lab, await publish(lab, registry, "first"));
    const second = await publish(lab, registry, "second");
    // A pull without a sync, as older agents make it.
    const reference = encodeURIComponent(second);
    await askPodman(device, `POST /libpod/images/pull?reference=${reference}`);
    await cutPower(lab);
    await lab.agentReady("1.0.0");
    assertNotEquals(await emptyPrograms(lab), "");
    await assertRejects(() => askPodman(device, `GET /libpod/images/${reference}/json`), Error, "error: 500");
    await deploy(lab, 2, { image: second });
    await untilStatus(lab, "2 ready");
    await untilServed(lab);
    assertEquals(await emptyPrograms(lab), "");
    // Damage under a container in service, of which the agent has no record: only the programs, then the layers too.
    for (const files of [PROGRAMS, `${PROGRAMS} ${PODMAN_STORAGE}/overlay/*/link ${PODMAN_STORAGE}/overlay/*/lower`]) {
      await device.sh(`systemctl stop fleet-agent; rm /var/lib/harmony-fleet/agent/workloads.json
        for file in ${files}; do cp --attributes-only -a $file $file.empty; mv $file.empty $file; done
        sync -f ${PODMAN_STORAGE}`);
      await cutPower(lab);
      await untilServed(lab);
      await untilStatus(lab, "2 ready");
    }
  },
};

const cutInPull: Scenario = {
  name: "workloads-cut-in-pull",
  title: "a layer that a power cut damages in the middle of a pull does not end up in a container",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device } = lab;
    await using registry = await startRegistry(lab);
    const [base, top] = [await appLayer(device, "base"), await appLayer(device, "top")];
    const held = Promise.withResolvers<void>();
    registry.hold = held.promise;
    registry.heldLayer = top;
    const image = registry.add("app", [base, top]);
    // The agent hands over all layers at once, so only a pull of Podman's own can be held between two of them.
    const pulling = askPodman(device, `POST /libpod/images/pull?reference=${encodeURIComponent(image)}`).catch(
      () => {},
    );
    try {
      const layers = async () => (await device.exec(["cat", `${PODMAN_STORAGE}/overlay-layers/layers.json`])).stdout;
      await waitUntil("the first layer", async () => (await layers()).includes("diff-digest"), 60_000, 250);
      await cutPower(lab);
      assertNotEquals(await emptyPrograms(lab), "");
    } finally {
      held.resolve();
    }
    await pulling;
    await deploy(lab, 1, { image });
    await untilStatus(lab, "1 ready");
    assertEquals(await emptyPrograms(lab), "");
  },
};

const cutBeforeManifest: Scenario = {
  name: "workloads-cut-before-manifest",
  title: "a pull succeeds after a power cut has left its image without a manifest",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device } = lab;
    await using registry = await startRegistry(lab);
    const image = await publish(lab, registry, "app");
    const reference = encodeURIComponent(image);
    await askPodman(device, `POST /libpod/images/pull?reference=${reference}`);
    const { Id } = JSON.parse(await askPodman(device, `GET /libpod/images/${reference}/json`));
    await device.sh("systemctl stop fleet-agent");
    await interruptImage(device.hostPath(`${PODMAN_STORAGE}/overlay-images`), Id, 0);
    await device.sh(`sync -f ${PODMAN_STORAGE}`);
    await deploy(lab, 1, { image });
    await cutPower(lab);
    await untilStatus(lab, "1 ready");
  },
};

/** Halts Podman's service as soon as it begins to delete the folder `/cache` of a container. */
const HALT_IN_REMOVAL = `cache=$(ls -d ${PODMAN_STORAGE}/overlay/*/diff/cache)
  slice=/sys/fs/cgroup$(systemctl show --property ControlGroup --value user@$(id -u fleet-agent))/app.slice
  timeout 60 sh -c "until [ $cache -nt /run/filled ]; do sleep 0.01; done"
  kill -STOP $(cat $slice/podman.service/cgroup.procs)
  test $cache -nt /run/filled`;

const cutInRemoval: Scenario = {
  name: "workloads-cut-in-removal",
  title: "the image's volume keeps its data if the power fails while a change removes the old container",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device } = lab;
    await using registry = await startRegistry(lab);
    const image = await publish(lab, registry, "first");
    await deployWithData(lab, image);
    // So many folders make the removal last long enough to be interrupted.
    await runInApp(lab, "busybox mkdir /cache; cd /cache; busybox seq 20000 | busybox xargs busybox mkdir");
    await device.sh(`sync -f ${PODMAN_STORAGE}; touch /run/filled`);
    await Promise.all([device.sh(HALT_IN_REMOVAL), deploy(lab, 2, { image, env: { TZ: "UTC" } })]);
    await cutPower(lab);
    await untilStatus(lab, "2 ready");
    await untilServed(lab);
    // The volume's keeper has no image, and Podman must still be able to measure its files.
    assertMatch(await askPodman(device, "GET /libpod/system/df"), /"VolumeName":"named"/);
  },
};

const ownerRolledBack: Scenario = {
  name: "workloads-owner-rolled-back",
  title: "the previous version can write to its volume after a failed version has given the volume to another user",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    await using registry = await startRegistry(lab);
    const image = await publish(lab, registry, "first");
    const volume = { type: "named", source: "named", target: "/data" } as const;
    await deploy(lab, 1, { image, user: "999:999", volumes: [volume] });
    await untilStatus(lab, "1 ready");
    await runInApp(lab, "busybox chmod 700 /data; echo old >/data/rows");
    await deploy(lab, 2, {
      image,
      user: "1000:1000",
      volumes: [{ ...volume, uid: 1_000, gid: 1_000 }],
      command: ["/bin/sh", "-c", "echo tried >/data/new; echo new >>/data/rows"],
      restartPolicy: "no",
    });
    await untilStatus(lab, "2 failed ContainerFailed");
    assertEquals(await runInApp(lab, "cd /data; echo again >more; cat rows new more"), "old\ntried\nagain");

    // A container with this policy is only stopped during the startup check of an undo, which needs the former owner
    // already.
    await deploy(lab, 3, { image, volumes: [{ ...volume, uid: 1_000 }], restartPolicy: "on-failure" });
    await untilStatus(lab, "3 ready");
    const command = ["/bin/sh", "-c", "echo undone >>/data/rows && exec sleep 9999"];
    await deploy(lab, 4, { image, user: "999:999", volumes: [volume], command });
    await untilStatus(lab, "4 ready");
  },
};

/** Images and volumes. */
export const WORKLOAD_STORAGE: readonly Scenario[] = [
  cutAfterPull,
  cutBeforeManifest,
  cutInPull,
  cutInRemoval,
  damagedImage,
  ownerRolledBack,
];
