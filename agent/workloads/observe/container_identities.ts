/**
 * Keeps each container's host name and address, and passes them on to its replacement. Programs rely on both: nginx
 * looks up a name only once, and RabbitMQ files its data under the host name.
 *
 * A container of an older agent has a dynamic address, which cannot be made static while it runs. The agent notes that
 * address, and makes it static when it next starts the container.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { accepts } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { Logger } from "../../../lib/log.ts";
import { ignoreRefusal } from "../../podman/engine_error.ts";
import type { ContainerEngine, EngineContainer } from "../../podman/port.ts";
import {
  type Identity,
  isRehearsal,
  labelledIdentity,
  networkName,
  networkOf,
  type Ownership,
  ownershipOf,
  podmanName,
} from "../container_labels.ts";
import {
  type DeploymentRecord,
  KEPT_IDENTITIES_MAX,
  type KeptIdentity,
  keptIdentity,
  type KeptWorkloads,
} from "../kept_workloads.ts";
import { isNamed, type Owned } from "../plan/deployment_record.ts";
import { chooseAddress, exactRunOf, sharesNetwork } from "../plan/plan_addresses.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

/** How many addresses one start tries. More than two are needed only if containers of others are on the network. */
const ADDRESS_TRIES_MAX = 8;

interface IdentitiesOptions {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "addresses" | "start">;
  readonly log: Logger;
  readonly onProgress: () => void;
}

type Name = Pick<Ownership, "container" | "deployment">;

/** What this agent process knows about an existing container's place on the network. */
interface Attachment {
  /** The address that Podman gives the container at each start, if there is known to be one. */
  staticAddress?: string | undefined;
  /** The last run whose address was read. */
  run?: string;
  /** Whether that run lacks its network. */
  isMisplaced?: boolean;
}

export class ContainerIdentities {
  readonly #options: IdentitiesOptions;
  /** The identities, keyed by `<deployment name>.<container name>`. */
  readonly #identities = new Map<string, KeptIdentity>();
  /** The attachments, keyed by container ID. */
  #attachments = new Map<string, Attachment>();

  constructor(options: IdentitiesOptions) {
    this.#options = options;
  }

  /** Restores the identities that the previous agent process saved. */
  restore({ identities = [] }: Pick<KeptWorkloads, "identities">): void {
    for (const identity of identities) this.#identities.set(podmanName(identity), identity);
  }

  /** The identities to save for the next agent process. */
  get kept(): KeptIdentity[] {
    return [...this.#identities.values()].filter((one) => !this.#isDefault(one) && accepts(keptIdentity, one))
      .slice(-KEPT_IDENTITIES_MAX);
  }

  /** Learns the identities of the listed containers. @throws `E_ENGINE_UNREACHABLE` */
  async update(containers: readonly EngineContainer[]): Promise<void> {
    const own = containers.flatMap((container): Owned[] => {
      const owner = ownershipOf(this.#options.deviceId, container);
      return owner === null || isRehearsal(owner) ? [] : [{ owner, container }];
    });
    const earlier = this.#attachments;
    this.#attachments = new Map();
    for (const one of own) {
      const { address, hostname } = labelledIdentity(one.container);
      this.#attachments.set(one.container.id, earlier.get(one.container.id) ?? { staticAddress: address });
      if (!this.#identities.has(podmanName(one.owner))) this.#set(one.owner, { address, hostname });
      else if (isNamed(one)) this.#set(one.owner, { hostname });
    }
    const running = own.filter(({ container }) => container.phase === "running");
    for (const one of running) await this.#readAddress(one).catch(ignoreRefusal);
  }

  async #readAddress(one: Owned): Promise<void> {
    const { container, owner } = one;
    const attachment = this.#attachmentOf(container.id);
    if (attachment.run === exactRunOf(container)) return;
    this.#options.onProgress();
    const address = await this.#options.engine.addresses.addressOf(container.id, networkName(owner));
    if (address === undefined) return;
    attachment.run = exactRunOf(container);
    attachment.isMisplaced = address === null;
    if (address !== attachment.staticAddress) attachment.staticAddress = undefined;
    if (address === null) return;
    this.#set(owner, { address });
    // At boot, Podman may give a container of an older agent the address of one that has not started yet.
    for (const peer of this.#peersOf(owner).filter((peer) => peer.address === address)) {
      this.#logTaken(peer);
      this.#set(peer, { address: undefined });
    }
  }

  /** Whether a running container needs a restart to get back to its address. */
  isMisplaced(container: EngineContainer): boolean {
    const { isMisplaced = false, run } = this.#attachmentOf(container.id);
    return isMisplaced && container.phase === "running" && run === exactRunOf(container);
  }

  /**
   * Frees the addresses of the containers that neither the plan nor a rollback needs. Their host names stay, because a
   * deployment that returns finds its volumes again.
   */
  keepOnly(slots: readonly SlotPlan[], records: Iterable<DeploymentRecord>): void {
    const needed = new Set(slots.map(({ owner }) => podmanName(owner)));
    for (const { name: deployment, previous } of records) {
      for (const { name } of previous?.containers ?? []) needed.add(podmanName({ deployment, container: name }));
    }
    for (const [key, identity] of this.#identities) {
      if (needed.has(key)) continue;
      if (this.#isDefault(this.#set(identity, { address: undefined }))) this.#identities.delete(key);
    }
  }

  /** Calls `create` with the identity that a new container inherits, and returns the container's ID. */
  async create(
    owner: Ownership,
    wanted: WorkloadContainer,
    create: (identity: Identity) => Promise<string>,
  ): Promise<string> {
    const { hostname } = this.#identityOf(owner);
    const needsAddress = wanted.sharedNetwork && !isRehearsal(owner);
    const identity: Identity = needsAddress ? await this.#reserve(owner, wanted, []) : { hostname };
    const id = await create(identity);
    this.#attachmentOf(id).staticAddress = identity.address;
    return id;
  }

  /** Starts a container at its address, or at another one if that is taken. @throws `E_ENGINE_*` */
  async start({ owner, wanted }: Pick<SlotPlan, "owner" | "wanted">, id: string): Promise<void> {
    const { engine, onProgress } = this.#options;
    if (wanted === undefined || !sharesNetwork({ owner, wanted })) return await engine.start(id);
    const attachment = this.#attachmentOf(id);
    const refused: string[] = [];
    while (true) {
      onProgress();
      const identity = await this.#reserve(owner, wanted, refused);
      try {
        const isAssigned = attachment.staticAddress === identity.address ||
          await engine.addresses.assign(id, networkOf(wanted, owner, identity));
        if (isAssigned) attachment.staticAddress = identity.address;
        return await engine.start(id);
      } catch (error) {
        // An interrupted assignment may have left the container without its network, so the next try repeats it.
        attachment.staticAddress = undefined;
        if (!isFleetError(error, "E_ENGINE_ADDRESS_TAKEN") || identity.address === undefined) throw error;
        refused.push(identity.address);
        if (refused.length >= ADDRESS_TRIES_MAX) throw error;
      }
    }
  }

  /** Returns a container's identity with an address that Podman has not `refused` and that no other container has. */
  async #reserve(owner: Ownership, wanted: WorkloadContainer, refused: readonly string[]): Promise<Identity> {
    const subnet = await this.#options.engine.addresses.subnetOf(networkOf(wanted, owner));
    const taken = [...refused, ...this.#peersOf(owner).flatMap(({ address }) => address ?? [])];
    const former = this.#identityOf(owner);
    const address = subnet && chooseAddress(subnet, taken, former.address);
    if (former.address !== undefined && address !== former.address) this.#logTaken(former);
    return this.#set(owner, { address });
  }

  #logTaken({ address, container, deployment }: KeptIdentity): void {
    this.#options.log.warn("a container's address is taken, so it gets another", { deployment, container, address });
  }

  #peersOf({ container, deployment }: Name): KeptIdentity[] {
    return [...this.#identities.values()].filter((one) => one.deployment === deployment && one.container !== container);
  }

  #attachmentOf(id: string): Attachment {
    const attachment = this.#attachments.get(id) ?? {};
    this.#attachments.set(id, attachment);
    return attachment;
  }

  #identityOf(name: Name): KeptIdentity {
    const { container, deployment } = name;
    return this.#identities.get(podmanName(name)) ?? { deployment, container, hostname: this.#firstHostname(name) };
  }

  #set(name: Name, change: Partial<Identity>): KeptIdentity {
    const identity = defined({ ...this.#identityOf(name), ...change });
    this.#identities.set(podmanName(name), identity);
    return identity;
  }

  /** The host name of a container without a predecessor. It differs between devices, as MQTT client IDs must. */
  #firstHostname(name: Name): string {
    return sha256Hex(`${this.#options.deviceId}/${podmanName(name)}`).slice(0, 12);
  }

  /** Whether a container would get this identity anyway, so that it need not be remembered. */
  #isDefault(identity: KeptIdentity): boolean {
    return identity.address === undefined && identity.hostname === this.#firstHostname(identity);
  }
}
