/**
 * The networks and name servers of the fake engine.
 *
 * @module
 */
import type { ContainerNetwork, Networking } from "../../agent/podman/port.ts";

export class FakeNetworking implements Networking {
  /** By name. */
  readonly networks = new Map<string, ContainerNetwork>();
  deviceNameServers = ["192.0.2.53"];
  deviceSearchDomains: string[] = [];
  /** The IDs of the containers whose `host-gateway` no longer leads to the device. */
  readonly staleGateways = new Set<string>();
  /** The name servers that each container asks, by its ID. */
  readonly nameServersOf = new Map<string, readonly string[]>();
  /** The search domains of each container, by its ID. */
  readonly searchDomainsOf = new Map<string, readonly string[]>();
  readonly #usedNames: () => (string | undefined)[];

  constructor(usedNames: () => (string | undefined)[]) {
    this.#usedNames = usedNames;
  }

  ensure(network: ContainerNetwork): void {
    if (!this.networks.has(network.name)) this.networks.set(network.name, network);
  }

  started(id: string): void {
    this.nameServersOf.set(id, this.deviceNameServers);
    this.searchDomainsOf.set(id, this.deviceSearchDomains);
  }

  prune(labels: Readonly<Record<string, string>>): Promise<void> {
    for (const [name, network] of this.networks) {
      const matches = Object.entries(labels).every(([key, value]) => network.labels[key] === value);
      if (matches && !this.#usedNames().includes(name)) this.networks.delete(name);
    }
    return Promise.resolve();
  }

  nameServers(): Promise<string[]> {
    return Promise.resolve(this.deviceNameServers);
  }

  searchDomains(): Promise<string[]> {
    return Promise.resolve(this.deviceSearchDomains);
  }

  hasStaleGateway(id: string): Promise<boolean> {
    return Promise.resolve(this.staleGateways.has(id));
  }

  lacksNameServers(id: string): Promise<boolean> {
    return Promise.resolve(this.deviceNameServers.length > 0 && this.nameServersOf.get(id)?.length === 0);
  }

  refresh(id: string): Promise<boolean> {
    const servers = this.deviceNameServers;
    const present = [...this.nameServersOf.get(id) ?? [], ...this.searchDomainsOf.get(id) ?? []];
    const isStale = servers.length > 0 && [...servers, ...this.deviceSearchDomains].join() !== present.join();
    if (isStale) this.started(id);
    return Promise.resolve(isStale);
  }
}
