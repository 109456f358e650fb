/**
 * Reads and sets the addresses of containers on Podman's bridge networks.
 *
 * Podman gives a container a new address at each start, but a program such as nginx looks a name up only once. So the
 * agent assigns static addresses.
 *
 * @module
 */
import { list, map, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { anyString } from "../api/podman_answers.ts";
import { inspectContainer, inspectRequest, type PodmanApi } from "../api/podman_api.ts";
import { networkOptions } from "../containers/spec_generator.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";
import type { Addresses, ContainerNetwork } from "../port.ts";

const inspectedSubnets = object({ subnets: optional(nullable(list(object({ subnet: anyString }), 256))) });
const inspectedAddresses = object({
  State: object({ Status: anyString }),
  NetworkSettings: optional(nullable(object({
    Networks: optional(nullable(map(anyString, object({ IPAddress: optional(anyString) }), 256))),
  }))),
});

/** The states in which a container has no network interface, so that connecting it only changes Podman's database. */
const DOWN_STATES = ["configured", "created", "exited"];

type EnsureNetwork = (network: ContainerNetwork) => Promise<void>;

export class PodmanAddresses implements Addresses {
  readonly #api: PodmanApi;
  readonly #ensure: EnsureNetwork;
  readonly #withRoom: WithRoom;

  constructor(api: PodmanApi, ensure: EnsureNetwork, withRoom: WithRoom) {
    this.#api = api;
    this.#ensure = ensure;
    this.#withRoom = withRoom;
  }

  async subnetOf(network: ContainerNetwork): Promise<string | undefined> {
    await this.#withRoom(() => this.#ensure(network));
    const request = { what: `inspect the network ${network.name}`, path: `/libpod/networks/${network.name}/json` };
    const { subnets } = await this.#api.get(request, inspectedSubnets);
    return subnets?.find(({ subnet }) => !subnet.includes(":"))?.subnet;
  }

  async addressOf(id: string, networkName: string): Promise<string | null | undefined> {
    const found = await inspectContainer(this.#api, id, inspectedAddresses);
    if (found?.State.Status !== "running") return undefined;
    const joined = found.NetworkSettings?.Networks?.[networkName];
    return joined === undefined ? null : joined.IPAddress || undefined;
  }

  /** Podman cannot change a container's address, so the container leaves the network and joins it again. */
  assign(id: string, network: ContainerNetwork): Promise<boolean> {
    const what = `give ${id.slice(0, 12)} the address ${network.address}`;
    const post = (action: string, options = {}) => {
      const path = `/libpod/networks/${network.name}/${action}`;
      return this.#api.expect({ what, method: "POST", path, body: { container: id, ...options } }, [200]);
    };
    return this.#withRoom(async () => {
      const { NetworkSettings, State } = await this.#api.get(inspectRequest(id), inspectedAddresses);
      if (!DOWN_STATES.includes(State.Status)) return false;
      if (NetworkSettings?.Networks?.[network.name] !== undefined) await post("disconnect");
      await post("connect", networkOptions(network));
      return true;
    });
  }
}
