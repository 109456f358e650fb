import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { HOST_GATEWAY } from "../../../contracts/containers/container_settings.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { PodmanApi } from "../api/podman_api.ts";
import type { PodmanRequest } from "../api/podman_http.ts";
import type { ContainerSpec } from "../port.ts";
import { PodmanNetworking } from "./podman_networking.ts";

const DEVICE = "/etc/resolv.conf";
const RESOLVED = "/run/systemd/resolve/resolv.conf";
const OWN = "/run/containers/overlay-containers/1/userdata/resolv.conf";
const SHARED = "/run/containers/networks/rootless-netns/resolv.conf";

class OneContainer extends PodmanApi {
  mode = "bridge";

  override ask() {
    const body = JSON.stringify({ ResolvConfPath: OWN, HostConfig: { NetworkMode: this.mode } });
    return Promise.resolve({ status: 200, body });
  }
}

/** The name servers in each file, in the order in which the files were written. */
const CASES: [string, boolean, Record<string, string[]>, networkMode?: string][] = [
  ["has the public fallback", true, { [OWN]: ["10.0.2.3", "8.8.8.8"], [DEVICE]: ["192.0.2.1"] }],
  ["has none", true, { [OWN]: [], [DEVICE]: ["192.0.2.1"] }],
  ["started while the device had only IPv6", true, { [OWN]: ["2001:db8::1"], [DEVICE]: ["192.0.2.1"] }],
  ["uses IPv6 in the device's network", false, { [OWN]: ["2001:db8::1"], [DEVICE]: ["192.0.2.1"] }, "host"],
  ["has the device's former one", false, { [OWN]: ["192.0.2.2"], [DEVICE]: ["192.0.2.1"] }],
  ["shares a network with the fallback", true, {
    [SHARED]: ["8.8.8.8"],
    [DEVICE]: ["192.0.2.1"],
    [OWN]: ["10.89.0.1"],
  }],
  ["started before systemd-resolved had one", true, {
    [DEVICE]: ["127.0.0.53"],
    [OWN]: ["8.8.8.8"],
    [RESOLVED]: ["192.0.2.1"],
  }],
  ["asks systemd-resolved itself", false, {
    [DEVICE]: ["127.0.0.53"],
    [OWN]: ["127.0.0.53"],
    [RESOLVED]: ["192.0.2.1"],
  }],
  ["has the device's own choice", false, { [OWN]: ["8.8.8.8"], [DEVICE]: ["8.8.8.8"] }],
  ["would get the fallback again", false, { [OWN]: ["8.8.8.8"], [DEVICE]: ["127.0.0.1", "2001:db8::1"] }],
  ["started after the device got one", false, { [DEVICE]: ["192.0.2.1"], [OWN]: ["8.8.8.8"] }],
  ["has a file that cannot be read", false, { [DEVICE]: ["192.0.2.1"] }],
];
for (const [condition, lacks, files, mode = "bridge"] of CASES) {
  Deno.test(`a container ${lacks ? "lacks" : "does not lack"} name servers if it ${condition}`, async () => {
    await using folder = await tempFolder();
    for (const [index, [name, servers]] of Object.entries(files).entries()) {
      const path = folder.dir + name;
      await Deno.mkdir(dirname(path), { recursive: true });
      await Deno.writeTextFile(path, `# nameserver 192.0.2.9\n${servers.map((one) => `nameserver ${one}\n`).join("")}`);
      await Deno.utime(path, index + 1, index + 1);
    }
    const podman = Object.assign(new OneContainer(""), { mode });
    assertEquals(await new PodmanNetworking(podman, folder.dir).lacksNameServers("1"), lacks);
  });
}

Deno.test("a container lacks name servers although the clock was set back before the device got one", async () => {
  await using folder = await tempFolder();
  for (const [name, text, aheadMs] of [[OWN, "", 3_600_000], [DEVICE, "nameserver 192.0.2.1\n", 0]] as const) {
    const [path, written] = [folder.dir + name, new Date(Date.now() + aheadMs)];
    await Deno.mkdir(dirname(path), { recursive: true });
    await Deno.writeTextFile(path, text);
    await Deno.utime(path, written, written);
  }
  assertEquals(await new PodmanNetworking(new OneContainer(""), folder.dir).lacksNameServers("1"), true);
});

/** Podman 4.3 with room for the one container that the probe needs. It lacks the image `missing`. */
class OldPodman extends PodmanApi {
  hasProbe = false;

  override ask({ body, method, path }: PodmanRequest) {
    const answer = (status: number, value = {}) => Promise.resolve({ status, body: JSON.stringify(value) });
    if (path.endsWith("/create")) {
      if (JSON.stringify(body).includes("missing")) return answer(404, { message: "image not known" });
      if (this.hasProbe) return answer(500, { message: "that name is already in use" });
      this.hasProbe = true;
      return answer(201);
    }
    if (!this.hasProbe) return answer(404, { message: "no such container" });
    if (method === "DELETE") this.hasProbe = false;
    return method === "GET" ? answer(200, { HostsPath: "/hosts", HostConfig: {} }) : answer(204);
  }
}

Deno.test("containers that are created at once each get the device's address, although one of them fails", async () => {
  await using folder = await tempFolder();
  await Deno.writeTextFile(`${folder.dir}/hosts`, "192.0.2.5\thost.containers.internal\n");
  const podman = new OldPodman("");
  const networking = new PodmanNetworking(podman, folder.dir);
  const extraHosts = [{ name: "device", address: HOST_GATEWAY }];
  const addresses = await Promise.all(
    ["missing", "a", "b"].map((name) =>
      networking.adaptSpec({ ...containerContent({ name, image: `localhost/${name}:1`, extraHosts }), name }, {
        Version: "4.3.1",
      })
        .then((spec) => spec.extraHosts?.[0]?.address, () => "failed")
    ),
  );
  assertEquals([addresses, podman.hasProbe], [["failed", "192.0.2.5", "192.0.2.5"], false]);
});

class Podman5 extends PodmanApi {
  rootless = true;
  rootlessNetworkCmd = "pasta";

  override ask() {
    const { rootless, rootlessNetworkCmd } = this;
    const body = JSON.stringify({ host: { security: { rootless }, rootlessNetworkCmd } });
    return Promise.resolve({ status: 200, body });
  }
}

Deno.test("port 53 on all addresses gets no forwarding rule, on a bridge of rootless Podman only", async () => {
  const podman = new Podman5("");
  const ports = [{ hostPort: 53 }, { hostPort: 53, hostIp: "192.0.2.1" }, { hostPort: 54 }]
    .map((port) => ({ ...port, containerPort: 53, protocol: "udp" as const }));
  const addresses = async (networkMode: "bridge" | "private") => {
    const content = containerContent({ name: "dns", image: "localhost/dns:1", networkMode, ports });
    const spec = await new PodmanNetworking(podman, "").adaptSpec({ ...content, name: "dns" }, { Version: "5.4.2" });
    return spec.ports.map(({ hostIp }) => hostIp);
  };
  assertEquals(await addresses("bridge"), ["::ffff:0.0.0.0", "192.0.2.1", ""]);
  assertEquals(await addresses("private"), ["", "192.0.2.1", ""]);
  podman.rootless = false;
  assertEquals(await addresses("bridge"), ["", "192.0.2.1", ""]);
});

Deno.test("a TCP port without an address is published on IPv4 alone, behind pasta only", async () => {
  const ports = [{ hostPort: 80 }, { hostPort: 81, hostIp: "::" }, { hostPort: 82, protocol: "udp" as const }]
    .map((port) => ({ ...port, containerPort: 80 }));
  const addresses = async (more: Partial<ContainerSpec>, host: Partial<Podman5> = {}, Version = "5.4.2") => {
    const spec = { ...containerContent({ name: "web", image: "localhost/web:1", ports }), name: "web", ...more };
    const networking = new PodmanNetworking(Object.assign(new Podman5(""), host), "");
    return (await networking.adaptSpec(spec, { Version })).ports.map(({ hostIp }) => hostIp);
  };
  assertEquals(await addresses({}), ["0.0.0.0", "::", ""]);
  assertEquals(await addresses({ networkMode: "private" }), ["0.0.0.0", "::", ""]);
  const others = await Promise.all([
    addresses({ networkMode: "bridge" }),
    addresses({ network: { name: "shop", labels: {}, names: ["web"] } }),
    addresses({}, { rootless: false }),
    addresses({}, { rootlessNetworkCmd: "slirp4netns" }),
    addresses({}, {}, "4.3.1"),
  ]);
  for (const unchanged of others) assertEquals(unchanged, ["", "::", ""]);
});
