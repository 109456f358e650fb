/**
 * What only rootless Podman shows of a stack: names on its network, the start order at boot, and a network that changes.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { SETTINGS_PROBE, SETTINGS_PROBE_OUTPUT } from "../../../testing/samples/settings_probe.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { GATEWAY } from "../lab_network.ts";
import { askPodman, importAppImage, networkNames, podmanSocket, runPodman } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

/** A name server on the device itself, and its program, which answers every question with 192.0.2.99. */
const NAME_SERVER = "192.0.2.53";
const NAME_SERVER_PERL = String.raw`use IO::Socket::INET;
my $socket = IO::Socket::INET->new(LocalAddr => "$ARGV[0]:53", Proto => "udp") or die $!;
while ($socket->recv(my $query, 512)) {
  my ($id, $question) = $query =~ /^(..).{10}([^\0]*\0....)/s;
  $socket->send($id . pack("n5", 0x8180, 1, 1, 0, 0) . $question . pack("n3NnC4", 0xc00c, 1, 1, 0, 4, 192, 0, 2, 99));
}`;

const NO_NETWORK_UNIT = `[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=ip address flush dev eth0
[Install]
WantedBy=sysinit.target
`;

/** Serves its file `/www/name` on port 80. */
function server(name: string, content: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  return containerOf(name, {
    command: ["/bin/busybox", "httpd", "-f", "-p", "80", "-h", "/www"],
    files: [{ target: "/www/name", content }],
    sharedNetwork: true,
    stopSignal: "SIGKILL",
    ...more,
  });
}

function stack(db: string, more: Partial<WorkloadContainer> = {}): WorkloadContainer[] {
  const healthCheck = { command: ["/bin/cat", "/www/name"], intervalSeconds: 1, retries: 1 };
  return [
    server("app", "app", { dependsOn: [{ name: "db", condition: "healthy" }] }),
    server("db", db, { aliases: ["Home_DB"], hostname: "db-host", healthCheck, ...more }),
  ];
}

const entry = (...parts: Parameters<typeof entryDocument>) => ({ ...entryDocument(...parts), schema: 4 });

/** Runs Podman's command line, and returns its output. */
async function podman({ device }: LabFleet, ...args: string[]): Promise<string> {
  return (await runPodman(device, ...args)).stdout.trim();
}

/** Leaves time for a second query: on Debian 12, the first after a change may be lost. */
function fetchName(lab: LabFleet, from: string, host: string): Promise<string> {
  return podman(
    lab,
    "exec",
    from,
    "/bin/busybox",
    "timeout",
    "8",
    "/bin/busybox",
    "wget",
    "-qO-",
    `http://${host}/name`,
  );
}

async function inspect({ device }: LabFleet, name: string) {
  return JSON.parse(await askPodman(device, `GET /libpod/containers/${name}/json`));
}

async function macAddressOf(lab: LabFleet, name: string): Promise<string> {
  const link = await podman(lab, "exec", name, "/bin/busybox", "ip", "link", "show", "eth0");
  const address = /ether (\S+)/.exec(link)?.[1];
  assert(address !== undefined, `${name} has no MAC address`);
  return address;
}

const names: Scenario = {
  name: "stack-names",
  title: "containers get their settings, and find each other by name through a change and its way back",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet: { bus } } = lab;
    await importAppImage(device);
    const engine = new PodmanEngine(device.hostPath(await podmanSocket(device)), { machineRoot: device.hostPath("") });
    await engine.secretStore.create("key", new TextEncoder().encode("s3cr3t\n"));
    const probe = await engine.create({ ...containerContent(SETTINGS_PROBE), name: "probe" });
    assertEquals((await podman(lab, "start", "--attach", probe)).split("\n"), SETTINGS_PROBE_OUTPUT);

    const desired = new DesiredStateWriter(bus, DEVICE_ID);
    const other = entry(2, [server("db", "other", { sysctls: { "net.ipv4.ip_default_ttl": "33" } })]);
    const assertFinds = async (content: string) => {
      for (const host of ["db", "home_db", "db-host"]) {
        assertEquals(await fetchName(lab, "web-1.app", host), content, host);
      }
      assertEquals(await fetchName(lab, "web-1.db", "app"), "app");
    };
    await desired.write([entry(1, stack("one")), other]);
    await untilReported(bus, ["web-1 1 ready", "web-2 1 ready"], DEVICE_ID, 120_000);
    await assertFinds("one");
    const macAddress = await macAddressOf(lab, "web-1.db");
    assertEquals(await podman(lab, "exec", "web-2.db", "cat", "/proc/sys/net/ipv4/ip_default_ttl"), "33");
    const [{ IPAddress }] = Object.values((await inspect(lab, "web-2.db")).NetworkSettings.Networks) as [
      { IPAddress: string },
    ];
    assertEquals([await fetchName(lab, "web-2.db", IPAddress), await fetchName(lab, "web-1.app", IPAddress)], [
      "other",
      "",
    ]);

    await desired.write([entry(1, stack("two"), 2), other]);
    await untilReported(bus, ["web-1 2 ready", "web-2 1 ready"], DEVICE_ID, 120_000);
    await assertFinds("two");
    assertEquals(await macAddressOf(lab, "web-1.db"), macAddress);
    await desired.write([
      entry(1, stack("bad", { healthCheck: { command: ["/bin/cat", "/none"], intervalSeconds: 1, retries: 1 } }), 3),
      other,
    ]);
    await untilReported(bus, ["web-1 3 failed ContainerUnhealthy", "web-2 1 ready"], DEVICE_ID, 120_000);
    await assertFinds("two");
    assertEquals(await macAddressOf(lab, "web-1.db"), macAddress);

    await desired.write([]);
    await waitUntil("the networks to go", async () => `${await networkNames(device)}` === "podman", 90_000, 500);
    assertEquals(await engine.secretStore.names(), ["key"]);
  },
};

const lateNetwork: Scenario = {
  name: "stack-boots-before-network",
  title: "a device that boots without a network starts its containers in order, and they get DNS once it is there",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    await importAppImage(device);
    const containers = [
      ...stack("one"),
      server("private", "private", { sharedNetwork: false, networkMode: "private" }),
      containerOf("host", { command: ["/bin/sleep", "9999"], networkMode: "host", stopSignal: "SIGKILL" }),
    ];
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entry(1, containers)]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, 120_000);
    await device.write("/etc/resolv.conf", "");
    // The lab gives a device its address before the boot.
    await device.write("/etc/systemd/system/no-network.service", NO_NETWORK_UNIT);
    await device.sh("systemctl enable no-network.service; sync -f /");
    await device.shutDown("reboot");
    await fleet.server.kill9();
    await device.boot();

    /** When each container started; empty unless all are running. */
    const starts = async () => {
      const states = await Promise.all(containers.map(async ({ name }) => (await inspect(lab, `web-1.${name}`)).State))
        .catch(() => []);
      return states.every(({ Running }) => Running) ? states.map(({ StartedAt }) => Date.parse(StartedAt)) : [];
    };
    const assertInOrder = ([app = 0, db = 0]: number[]) => assert(app > db, "app started before db");
    await waitUntil("all containers to run", async () => (await starts()).length > 0, 120_000, 1_000);
    const early = await starts();
    assertInOrder(early);

    await device.write("/root/name_server.pl", NAME_SERVER_PERL);
    await device.sh(`
      ip address add 192.0.2.10/24 dev eth0; ip route add default via ${GATEWAY}; ip address add ${NAME_SERVER} dev lo
      systemd-run --property=Type=exec perl /root/name_server.pl ${NAME_SERVER}`);
    await device.write("/etc/resolv.conf", `nameserver ${NAME_SERVER}\n`);
    const areRestarted = async () =>
      (await starts()).filter((ms) => ms > Math.max(...early)).length === containers.length;
    await waitUntil("all containers to restart", areRestarted, 120_000, 1_000);
    assertInOrder(await starts());
    for (const { name } of containers) {
      const resolvConf = await podman(lab, "exec", `web-1.${name}`, "cat", "/etc/resolv.conf");
      assert(!resolvConf.includes("8.8."), `${name} still has public name servers`);
      const answer = await podman(lab, "exec", `web-1.${name}`, "/bin/busybox", "nslookup", "-type=a", "site.test.");
      assert(answer.includes("192.0.2.99"), `${name}: ${answer}\n${resolvConf}`);
    }
    assertEquals(await fetchName(lab, "web-1.app", "db"), "one");
  },
};

/** Builds a router in a namespace of the device, with the addresses of two name servers behind it. */
const ROUTER = `ip netns add router; ip link add wan0 type veth peer name lan netns router
  for address in 198.51.100.1/24 203.0.113.1 203.0.113.2; do ip -n router address add $address dev lan; done
  ip -n router link set lan up`;

const changingNetwork: Scenario = {
  name: "stack-network-changes",
  title: "containers follow an uplink that comes up late, and each new name server, without a restart",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    await importAppImage(device);
    await device.write("/root/name_server.pl", NAME_SERVER_PERL);
    await device.sh(`${ROUTER}; ip route del default; echo nameserver 203.0.113.1 >/etc/resolv.conf`);
    const idle = (networkMode: "private" | "bridge" | "host") =>
      containerOf(networkMode, { command: ["/bin/sleep", "9999"], networkMode, stopSignal: "SIGKILL" });
    const containers = [server("db", "one"), idle("private"), idle("bridge"), idle("host")];
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entry(1, containers)]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, 120_000);
    const starts = () =>
      Promise.all(containers.map(async ({ name }) => (await inspect(lab, `web-1.${name}`)).State.StartedAt));
    const before = await starts();

    await device.sh(
      "ip address add 198.51.100.10/24 dev wan0; ip link set wan0 up; ip route add default via 198.51.100.1",
    );
    const inRouter = "nsenter --net=/run/netns/router";
    // The last name server runs on the device's own address.
    for (const [address, place] of [["203.0.113.1", inRouter], ["203.0.113.2", inRouter], ["192.0.2.10", ""]]) {
      await device.sh(`systemd-run --unit dns-${address} ${place} perl /root/name_server.pl ${address}
        echo nameserver ${address} >/etc/resolv.conf`);
      for (const { name } of containers) {
        const isAnswered = async (...server: string[]) => {
          const lookUp = ["busybox", "nslookup", "-type=a", "-timeout=2", "site.test.", ...server];
          return (await podman(lab, "exec", `web-1.${name}`, ...lookUp)).includes("192.0.2.99");
        };
        await waitUntil(`${name} to ask ${address}`, () => isAnswered(), 60_000, 1_000);
        if (place === inRouter) assert(await isAnswered(`${address}`), `${name} has no route to ${address}`);
      }
      await device.sh(`systemctl stop dns-${address}`);
    }
    assertEquals(await fetchName(lab, "web-1.db", "db"), "one");
    assertEquals(await starts(), before);
  },
};

/** Runs as user 1000, with a volume of its own, a folder of the device, and a file at each of the paths. */
function writer(...paths: string[]): WorkloadContainer {
  const owner = { uid: 1_000, gid: 1_000 };
  return containerOf("app", {
    command: ["/bin/sleep", "86400"],
    stopSignal: "SIGKILL",
    user: "1000:1000",
    sharedNetwork: true,
    volumes: [{ type: "named", source: "data", target: "/data", ...owner }, {
      type: "bind",
      source: "/srv/data",
      target: "/srv",
    }],
    files: paths.map((path) => ({ target: `/data/${path}`, content: "a", ...owner })),
  });
}

const usersAndPorts: Scenario = {
  name: "stack-users-and-ports",
  title:
    "a user other than root writes to its mounts, a dropped file goes, and port 53 leaves other stacks their names",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet: { bus } } = lab;
    await importAppImage(device);
    assertEquals((await lab.installAgain("--lowest-port 53")).code, 0);
    await device.sh("install -d -o fleet-agent -g fleet-agent /srv/data");
    await podman(lab, "unshare", "chown", "-R", "1000:1000", "/srv/data");
    const inWriter = (script: string) =>
      podman(lab, "exec", "web-1.app", "/bin/sh", "-c", `cd /data; { ${script}; } 2>&1`);

    const ports = (["tcp", "udp"] as const).map((protocol) => ({ hostPort: 53, containerPort: 80, protocol }));
    const resolver = entry(2, [server("dns", "dns", { ports })]);
    const desired = new DesiredStateWriter(bus, DEVICE_ID);
    const deploy = async (generation: number, ...paths: string[]) => {
      await desired.write([{ ...entry(1, [writer(...paths), server("db", "one")], generation), schema: 5 }, resolver]);
      await untilReported(bus, [`web-1 ${generation} ready`, "web-2 1 ready"], DEVICE_ID, 120_000);
    };
    await deploy(1, "kept", "lib/gone", "sub/gone");
    assertEquals(await inWriter("for file in kept new lib/new /srv/new; do echo x >$file; done; cat /srv/new"), "x");

    assertEquals(await fetchName(lab, "web-1.app", "db"), "one");
    assertEquals(await device.sh("curl -s -m 5 http://192.0.2.10:53/name"), "dns");
    assertMatch(await device.sh("ss -Hlun sport = :53"), /(?:\*|0\.0\.0\.0):53\b/);

    await deploy(2, "kept");
    assertEquals(await inWriter("busybox find * | busybox sort"), "kept\nlib\nlib/new\nnew");
  },
};

export const STACKS: readonly Scenario[] = [names, lateNetwork, changingNetwork, usersAndPorts];
