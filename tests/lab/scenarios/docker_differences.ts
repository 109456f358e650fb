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
import { runParts } from "../parts.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const WAIT_MS = 120_000;
const LAYER_BYTES = 2_000_000;
const PRINTER = "10.0.2.50";
const IN_PRINTER = "nsenter --net=/run/netns/printer";

/** A name server on the printer. It gives its own address for the name `scale` in the domain that `/root/domain` holds. */
const NAME_SERVER_PERL = String.raw`use IO::Socket::INET;
my $socket = IO::Socket::INET->new(LocalAddr => "${PRINTER}:53", Proto => "udp") or die $!;
while ($socket->recv(my $query, 512)) {
  my ($id, $name, $type) = $query =~ /^(..).{10}([^\0]*\0)(....)/s;
  my $isKnown = lc $name eq pack("(C/a)*", split(/[.\n]/, "scale." . qx(cat /root/domain))) . "\0";
  my $answer = $isKnown && $type eq "\0\1\0\1" ? pack("n3Nn", 0xc00c, 1, 1, 0, 4) . inet_aton("${PRINTER}") : "";
  $socket->send($id . pack("n5", $isKnown ? 0x8180 : 0x8183, 1, $answer ? 1 : 0, 0, 0) . $name . $type . $answer);
}`;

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
  await device.sh(`[ ! -e /run/netns/printer ] || exit 0
    ip netns add printer
    ip link add shop type veth peer name eth0 netns printer
    ip address add 10.0.2.10/24 dev shop; ip link set shop up
    ${IN_PRINTER} sh -ec 'ip address add ${PRINTER}/24 dev eth0; ip link set eth0 up'
    mkdir -p /srv/printer; echo printer >/srv/printer/name
    systemd-run ${IN_PRINTER} busybox httpd -f -p 8080 -h /srv/printer`);
}

async function checkNetwork(lab: LabFleet): Promise<void> {
  const { device } = lab;
  const checkRoutes = async () => {
    for (const [client, server] of [["api", "gateway"], ["api", "printer"], ["alone", "printer"]] as const) {
      await untilPrints(device, client, `timeout 5 busybox wget -qO- ${server}:8080/name`, server);
    }
    for (const client of ["api", "alone"]) {
      assertStringIncludes(await inside(device, client, "ping -c 1 -W 10 printer"), "1 packets received");
    }
    assertEquals(await inside(device, "api", "grep -c gateway /hosts-at-start"), "0");
    assertEquals(await inside(device, "alone", "grep -c gateway /hosts-at-start"), "1");
    assertEquals(await inside(device, "alone", "grep -cF 10.0.2.3 /etc/resolv.conf"), "0");
    assertEquals(await device.sh("curl -sS -m 5 127.0.0.1:8081/name 127.0.0.1:8082/name"), "api\nalone");
  };
  await device.sh(`printf '127.0.1.1 gateway\\n${PRINTER} printer\\n127.0.1.1 later\\n' >>/etc/hosts`);
  await connectPrinter(device);
  const capabilities = { add: ["NET_RAW"] };
  const stack = [
    service("api", { capabilities, sharedNetwork: true, ports: [{ hostPort: 8081, containerPort: 8080 }] }),
    service("gateway", { sharedNetwork: true, dependsOn: [{ name: "api" }] }),
    service("alone", { capabilities, ports: [{ hostPort: 8082, containerPort: 8080 }] }),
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

/** Prepares a device at a depot with IPv6, and moves it to a shop whose name server has the same address. */
async function checkSites(lab: LabFleet): Promise<void> {
  const { device } = lab;
  const moveTo = (domain: string) =>
    device.sh(`echo ${domain} >/root/domain; printf 'search ${domain}\\nnameserver ${PRINTER}\\n' >/etc/resolv.conf`);
  await connectPrinter(device);
  await device.write("/root/name_server.pl", NAME_SERVER_PERL);
  await device.sh(`systemd-run --property=Type=exec ${IN_PRINTER} perl /root/name_server.pl
    ip address add 2001:db8::10/64 dev shop nodad; ip -6 route add default via 2001:db8::1`);
  await moveTo("depot.test");
  const server = (name: string, address: string, more: Partial<WorkloadContainer>) => {
    const script = `cp /etc/resolv.conf /at-start; echo ${name} >/name; exec busybox httpd -f -p ${address} -h /`;
    return service(name, { command: ["/bin/sh", "-c", script], ...more });
  };
  const containers = [
    server("till", "0.0.0.0:8080", { sharedNetwork: true, ports: [{ hostPort: 8083, containerPort: 8080 }] }),
    server("ipv4", "0.0.0.0:8080", { ports: [{ hostPort: 8084, containerPort: 8080 }] }),
    server("both", "[::]:8080", { sharedNetwork: true, ports: [{ hostPort: 8085, containerPort: 8080 }] }),
    server("host", "127.0.0.1:8086", { networkMode: "host" }),
  ];
  await deploy(lab, 6, containers);
  const untilNamesResolve = async () => {
    for (const { name } of containers) await untilPrints(device, name, "wget -qO- scale:8080/name", "printer");
    assertEquals(await inside(device, "till", "wget -qO- both:8080/name"), "both");
  };
  await untilNamesResolve();
  assertStringIncludes(await inside(device, "till", "cat /at-start"), "depot.test");
  const urls = "localhost:8083 [::1]:8083 localhost:8084 [2001:db8::10]:8085 127.0.0.1:8085".split(" ");
  const answers = await device.sh(`curl -gsS -m 5 ${urls.map((url) => `'${url}/name'`).join(" ")}`);
  assertEquals(answers.split("\n"), ["till", "till", "ipv4", "both", "both"]);

  const pids = () => Promise.all(containers.map(({ name }) => pidOf(device, name)));
  const before = await pids();
  await moveTo("shop.test");
  await untilNamesResolve();
  assertEquals(await pids(), before);

  // Podman restarts a crashed container by itself, and leaves a stopped one to the agent.
  await device.sh(`kill -KILL ${before[0]}`);
  await waitUntil("a restart", async () => ![0, before[0]].includes(await pidOf(device, "till")), WAIT_MS, 1_000);
  await untilNamesResolve();
  await runPodman(device, "stop", "web-1.till");
  await untilNamesResolve();
  assertStringIncludes(await inside(device, "till", "cat /at-start"), "shop.test");
}

export const DOCKER_DIFFERENCES: Scenario = {
  name: "docker-differences",
  title:
    "containers reach their site by address, short name and ping, answer on localhost, and have files of any owner",
  options: WORKLOAD_OPTIONS,
  tools: ["docker-registry"],
  async run(lab, note) {
    await importAppImage(lab.device);
    const parts = { network: checkNetwork, owners: checkHighOwners, sites: checkSites };
    await runParts(lab, parts, note, () => lab.device.sh("journalctl --no-pager -n 40 -u fleet-agent"));
  },
};
