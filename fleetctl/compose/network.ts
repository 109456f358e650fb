/**
 * Converts a service's ports, names and networks. All services join the one network of their deployment.
 *
 * @module
 */
import { PORTS_MAX } from "../../contracts/core/limits.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Field } from "./field.ts";
import { parseBoolean } from "./units.ts";

/** Converts a service's name to a container name, which must be a DNS label: `My_App` becomes `my-app`. */
export function containerNameOf(service: string): string {
  return service.toLowerCase().split(/[^a-z0-9-]+/).join("-").replace(/^-+|(?<!-)-+$/g, "");
}

export function networkOf(service: Field, services: readonly Field[]) {
  const networkMode = modeOf(service.get("network_mode"));
  const names = [
    service.key,
    service.get("container_name").text(),
    ...networksOf(service).flatMap((network) => network.get("aliases").texts()),
    ...services.flatMap(linksOf).filter(({ name }) => name === service.key).map(({ alias }) => alias),
  ];
  const aliases = [...new Set(names)].filter((name) => name && name !== containerNameOf(service.key));
  const published = service.get("ports");
  const hasOwnNetwork = networkMode !== "host" && networkMode !== "none";
  if (networkMode === "host") {
    service.get("network_mode").note("lowPort", "if it listens on such a port: install.sh --lowest-port PORT");
  }
  return {
    networkMode,
    sharedNetwork: networkMode === undefined ? true : undefined,
    hostname: service.get("hostname").text() || undefined,
    aliases: networkMode === undefined ? aliases : undefined,
    ports: hasOwnNetwork ? portsOf(published) : undefined,
    extraHosts: service.get("extra_hosts").pairs(/[=:]/).flatMap((host) =>
      host.texts().map((address) => ({ name: host.key, address: withoutBrackets(address) }))
    ),
  };
}

export function linksOf(service: Field): { field: Field; name: string; alias: string }[] {
  return service.get("links").items().map((field) => {
    const [name = "", alias = name] = field.text()?.split(":") ?? [];
    return { field, name, alias };
  });
}

/** Converts `network_mode`. Undefined means the deployment's own network. */
function modeOf(field: Field): string | undefined {
  const mode = field.text() || "default";
  if (["host", "none", "bridge"].includes(mode)) return mode;
  if (mode !== "default") field.loss("containers cannot share one network stack; reach the other by its name");
  return undefined;
}

function networksOf(service: Field): Field[] {
  return service.get("networks").pairs();
}

/**
 * Reports Compose network settings that a deployment cannot reproduce, such as isolating two services from each other.
 */
export function checkNetworks(declared: Field, services: readonly Field[]): void {
  const joined = services.filter((service) => !service.get("network_mode").text()).map((service) => {
    const names = networksOf(service).map(({ key }) => key);
    return { service, names: names.length === 0 ? ["default"] : names };
  });
  for (const [index, { names, service }] of joined.entries()) {
    const apart = joined.slice(0, index).find((other) => !other.names.some((name) => names.includes(name)));
    if (apart === undefined) continue;
    const [one, other] = service.get("networks").isSet ? [service, apart.service] : [apart.service, service];
    one.get("networks").loss(
      `a deployment has one network, so ${one.key} and ${other.key} would reach each other; ` +
        "two deployments would keep them apart, but share only ports that are open to the whole site",
    );
  }
  for (const network of declared.members()) {
    if (!joined.some(({ names }) => names.includes(network.key))) network.markHandled();
    for (const key of ["name", "attachable"]) network.get(key);
    if ((network.get("driver").text() || "bridge") !== "bridge") {
      network.get("driver").loss("a deployment's network is a bridge; to be on the site's, use network_mode host");
    }
    if (network.get("enable_ipv6").read(parseBoolean)) {
      network.get("enable_ipv6").loss("a deployment's network has only IPv4; use network_mode host");
    }
  }
}

function portsOf(field: Field) {
  const ports = field.items().flatMap((item) => item.attempt(() => convertPortRange(item)) ?? []);
  const lowest = ports.reduce((lowest, { hostPort }) => Math.min(lowest, hostPort), Infinity);
  if (lowest < 1_024) {
    // The note tells the user to skip devices that already allow a lower port, because `--lowest-port` overwrites the
    // device's setting. Raising it from 80 to 443, for example, would break another deployment that uses port 80.
    field.note("lowPort", shell`install.sh --lowest-port ${lowest}`);
  }
  // Remove duplicates, because a Compose override file can repeat a port.
  return [
    ...new Map(ports.map((port) => [JSON.stringify({ ...port, hostIp: port.hostIp ?? "0.0.0.0" }), port])).values(),
  ];
}

const PORT_REGEXP = /^(?:(?:(?<hostIp>.*):)?(?<published>[\d-]*):)?(?<target>[\d-]+)(?:\/(?<protocol>\w+))?$/;

function convertPortRange(item: Field) {
  const { hostIp, protocol, published, target = "" } = item.isMapping ? parseLongPort(item) : parseShortPort(item);
  const [first, count] = rangeOf(target);
  const isAnyPort = !published || published === "0";
  const [firstOnHost, countOnHost] = isAnyPort ? [first, count] : rangeOf(published);
  if (count > 1 && count !== countOnHost) throw new SyntaxError("has ranges of different lengths");
  if (count > PORTS_MAX) throw new SyntaxError(`has ${count} ports, at most ${PORTS_MAX}; use network_mode host`);
  if (isAnyPort || countOnHost > count) item.note("fixedPort", `is published on port ${firstOnHost}`);
  return Array.from({ length: count }, (_, offset) => ({
    containerPort: first + offset,
    hostPort: firstOnHost + offset,
    protocol: protocol?.toLowerCase() === "tcp" ? undefined : protocol?.toLowerCase(),
    hostIp: hostIp ? withoutBrackets(hostIp) : undefined,
  }));
}

function parseShortPort(item: Field): Record<string, string | undefined> {
  const parts = PORT_REGEXP.exec(item.text() ?? "")?.groups;
  if (parts === undefined) throw new SyntaxError("must be [[ADDRESS:]HOST_PORT:]PORT[/PROTOCOL]");
  return parts;
}

function parseLongPort(item: Field): Record<string, string | undefined> {
  // Read `mode` and `name` only to mark them as accepted. `mode` makes no difference, because its values `host` and
  // `ingress` behave alike on a single machine.
  for (const key of ["mode", "name"]) item.get(key);
  const [hostIp, protocol, published, target] = ["host_ip", "protocol", "published", "target"]
    .map((key) => item.get(key).text());
  return { hostIp, protocol, published, target };
}

function rangeOf(text: string): [first: number, count: number] {
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  if (first === undefined || Number(last) < Number(first)) {
    throw new SyntaxError("needs a port, or a range such as 8000-8005");
  }
  return [Number(first), Number(last) - Number(first) + 1];
}

function withoutBrackets(address: string): string {
  return address.replace(/^\[(.*)\]$/, "$1");
}
