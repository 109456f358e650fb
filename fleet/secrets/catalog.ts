/**
 * A catalog of the fleet's secrets and registry logins, without their values. It also decides which of them a device
 * gets.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { SecretRef, SecretStamp, SecretVersion, StoredSecret } from "../../contracts/history/stored_secret.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";

/** A secret without its values. `versions` is newest first, and empty if the secret was deleted. */
export type KnownSecret = SecretRef & Pick<StoredSecret, "removal" | "undone"> & {
  readonly versions: readonly SecretVersion[];
};

export function withoutValues({ device, group, name, removal, type, undone, versions }: StoredSecret): KnownSecret {
  const bare = versions.map(({ author, isRestored, setAt, version }) =>
    defined({ version, setAt, author, isRestored })
  );
  return defined({ type, name, group, device, versions: bare, undone, removal });
}

/** A device that receives secrets, with the groups that it currently belongs to. */
export interface Recipient {
  readonly id: string;
  readonly groups: readonly string[];
}

interface Scopes {
  readonly groups: Map<string, KnownSecret>;
  readonly devices: Map<string, KnownSecret>;
}

export class SecretCatalog {
  /** The records of each secret or login, keyed by its type and name. */
  readonly #named = new Map<string, Scopes>();
  readonly #byVersion = new Map<string, KnownSecret>();

  constructor(secrets: Iterable<KnownSecret> = []) {
    for (const secret of secrets) this.put(secret);
  }

  get isEmpty(): boolean {
    return this.#named.size === 0;
  }

  put(secret: KnownSecret): void {
    this.drop(secret);
    const { device, group = "", name, type } = secret;
    const scopes = this.#named.get(`${type} ${name}`) ?? { groups: new Map(), devices: new Map() };
    this.#named.set(`${type} ${name}`, scopes);
    (device === undefined ? scopes.groups : scopes.devices).set(device ?? group, secret);
    for (const version of versionsIn(secret)) this.#byVersion.set(version, secret);
  }

  /** Removes a secret from the catalog entirely, without leaving a record that it was deleted. */
  drop({ device, group = "", name, type }: SecretRef): void {
    const scopes = this.#named.get(`${type} ${name}`);
    if (scopes === undefined) return;
    const records = device === undefined ? scopes.groups : scopes.devices;
    for (const version of versionsIn(records.get(device ?? group))) this.#byVersion.delete(version);
    records.delete(device ?? group);
    if (scopes.groups.size + scopes.devices.size === 0) this.#named.delete(`${type} ${name}`);
  }

  /** Whether the catalog has any record of a secret or login with this name, even a record of its deletion. */
  knows(type: SecretRef["type"], name: string): boolean {
    return this.#named.has(`${type} ${name}`);
  }

  find({ device, group = "", name, type }: SecretRef): KnownSecret | undefined {
    const scopes = this.#named.get(`${type} ${name}`);
    return device === undefined ? scopes?.groups.get(group) : scopes?.devices.get(device);
  }

  /** When a secret of this name was last set, undone or deleted for any group or device. 0 if it never was. */
  editedAtMs(name: string): number {
    const { devices, groups } = this.#named.get(`secret ${name}`) ?? {};
    const stamps = [...groups?.values() ?? [], ...devices?.values() ?? []]
      .flatMap(({ removal, versions }) => versions[0] ?? removal ?? []);
    return stamps.reduce((latest, { setAt }) => Math.max(latest, Date.parse(setAt)), 0);
  }

  ofVersion(version: string): KnownSecret | undefined {
    return this.#byVersion.get(version);
  }

  /** Whether this version of a secret was set for a group to which the device does not belong. */
  isForeign(version: string, { groups }: Recipient): boolean {
    const group = this.#byVersion.get(version)?.group;
    return group !== undefined && !groups.includes(group);
  }

  /** Lists the group secrets that have this name, one record per group. */
  ofGroups(name: string): Iterable<KnownSecret> {
    return this.#named.get(`secret ${name}`)?.groups.values() ?? [];
  }

  /**
   * The records of a secret that apply to a device, in order of precedence: the device's own, then those of its groups
   * in ASCII order.
   *
   * So if several groups set the secret, the first group wins. The alternatives are worse:
   * - If an overlap were an error, joining a group could stop a device's deployments.
   * - If the newest value won, rotating one group's secret would override the other group's.
   */
  candidates(type: SecretRef["type"], name: string, recipient: Recipient): KnownSecret[] {
    return this.#recordsFor(type, name, recipient).filter(({ versions }) => versions.length > 0);
  }

  /**
   * Given the version of a secret that a device has, returns that secret's record if the secret was since deleted. A
   * secret whose creation was undone counts as deleted.
   */
  removedWith(version: string, name: string, recipient: Recipient): KnownSecret | undefined {
    return this.#recordsFor("secret", name, recipient).find(({ removal, undone, versions }) =>
      versions.length === 0 && (undone === version || removal?.versions.includes(version))
    );
  }

  /**
   * Who made a change to a secret, and when. Undefined for a label, for a secret whose record was lost, and for a
   * secret that a device lost by leaving its group.
   */
  stampOf({ action, device = "", group, name, type }: ValueChange): SecretStamp | undefined {
    if (type === "label") return undefined;
    const [record] = this.#recordsFor(type, name, { id: device, groups: group === undefined ? [] : [group] });
    return action === "removed" ? record?.removal : record?.versions[0];
  }

  #recordsFor(type: SecretRef["type"], name: string, { groups, id }: Recipient): KnownSecret[] {
    const scopes = this.#named.get(`${type} ${name}`);
    if (scopes === undefined) return [];
    return [scopes.devices.get(id), ...groups.toSorted().map((group) => scopes.groups.get(group))]
      .filter((secret) => secret !== undefined);
  }
}

/** Lists where a device could get a secret or login from: its own record, and the record of each of its groups. */
export function refsFor(type: SecretRef["type"], name: string, { groups, id }: Recipient): SecretRef[] {
  return [{ type, name, device: id }, ...groups.map((group) => ({ type, name, group }))];
}

function versionsIn(secret: KnownSecret | undefined): string[] {
  return [...secret?.versions.map(({ version }) => version) ?? [], ...secret?.undone ? [secret.undone] : []];
}

/** Names a secret, login or label with its owner, such as `secret db-password of group edge`. */
export function secretText({ device, group, name, type }: SecretRef | ValueChange): string {
  const owner = device === undefined ? `group ${group}` : `device ${device}`;
  return `${type === "login" ? "login to" : type} ${name} of ${owner}`;
}

const CHANGE_WORDS = { set: "new", removed: "removal of the", restored: "restored" };

/**
 * Describes a change, such as `new secret db-password of group edge` or `removal of the secret db-password of group
 * edge`.
 */
export function valueChangeText(change: ValueChange): string {
  return `${CHANGE_WORDS[change.action ?? "set"]} ${secretText(change)}`;
}
