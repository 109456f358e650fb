import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { podmanV0 } from "./podman_workload.ts";
import { canonicalIp, exposedPath, isEveryAddress, protectedPaths, workloadProblems } from "./workload_rules.ts";
import { pure } from "../../testing/pure.ts";

/** What is wrong with containers that the decoder takes, as it took them when they were stored. */
function problems(...containers: Record<string, unknown>[]): string[] {
  const workload = podmanV0({
    containers: containers.map((changes, index) => ({ name: `c${index}`, image: "localhost/app:1", ...changes })),
  }, "podmanV0");
  return workloadProblems(workload, "podmanV0").map(({ message }) => message);
}

pure("workloadProblems() rejects a volume that exposes the fleet's or Podman's files", () => {
  const bind = (source: string) => ({ type: "bind", source, target: `/t${source}` });
  const ending = ", which no container may mount: it exposes the device's login or sockets";
  assertEquals(problems({ volumes: [bind("/etc/shop"), bind("/etc/harmony-fleet")] }, { volumes: [bind("/run")] }), [
    `podmanV0.containers[0].volumes[1].source: /etc/harmony-fleet${ending}`,
    `podmanV0.containers[1].volumes[0].source: /run shows /run/harmony-fleet${ending}`,
  ]);
  assertEquals(problems({ volumes: [{ type: "named", source: "run", target: "/run" }] }), []);
});

pure("workloadProblems() treats a wildcard port as overlapping every address", () => {
  const port = (hostIp?: string, more = {}) => ({
    containerPort: 80,
    hostPort: 80,
    ...(hostIp && { hostIp }),
    ...more,
  });
  const twice = (ports: Record<string, unknown>[]) =>
    problems({ ports }).map((text) => text.split(": ").slice(1).join(": "));
  const overlapping: [string | undefined, string | undefined, string][] = [
    [undefined, "127.0.0.1", "all addresses and for 127.0.0.1"],
    ["127.0.0.1", undefined, "127.0.0.1 and for all addresses"],
    ["0.0.0.0", undefined, "0.0.0.0 and for all addresses"],
    ["::", "10.0.0.1", ":: and for 10.0.0.1"],
    ["0.0.0.0", "::", "0.0.0.0 and for ::"],
    ["::1", "0:0:0:0:0:0:0:1", "::1 and for 0:0:0:0:0:0:0:1"],
  ];
  for (const [a, b, addresses] of overlapping) {
    assertEquals(twice([port(a), port(b)]), [`80/tcp is published twice: for ${addresses}`]);
  }
  const apart = [port("10.0.0.1"), port("10.0.0.2"), port("::1"), port(undefined, { protocol: "udp" })];
  assertEquals(twice([...apart, port(undefined, { hostPort: 81 })]), []);
  // Of another container, too.
  assertEquals(problems({ ports: [port()] }, { ports: [port("::1")] }).length, 1);
});

pure("workloadProblems() requires hostIp to be an IP address", () => {
  const ports = (hostIp: string) => ({ ports: [{ containerPort: 80, hostPort: 80, hostIp }] });
  for (const hostIp of ["999.1.2.3", "10.0.0", "dead"]) {
    assertEquals(problems(ports(hostIp)), [`podmanV0.containers[0].ports[0].hostIp: ${hostIp} is not an IP address`]);
  }
  // Stored in lower case: earlier agents take no other.
  const { containers } = podmanV0({ containers: [{ name: "a", image: "localhost/a:1", ...ports("FE80::1") }] }, "");
  assertEquals(containers[0]?.ports?.[0]?.hostIp, "fe80::1");
});

pure("exposedPath() finds the fleet's folders, their contents and their ancestors", () => {
  const exposed = {
    "/etc/harmony-fleet": "/etc/harmony-fleet",
    "/etc/harmony-fleet/": "/etc/harmony-fleet",
    "//etc//harmony-fleet//nats-password": "/etc/harmony-fleet",
    "/run/harmony-fleet/updater.sock": "/run/harmony-fleet",
    "/var/run/harmony-fleet": "/run/harmony-fleet",
    "/var/lib/harmony-fleet/agent": "/var/lib/harmony-fleet",
    "/usr/lib/harmony-fleet": "/usr/lib/harmony-fleet",
    "/usr/local/bin/fleet-agent": "/usr/local/bin/fleet-agent",
    "/run/user/990/podman/podman.sock": "/run/user",
    "/run/user/990/bus": "/run/user",
    "/var/run/podman/podman.sock": "/run/podman",
  };
  for (const [path, guarded] of Object.entries(exposed)) assertEquals(exposedPath(path), guarded, path);
  for (const parent of ["/", "//", "/etc", "/etc/", "/run", "/var/run", "/var/lib", "/usr/local/bin"]) {
    assertEquals(typeof exposedPath(parent), "string", parent);
  }
});

pure("exposedPath() allows any other path", () => {
  for (
    const path of [
      "/etc/shop",
      "/etc/harmony-fleet2",
      "/etc/localtime",
      "/run/dbus/system_bus_socket",
      "/var/lib/shop",
      "/data",
      "/proc",
      "/sys",
      "/dev/ttyUSB0",
      "/srv/etc/harmony-fleet",
    ]
  ) assertEquals(exposedPath(path), undefined, path);
  assertEquals(exposedPath("/srv/etc", protectedPaths("/srv")), "/srv/etc/harmony-fleet");
});

pure("canonicalIp() maps every spelling of an address to one form", () => {
  for (const same of [["FE80::1", "fe80:0:0::1"], ["::1", "0:0:0:0:0:0:0:1"], ["::ffff:10.0.0.1", "10.0.0.1"]]) {
    const [first = "", second = ""] = same.map(canonicalIp);
    assert(first !== "", same.join());
    assertEquals(first, second);
  }
  assertNotEquals(canonicalIp("10.0.0.1"), canonicalIp("10.0.0.2"));
});

pure("canonicalIp() rejects invalid addresses", () => {
  const wrong = [
    "999.1.2.3",
    "10.0.0",
    "10.0.0.0.1",
    "10.0.0.01",
    "0x7f.0.0.1",
    "dead",
    "",
    ":",
    ":::",
    "1::2::3",
    "::g",
  ];
  for (
    const text of [...wrong, "1:2:3:4:5:6:7:8:9", "[::1]", "::1]/", "fe80::1%eth0", "::1 ", "localhost", "::999.1.1.1"]
  ) {
    assertEquals(canonicalIp(text), undefined, text);
  }
});

pure("isEveryAddress() is true for no address, and both wildcards in any spelling", () => {
  for (const every of ["", "0.0.0.0", "::", "0:0:0:0:0:0:0:0", "::ffff:0.0.0.0"]) assert(isEveryAddress(every), every);
  for (const one of ["127.0.0.1", "::1", "dead"]) assert(!isEveryAddress(one), one);
});
