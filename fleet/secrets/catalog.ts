/**
 * The secrets and logins of a fleet without their values, and the rule for which one a device gets.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { SecretRef, SecretVersion, StoredSecret } from "../../contracts/stored_secret.ts";
import type { ValueChange } from "../../contracts/value_change.ts";

/** Newest first; none if it was deleted. */
export type KnownSecret = SecretRef & Pick<StoredSecret, "undone"> & { readonly versions: readonly SecretVersion[] };

export function withoutValues({ device, group, name, type, undone, versions }: StoredSecret): KnownSecret {
  const bare = versions.map(({ author, setAt, version }) => defined({ version, setAt, author }));
  return defined({ type, name, group, device, versions: bare, undone });
}

/** A device, with the groups that authorize it now. */
export interface Recipient {
  readonly id: string;
  readonly groups: readonly string[];
}

interface Scopes {
  readonly groups: Map<string, KnownSecret>;
  readonly devices: Map<string, KnownSecret>;
}

export class SecretCatalog {
  /** By type and name. */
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

  /** Forgets a record, as opposed to remembering its deletion. */
  drop({ device, group = "", name, type }: SecretRef): void {
    const scopes = this.#named.get(`${type} ${name}`);
    if (scopes === undefined) return;
    const records = device === undefined ? scopes.groups : scopes.devices;
    for (const version of versionsIn(records.get(device ?? group))) this.#byVersion.delete(version);
    records.delete(device ?? group);
    if (scopes.groups.size + scopes.devices.size === 0) this.#named.delete(`${type} ${name}`);
  }

  /** Whether the name has any record, even of a deletion. */
  knows(type: SecretRef["type"], name: string): boolean {
    return this.#named.has(`${type} ${name}`);
  }

  ofVersion(version: string): KnownSecret | undefined {
    return this.#byVersion.get(version);
  }

  /** Whether a version belongs to a group that the device is not in. */
  isForeign(version: string, { groups }: Recipient): boolean {
    const group = this.#byVersion.get(version)?.group;
    return group !== undefined && !groups.includes(group);
  }

  /** The records of a secret for all groups. */
  ofGroups(name: string): Iterable<KnownSecret> {
    return this.#named.get(`secret ${name}`)?.groups.values() ?? [];
  }

  /** What is set for a device. The first one counts: its own, or else that of its first group in ASCII order. */
  candidates(type: SecretRef["type"], name: string, { groups, id }: Recipient): KnownSecret[] {
    const scopes = this.#named.get(`${type} ${name}`);
    if (scopes === undefined) return [];
    return [scopes.devices.get(id), ...groups.toSorted().map((group) => scopes.groups.get(group))]
      .filter((secret): secret is KnownSecret => secret !== undefined && secret.versions.length > 0);
  }
}

/** Every record that could give a device its value. */
export function refsFor(type: SecretRef["type"], name: string, { groups, id }: Recipient): SecretRef[] {
  return [{ type, name, device: id }, ...groups.map((group) => ({ type, name, group }))];
}

function versionsIn(secret: KnownSecret | undefined): string[] {
  return [...secret?.versions.map(({ version }) => version) ?? [], ...secret?.undone ? [secret.undone] : []];
}

/** `secret db-password of group edge` */
export function secretText({ device, group, name, type }: SecretRef | ValueChange): string {
  const owner = device === undefined ? `group ${group}` : `device ${device}`;
  return `${type === "login" ? "login to" : type} ${name} of ${owner}`;
}
