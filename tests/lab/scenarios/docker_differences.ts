/**
 * What a device must add to rootless Podman, so that an application from Docker works there.
 *
 * @module
 */
import { assertEquals, assertLess, assertMatch, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { appLayer, askPodman, endPodmanService, importAppImage, runPodman, trustRegistry } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const WAIT_MS = 120_000;
const LAYER_BYTES = 2_000_000;
const PRINTER = "10.0.2.50";

function service(name: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  const script = `cat /etc/hosts >/hosts-at-start; echo ${name} >/name; exec busybox httpd -f -p 8080 -h /`;
  return containerOf(name, { command: ["/bin/sh", "-c", script], stopTimeoutSeconds: 0, ...more });
}

async function deploy({ fleet }: LabFleet, generation: number, containers: WorkloadContainer[], outcome = "ready") {
  const entry = { ...entryDocument(1, containers, generation), schema: 4 };
  await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entry]);
  const [status] = await untilReported(fleet.bus, [`web-1 ${generation} ${outcome}`], DEVICE_ID, WAIT_MS);
  return status;
}

/** Runs a command of busybox in a container, and returns all that it prints. */
async function inside(device: Device, name: string, command: string): Promise<string> {
  const { stderr, stdout } = await runPodman(device, "exec", `web-1.${name}`, "busybox", ...command.split(" "));
  return `${stdout}${stderr}`.trimEnd();
}

function untilPrints(device: Device, name: string, command: string, expected: string) {
  const prints = async () => await inside(device, name, command) === expected;
  return waitUntil(`${command} to print ${expected} in ${name}`, prints, WAIT_MS, 1_000);
}

async function pidOf(device: Device, name: string): Promise<number> {
  return JSON.parse(await askPodman(device, `GET /libpod/containers/web-1.${name}/json`)).State.Pid;
}

export const LATE_MOUNTS: Scenario = {
  name: "late-mounts",
  title: "a late disk restarts its containers, while an unmount, a hung share and a new agent process restart none",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    const reader = (name: string, source: string) =>
      service(name, { volumes: [{ type: "bind", source, target: "/media", readOnly: true }] });
    const mount = (folder: string, file: string) => device.sh(`mount -t tmpfs disk ${folder}; touch ${folder}/${file}`);
    await importAppImage(device);
    await device.sh("mkdir -p /mnt/late /mnt/early /mnt/share; ln -s /mnt/late /srv/link");
    await mount("/mnt/early", "early");
    const sources = { player: "/mnt/late", linked: "/srv/link", unmounted: "/mnt/early", hung: "/mnt/share" };
    await deploy(lab, 1, Object.entries(sources).map(([name, source]) => reader(name, source)));
    const untouchedPids = () => Promise.all(["unmounted", "hung"].map((name) => pidOf(device, name)));
    const pids = await untouchedPids();

    // A FUSE mount whose server never answers hangs as a share does.
    await device.sh(`umount /mnt/early
      systemd-run --unit hung-share sh -ec 'exec 3<>/dev/fuse
        mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other share /mnt/share; exec sleep infinity'`);
    await waitUntil("the share", async () => (await device.sh("cat /proc/mounts")).includes("/mnt/share"), WAIT_MS);
    for (const file of ["first", "second"]) {
      await mount("/mnt/late", file);
      for (const name of ["player", "linked"]) await untilPrints(device, name, "ls /media", file);
      assertStringIncludes(await inside(device, "player", "touch /media/new"), "Read-only");
      await device.sh("umount /mnt/late; timeout 30 systemctl restart fleet-agent");
    }
    assertEquals(await untouchedPids(), pids);
    const [status] = await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, WAIT_MS);
    assertEquals(status?.containers.filter(({ restarts }) => restarts), []);
  },
};

/** Gives the device a second network, which exists only between the device and a namespace inside it. */
async function connectPrinter(device: Device): Promise<void> {
  await device.sh(`ip netns add printer
    ip link add shop type veth peer name eth0 netns printer
    ip address add 10.0.2.10/24 dev shop; ip link set shop up
    nsenter --net=/run/netns/printer sh -ec 'ip address add ${PRINTER}/24 dev eth0; ip link set eth0 up'
    mkdir -p /srv/printer; echo printer >/srv/printer/name
    systemd-run nsenter --net=/run/netns/printer busybox httpd -f -p 8080 -h /srv/printer`);
}

async function checkNetwork(lab: LabFleet): Promise<void> {
  const { device } = lab;
  const checkRoutes = async () => {
    for (const [client, server] of [["api", "gateway"], ["api", "printer"], ["alone", "printer"]] as const) {
      await untilPrints(device, client, `timeout 5 busybox wget -qO- ${server}:8080/name`, server);
    }
    assertEquals(await inside(device, "api", "grep -c gateway /hosts-at-start"), "0");
    assertEquals(await inside(device, "alone", "grep -c gateway /hosts-at-start"), "1");
    assertEquals(await inside(device, "alone", "grep -cF 10.0.2.3 /etc/resolv.conf"), "0");
    assertEquals(await device.sh("curl -sS -m 5 127.0.0.1:8081/name 127.0.0.1:8082/name"), "api\nalone");
  };
  await device.sh(`printf '127.0.1.1 gateway\\n${PRINTER} printer\\n127.0.1.1 later\\n' >>/etc/hosts`);
  await connectPrinter(device);
  const stack = [
    service("api", { sharedNetwork: true, ports: [{ hostPort: 8081, containerPort: 8080 }] }),
    service("gateway", { sharedNetwork: true, dependsOn: [{ name: "api" }] }),
    service("alone", { ports: [{ hostPort: 8082, containerPort: 8080 }] }),
  ];
  await deploy(lab, 1, stack);
  await checkRoutes();

  // Podman starts containers without the agent after a crash, and at a boot.
  await deploy(lab, 2, [...stack, service("later", { sharedNetwork: true })]);
  await device.sh(`kill -KILL ${await pidOf(device, "api")} ${await pidOf(device, "alone")}`);
  await untilPrints(device, "api", "wget -qO- later:8080/name", "later");
  await checkRoutes();
  await device.shutDown("reboot");
  await device.boot();
  await connectPrinter(device);
  await checkRoutes();
}

async function checkHighOwners(lab: LabFleet): Promise<void> {
  const { device, fleet, kind } = lab;
  await using registry = await RealRegistry.start(`${fleet.directory}/registry`, kind.hostAddress);
  await trustRegistry(device, registry);
  const base = await appLayer(device, "base");
  const publish = async (name: string) => {
    await device.sh(
      `cd /root; head -c ${LAYER_BYTES} /dev/urandom >index.js; tar --owner=:1500000 -cf npm.tar index.js`,
    );
    const { reference } = await registry.push(name, [base, await Deno.readFile(device.hostPath("/root/npm.tar"))]);
    return [service("app", { image: reference })];
  };
  await deploy(lab, 3, await publish("app:1"));
  assertEquals(await inside(device, "app", "stat -c %u /index.js"), "0");

  const setting = '[storage.options.overlay]\\nignore_chown_errors = "false"\\n';
  await device.sh(`printf '${setting}' >>/etc/containers/storage.conf`);
  await endPodmanService(device, "restart");
  const refused = await publish("app:2");
  const bytesBefore = registry.link.sentBytes;
  const status = await deploy(lab, 4, refused, "failed ImageUnavailable");
  assertMatch(status?.error ?? "", /\/index\.js has the owner 1500000:0.* chown /);
  await device.sh("sed -i /ignore_chown_errors/d /etc/containers/storage.conf");
  await endPodmanService(device, "restart");
  await deploy(lab, 5, refused);
  assertLess(registry.link.sentBytes - bytesBefore, 1.5 * LAYER_BYTES);
}

export const DOCKER_DIFFERENCES: Scenario = {
  name: "docker-differences",
  title: "containers reach a service with the device's name and a site on 10.0.2.0/24, and have files of any owner",
  options: WORKLOAD_OPTIONS,
  tools: ["docker-registry"],
  async run(lab) {
    await importAppImage(lab.device);
    await checkNetwork(lab);
    await checkHighOwners(lab);
  },
};
