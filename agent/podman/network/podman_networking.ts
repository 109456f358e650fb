/**
 * Sets up Podman's networking so that containers can reach each other, the device and the device's name servers.
 *
 * @module
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { flag, list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { HOST_GATEWAY } from "../../../contracts/containers/container_settings.ts";
import { engineError, ignoreRefusal } from "../engine_error.ts";
import { FileEditor } from "../api/file_editor.ts";
import {
  inspectedNetwork,
  isOnSharedNetwork,
  nameServerEdits,
  routeEdits,
  searchDomainEdits,
  SHARED_RESOLV_CONF,
} from "./network_refresh.ts";
import { anyString, isBefore, type PodmanVersions } from "../api/podman_answers.ts";
import { containerPath, inspectRequest, type PodmanApi, readVersions } from "../api/podman_api.ts";
import type { ContainerNetwork, ContainerSpec, Networking } from "../port.ts";
import { predatesNameServers, readDeviceResolvConf, readResolvConf, type ResolvConf } from "./resolv_conf.ts";
import { dropsSearchDomains, hasConfiguredDomains, PODMAN_DOMAIN, readSearchDomains } from "./search_domains.ts";
import { ScratchContainer } from "../api/scratch_container.ts";
import { engineReference } from "../containers/spec_generator.ts";

const PROBE = "fleet-gateway-probe";

/**
 * The sysctls that make a container refresh its ARP cache quickly. Before netavark 1.9, a bridge may change its MAC
 * address whenever a container starts or stops. The other containers then lose their gateway, which is also their name
 * server, until they look up its address again. With these settings they do so within three seconds.
 */
const QUICK_ARP = {
  "net.ipv4.neigh.eth0.base_reachable_time_ms": "1000",
  "net.ipv4.neigh.eth0.delay_first_probe_time": "1",
  "net.ipv4.neigh.eth0.ucast_solicit": "0",
  "net.ipv4.neigh.eth0.mcast_resolicit": "3",
};

/**
 * The sysctl that lets users other than root listen on low ports. Docker sets it to 0 by default, and images rely on
 * that to serve port 80.
 */
const LOW_PORTS_SETTING = "ip_unprivileged_port_start";
const LOW_PORTS = { [`net.ipv4.${LOW_PORTS_SETTING}`]: "0" };

const DNS_PORT = 53;
/**
 * `0.0.0.0` in IPv6 notation, used as the host address when a container publishes port 53.
 *
 * With plain `0.0.0.0`, Podman's network backend (netavark) adds a forwarding rule that hijacks every container's DNS
 * queries. With this spelling it adds no rule, and rootless Podman still listens on all IPv4 addresses.
 *
 * The alternatives are worse: `::` fails on kernels without IPv6, and an explicit `hostIp` differs on every device.
 */
const UNFORWARDED_WILDCARD = "::ffff:0.0.0.0";

const hostInfo = object({
  host: object({ security: object({ rootless: flag }), rootlessNetworkCmd: optional(anyString) }),
});
const inspectedFiles = object({
  ResolvConfPath: optional(anyString),
  HostsPath: optional(anyString),
  HostConfig: object({ NetworkMode: optional(anyString), ExtraHosts: optional(nullable(list(anyString, 4_096))) }),
});

export class PodmanNetworking implements Networking {
  readonly #api: PodmanApi;
  readonly #machineRoot: string;
  readonly #probeContainer: ScratchContainer;
  readonly #editor: FileEditor;
  #canOpenLowPorts: boolean | undefined;

  constructor(api: PodmanApi, machineRoot: string, editor = new FileEditor(api, machineRoot)) {
    this.#api = api;
    this.#machineRoot = machineRoot;
    this.#editor = editor;
    this.#probeContainer = new ScratchContainer(api, PROBE);
  }

  /**
   * Creates a network unless it exists.
   *
   * @returns whether the network was created
   */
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
    // Podman 3.0 cannot prune networks and answers with 404 or 405, which is not an error here.
    await this.#api.expect(request, [200, 404, 405]);
  }

  /** Adapts a container's spec to work around Podman's networking bugs. */
  async adaptSpec(spec: ContainerSpec, versions: PodmanVersions): Promise<ContainerSpec> {
    const published = await this.#avoidIpv6Resets(await this.#avoidDnsPortConflict(spec), versions);
    return await this.#adaptToOlderPodman(this.#withSearchDomains(published, versions), versions);
  }

  /** The search domains that containers should have. Undefined if the agent should leave theirs alone. */
  #wantedDomains(): string[] | undefined {
    const root = this.#machineRoot;
    return hasConfiguredDomains(root, Deno.env.get("HOME")) ? undefined : readSearchDomains(root);
  }

  /** Names the device's search domains where Podman would drop them, so that they are there when a program starts. */
  #withSearchDomains(spec: ContainerSpec, { Version }: PodmanVersions): ContainerSpec {
    if (spec.network === undefined || !dropsSearchDomains(Version)) return spec;
    const domains = this.#wantedDomains() ?? [];
    return domains.length === 0 ? spec : { ...spec, searchDomains: [PODMAN_DOMAIN, ...domains] };
  }

  /**
   * Corrects the search domains of a container that is about to start, if it was created with other ones, as at another
   * site. {@linkcode refresh} comes too late for a program that exits at once without them.
   */
  async beforeStart(id: string): Promise<void> {
    const domains = this.#wantedDomains() ?? [];
    if (domains.length === 0) return;
    const what = `give ${id.slice(0, 12)} the device's search domains`;
    const inspect = () => this.#api.get(inspectRequest(id), inspectedNetwork);
    try {
      const container = await inspect();
      const hasThem = container.HostConfig.DnsSearch?.join() === [PODMAN_DOMAIN, ...domains].join();
      if (hasThem || container.State.Running || !isOnSharedNetwork(container)) return;
      if (!dropsSearchDomains((await readVersions(this.#api)).Version)) return;
      // Podman writes `resolv.conf` when it initializes the container.
      await this.#api.expect({ what, method: "POST", path: `${containerPath(id)}/init` }, [204, 304]);
      for (const edit of searchDomainEdits(await inspect(), this.#machineRoot, domains)) {
        await this.#editor.run(what, edit);
      }
    } catch (error) {
      // A full disk must not keep the container down. The refresh after its start tries again.
      ignoreRefusal(error);
    }
  }

  /**
   * Publishes TCP ports on IPv4 alone if pasta, Podman 5's network helper, connects the container. pasta accepts an IPv6
   * client and then resets it if the program listens only on IPv4. Clients of `localhost` try IPv6 first, and fall back
   * to IPv4 only after a refusal. pasta cannot translate between the two, so a program on `::` loses its IPv6
   * clients. A bridge network serves both kinds, but hides the clients' addresses.
   */
  async #avoidIpv6Resets(spec: ContainerSpec, { Version }: PodmanVersions): Promise<ContainerSpec> {
    const open = spec.ports.filter(({ hostIp, protocol }) => hostIp === "" && protocol === "tcp");
    const hasOwnNetwork = spec.network === undefined && (spec.networkMode ?? "private") === "private";
    if (open.length === 0 || !hasOwnNetwork || isBefore(Version, 5, 0)) return spec;
    const { rootlessNetworkCmd = "pasta", security } = await this.#host();
    if (!security.rootless || rootlessNetworkCmd !== "pasta") return spec;
    return { ...spec, ports: spec.ports.map((port) => open.includes(port) ? { ...port, hostIp: "0.0.0.0" } : port) };
  }

  async #host() {
    return (await this.#api.get({ what: "reach Podman", path: "/libpod/info" }, hostInfo)).host;
  }

  /**
   * Adds the sysctl that lets a container's non-root users listen on low ports, such as 80. Existing containers are not
   * recreated just to add it, because the agent ignores this sysctl when it checks a container for changes.
   */
  async withLowPorts(spec: ContainerSpec, { KernelVersion = "" }: PodmanVersions): Promise<ContainerSpec> {
    if (spec.networkMode === "host") return spec;
    // Kernels before 4.11 lack the sysctl `ip_unprivileged_port_start`.
    if (isBefore(KernelVersion, 4, 11)) return spec;
    this.#canOpenLowPorts ??= await this.#tryLowPorts(spec.image);
    return this.#canOpenLowPorts === false ? spec : { ...spec, sysctls: { ...LOW_PORTS, ...spec.sysctls } };
  }

  /**
   * Probes whether a container can start with the sysctl for low ports. It cannot if the device's `/proc/sys` is
   * read-only, which happens if the device is itself a container. Returns undefined if the probe fails for another
   * reason.
   */
  async #tryLowPorts(image: string): Promise<boolean | undefined> {
    try {
      const settings = { netns: { nsmode: "none" }, sysctl: LOW_PORTS };
      return await this.#probe("try opening low ports", image, settings, () => Promise.resolve(true));
    } catch (error) {
      ignoreRefusal(error);
      return error.message.includes(LOW_PORTS_SETTING) ? false : undefined;
    }
  }

  /**
   * Publishes port 53 on `::ffff:0.0.0.0` instead of `0.0.0.0`. With `0.0.0.0`, Podman would forward the other
   * containers' DNS queries to this container, and they could not resolve each other's names.
   */
  async #avoidDnsPortConflict(spec: ContainerSpec): Promise<ContainerSpec> {
    const taking = spec.ports.filter(({ hostIp, hostPort }) =>
      hostPort === DNS_PORT && ["", "0.0.0.0"].includes(hostIp)
    );
    if (taking.length === 0 || spec.network === undefined && spec.networkMode !== "bridge") return spec;
    // Skip this workaround if Podman runs as root. The workaround suppresses the forwarding rule of netavark, Podman's
    // network backend. A Podman that runs as root has no other way to forward ports.
    if (!(await this.#host()).security.rootless) return spec;
    const ports = spec.ports.map((port) => taking.includes(port) ? { ...port, hostIp: UNFORWARDED_WILDCARD } : port);
    return { ...spec, ports };
  }

  async #adaptToOlderPodman(
    given: ContainerSpec,
    { KernelVersion = "", Version }: PodmanVersions,
  ): Promise<ContainerSpec> {
    const { extraHosts = [], image, network, sysctls } = given;
    const needsGateway = extraHosts.some(({ address }) => address === HOST_GATEWAY);
    let spec = given;
    // Before Linux 5.10, the `QUICK_ARP` sysctls may not exist in a rootless container, which would then not start.
    if (network !== undefined && isBefore(Version, 5, 0) && !isBefore(KernelVersion, 5, 10)) {
      spec = { ...spec, sysctls: { ...QUICK_ARP, ...sysctls } };
    }
    // Before 4.7, Podman writes the word `host-gateway` into /etc/hosts instead of an address.
    if (needsGateway && isBefore(Version, 4, 7)) {
      const address = await this.#deviceAddress(image);
      spec = {
        ...spec,
        extraHosts: extraHosts.map((host) => host.address === HOST_GATEWAY ? { ...host, address } : host),
      };
    }
    return spec;
  }

  /**
   * Finds the device's IP address. The agent's sandbox hides the network interfaces, so this creates a temporary
   * container and reads the address that Podman writes into its `/etc/hosts`.
   */
  #deviceAddress(image: string): Promise<string> {
    const what = `find the address of ${HOST_GATEWAY}`;
    return this.#probe(what, image, { netns: { nsmode: "host" } }, async (path) => {
      const { HostsPath = "" } = await this.#api.get({ what, path: `${path}/json` }, inspectedFiles);
      const address = await this.#deviceAddressIn(HostsPath);
      if (address === undefined) throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: the device has no address yet`);
      return address;
    });
  }

  /** Creates and initializes a temporary container without starting it, and calls `read` with its Podman API path. */
  #probe<T>(what: string, image: string, settings: object, read: (path: string) => Promise<T>): Promise<T> {
    const body = {
      name: PROBE,
      image: engineReference(image),
      // The container never starts, but the OCI runtime still checks that its entrypoint exists. The image might
      // contain no program, so use `/proc/self/exe`. That always exists, because it is the runtime's own binary.
      entrypoint: ["/proc/self/exe"],
      image_volume_mode: "ignore",
      ...settings,
    };
    return this.#probeContainer.use(what, async (path) => {
      await this.#api.expect({ what, method: "POST", path: "/libpod/containers/create", body }, [201]);
      await this.#api.expect({ what, method: "POST", path: `${path}/init` }, [204]);
      return await read(path);
    });
  }

  /** The device's address in a container's hosts file. Podman writes that file at each start of the container. */
  async #deviceAddressIn(hostsPath: string): Promise<string | undefined> {
    const hosts = await readFile(this.#machineRoot + hostsPath, "utf8").catch(() => "");
    return /^(\S+)\s.*\bhost\.containers\.internal\b/m.exec(hosts)?.[1];
  }

  /**
   * Whether the host name `name`, which should point to the device, has an outdated address inside the container.
   *
   * This happens after a Podman upgrade. Containers created before Podman 4.7 have the device's IP address hard-coded
   * instead of `host-gateway`. Podman 5's network helper, pasta, takes that address for itself, so the address no
   * longer leads to the device. Only bridge networks move to pasta, so other containers are not affected.
   */
  async hasStaleGateway(id: string, name: string): Promise<boolean> {
    const { HostConfig, HostsPath = "" } = await this.#api.get(inspectRequest(id), inspectedFiles);
    const entries = HostConfig.ExtraHosts ?? [];
    if (HostConfig.NetworkMode !== "bridge" || entries.includes(`${name}:${HOST_GATEWAY}`)) return false;
    const address = await this.#deviceAddressIn(HostsPath);
    if (address === undefined || entries.includes(`${name}:${address}`)) return false;
    return !isBefore((await readVersions(this.#api)).Version, 4, 7);
  }

  async nameServers(): Promise<string[]> {
    return readDeviceResolvConf(this.#machineRoot)?.servers ?? [];
  }

  async searchDomains(): Promise<string[]> {
    return readSearchDomains(this.#machineRoot) ?? [];
  }

  async lacksNameServers(id: string): Promise<boolean> {
    const device = readDeviceResolvConf(this.#machineRoot);
    if (device === undefined) return false;
    const { HostConfig, ResolvConfPath: own } = await this.#api.get(inspectRequest(id), inspectedFiles);
    if (!own) return false;
    const paths = HostConfig.NetworkMode === "bridge" ? [own, join(own, SHARED_RESOLV_CONF)] : [own];
    const files = paths.flatMap((path) => readResolvConf(this.#machineRoot + path) ?? []);
    // Name servers that are all IPv6 are good enough for a container on the host network. Any other container with only
    // IPv6 name servers needs a restart. Podman's network helper, pasta, forwards no IPv4 if it started while the
    // device had only IPv6.
    const isServedByIpv6 = ({ servers, text }: ResolvConf) =>
      HostConfig.NetworkMode === "host" && servers.length === 0 && /^nameserver\s/m.test(text);
    return files.some((file) => predatesNameServers(file, device) && !isServedByIpv6(file));
  }

  async refresh(id: string): Promise<boolean> {
    const what = `refresh the network of ${id.slice(0, 12)}`;
    const container = await this.#api.get(inspectRequest(id), inspectedNetwork);
    const edits = nameServerEdits(container, this.#machineRoot);
    for (const edit of [...edits, ...routeEdits(container, this.#machineRoot)]) await this.#editor.run(what, edit);
    // The edits above may have replaced the file, so its search domains are compared only now.
    const domains = this.#wantedDomains();
    const searchEdits = domains === undefined ? [] : searchDomainEdits(container, this.#machineRoot, domains);
    for (const edit of searchEdits) await this.#editor.run(what, edit);
    return edits.length + searchEdits.length > 0;
  }
}
