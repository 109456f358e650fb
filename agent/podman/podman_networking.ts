/**
 * What Podman's containers need to reach each other, the device and its name servers.
 *
 * @module
 */
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { object, optional } from "../../contracts/codec.ts";
import { HOST_GATEWAY } from "../../contracts/container_settings.ts";
import { engineError } from "./engine_error.ts";
import { anyString } from "./podman_answers.ts";
import { containerPath, type PodmanApi } from "./podman_api.ts";
import type { ContainerNetwork, ContainerSpec, Networking } from "./port.ts";
import { engineReference } from "./spec_generator.ts";

/** What Podman gives a container if the device has no name server. */
const FALLBACK_NAME_SERVER = "8.8.8.8";
/** Podman reads the second instead if the first only names the stub of systemd-resolved. */
const DEVICE_RESOLV_CONFS = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];
/** From a container's own `resolv.conf` to the one that all bridge networks of rootless Podman 5 share. */
const SHARED_RESOLV_CONF = "../../../../networks/rootless-netns/resolv.conf";
const GATEWAY_PROBE = "fleet-gateway-probe";

const inspectedFiles = object({
  ResolvConfPath: optional(anyString),
  HostsPath: optional(anyString),
  HostConfig: object({ NetworkMode: optional(anyString) }),
});

export class PodmanNetworking implements Networking {
  readonly #api: PodmanApi;
  readonly #machineRoot: string;

  constructor(api: PodmanApi, machineRoot: string) {
    this.#api = api;
    this.#machineRoot = machineRoot;
  }

  /** @returns whether it had to be created */
  async ensure({ labels, name }: ContainerNetwork): Promise<boolean> {
    const what = `create the network ${name}`;
    const exists = await this.#api.expect({ what, method: "GET", path: `/libpod/networks/${name}/exists` }, [204, 404]);
    if (exists.status === 204) return false;
    const body = { name, labels, driver: "bridge", dns_enabled: true, options: { isolate: "true" } };
    await this.#api.expect({ what, method: "POST", path: "/libpod/networks/create", body }, [200, 409]);
    return true;
  }

  async prune(labels: Readonly<Record<string, string>>): Promise<void> {
    const label = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    const query = { filters: JSON.stringify({ label }) };
    const request = { what: "remove unused networks", method: "POST", path: "/libpod/networks/prune", query } as const;
    // Podman 3.0 lacks this request.
    await this.#api.expect(request, [200, 404, 405]);
  }

  /**
   * Replaces `host-gateway` with the device's present address, for a Podman older than 4.7, which would write the word
   * itself into `/etc/hosts`.
   */
  async withGateway(spec: ContainerSpec, version: () => Promise<string>): Promise<ContainerSpec> {
    const { extraHosts = [] } = spec;
    if (extraHosts.every(({ address }) => address !== HOST_GATEWAY) || !/^(?:3\.|4\.[0-6]\.)/.test(await version())) {
      return spec;
    }
    const address = await this.#deviceAddress(spec.image);
    return {
      ...spec,
      extraHosts: extraHosts.map((host) => host.address === HOST_GATEWAY ? { ...host, address } : host),
    };
  }

  /** The agent's sandbox hides the interfaces, so it reads the hosts file of a container that is prepared and never runs. */
  async #deviceAddress(image: string): Promise<string> {
    const what = `find the address of ${HOST_GATEWAY}`;
    const path = containerPath(GATEWAY_PROBE);
    const remove = () => this.#api.ask({ what, method: "DELETE", path, query: { force: "true", timeout: "0" } });
    const body = {
      name: GATEWAY_PROBE,
      image: engineReference(image),
      // The runtime insists on a program that exists, and the image may have none. This one is the runtime itself.
      entrypoint: ["/proc/self/exe"],
      netns: { nsmode: "host" },
      image_volume_mode: "ignore",
    };
    await remove();
    try {
      await this.#api.expect({ what, method: "POST", path: "/libpod/containers/create", body }, [201]);
      await this.#api.expect({ what, method: "POST", path: `${path}/init` }, [204]);
      const { HostsPath = "" } = await this.#api.get({ what, path: `${path}/json` }, inspectedFiles);
      const address = /^(\S+)\s.*\bhost\.containers\.internal\b/m.exec(await this.#read(HostsPath))?.[1];
      if (address === undefined) throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: the device has no address yet`);
      return address;
    } finally {
      await remove();
    }
  }

  async nameServers(): Promise<string[]> {
    return (await this.#deviceResolvConf())?.servers ?? [];
  }

  async lacksNameServers(id: string): Promise<boolean> {
    const device = await this.#deviceResolvConf();
    if (device === undefined) return false;
    const request = { what: `inspect ${id.slice(0, 12)}`, path: `${containerPath(id)}/json` };
    const { HostConfig, ResolvConfPath: own } = await this.#api.get(request, inspectedFiles);
    if (!own) return false;
    for (const path of HostConfig.NetworkMode === "bridge" ? [own, join(own, SHARED_RESOLV_CONF)] : [own]) {
      const { servers, writtenMs } = await this.#resolvConf(path);
      // A file that is newer than the device's would come out the same again.
      const isStale = writtenMs <= device.writtenMs && !device.servers.some((server) => servers.includes(server));
      if (isStale && servers.includes(FALLBACK_NAME_SERVER)) return true;
    }
    return false;
  }

  async #deviceResolvConf() {
    const files = await Promise.all(DEVICE_RESOLV_CONFS.map((path) => this.#resolvConf(path)));
    return files.find(({ servers }) => servers.length > 0);
  }

  /** Lists only the servers that Podman hands to every container: IPv4, and not on loopback. */
  async #resolvConf(path: string): Promise<{ servers: string[]; writtenMs: number }> {
    const lines = (await this.#read(path)).matchAll(/^\s*nameserver\s+(?!127\.)([0-9.]+)(?=\s|$)/gm);
    const writtenMs = await stat(this.#machineRoot + path).then(({ mtimeMs }) => mtimeMs, () => 0);
    return { servers: [...lines].flatMap(([, server]) => server ?? []), writtenMs };
  }

  /** Empty if the file cannot be read. */
  #read(path: string): Promise<string> {
    return readFile(this.#machineRoot + path, "utf8").catch(() => "");
  }
}
