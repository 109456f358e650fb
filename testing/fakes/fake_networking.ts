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
  /** The IDs of the containers whose `host-gateway` no longer leads to the device. */
  readonly staleGateways = new Set<string>();
  /** The IDs of the containers that last started while the device had no name server. */
  readonly #late = new Set<string>();
  readonly #usedNames: () => (string | undefined)[];

  constructor(usedNames: () => (string | undefined)[]) {
    this.#usedNames = usedNames;
  }

  ensure(network: ContainerNetwork): void {
    if (!this.networks.has(network.name)) this.networks.set(network.name, network);
  }

  started(id: string): void {
    if (this.deviceNameServers.length === 0) this.#late.add(id);
    else this.#late.delete(id);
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

  hasStaleGateway(id: string): Promise<boolean> {
    return Promise.resolve(this.staleGateways.has(id));
  }

  lacksNameServers(id: string): Promise<boolean> {
    return Promise.resolve(this.deviceNameServers.length > 0 && this.#late.has(id));
  }
}
