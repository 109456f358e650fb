/**
 * The addresses of the fake engine's containers. Like Podman 5, it gives a container without a static address the next
 * free one at every start, and begins at the bottom again after a boot.
 *
 * @module
 */
import type { Addresses, ContainerNetwork } from "../../agent/podman/port.ts";

export class FakeAddresses implements Addresses {
  /** The start of every address. The networks are isolated, so they can all have the same subnet. */
  prefix = "10.89.0.";
  /** The network that each container joins at its start, by container ID. */
  readonly joined = new Map<string, ContainerNetwork>();
  /** The address of each container's latest run, by container ID. */
  readonly #leases = new Map<string, string>();
  /** How many dynamic addresses each network has tried since the boot, by its name. */
  readonly #counters = new Map<string, number>();
  readonly #isRunning: (id: string) => boolean;
  readonly #ensure: (network: ContainerNetwork) => void;

  constructor(isRunning: (id: string) => boolean, ensure: (network: ContainerNetwork) => void) {
    this.#isRunning = isRunning;
    this.#ensure = ensure;
  }

  async subnetOf(network: ContainerNetwork): Promise<string> {
    this.#ensure(network);
    return `${this.prefix}0/24`;
  }

  async addressOf(id: string, networkName: string): Promise<string | null | undefined> {
    if (!this.#isRunning(id)) return undefined;
    return this.joined.get(id)?.name === networkName ? this.leaseOf(id) : null;
  }

  async assign(id: string, network: ContainerNetwork): Promise<boolean> {
    if (this.#isRunning(id)) return false;
    this.joined.set(id, network);
    return true;
  }

  /** The address that a container has now, if any. */
  leaseOf(id: string): string | undefined {
    return this.#isRunning(id) && this.joined.has(id) ? this.#leases.get(id) : undefined;
  }

  /** Podman's message if another container on the network runs with the address that this one wants. */
  conflictOf(id: string, address = this.joined.get(id)?.address): string | undefined {
    if (address === undefined) return undefined;
    const peers = [...this.joined].filter(([other, { name }]) => other !== id && name === this.joined.get(id)?.name);
    const [holder] = peers.find(([other]) => this.leaseOf(other) === address) ?? [];
    return holder && `IPAM error: requested ip address ${address} is already allocated to container ID ${holder}`;
  }

  started(id: string): void {
    const network = this.joined.get(id);
    if (network !== undefined) this.#leases.set(id, network.address ?? this.#nextFree(id, network.name));
  }

  powerCut(): void {
    this.#counters.clear();
  }

  #nextFree(id: string, networkName: string): string {
    const count = this.#counters.get(networkName) ?? 0;
    this.#counters.set(networkName, count + 1);
    const address = `${this.prefix}${2 + count % 253}`;
    return this.conflictOf(id, address) === undefined ? address : this.#nextFree(id, networkName);
  }
}
