/**
 * The labels, secrets and logins that a workload gets on one device.
 *
 * If a secret is no longer set, a device keeps the version that it has. Removing the secret would break a container
 * that works, and a lost bucket looks the same as a deletion. A device does not keep the secret of a group that it has
 * left.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { type DeviceValues, registryOf, VALUES_ENTRY_SCHEMA } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { memoize } from "../../lib/memoize.ts";
import type { KnownSecret, Recipient, SecretCatalog } from "./catalog.ts";

/** Where a device's values come from. */
export interface ValueSource extends Recipient {
  readonly catalog: SecretCatalog;
  readonly labels: Readonly<Record<string, string>>;
  readonly status: Pick<DeviceStatus, "agentVersion" | "workloads"> | undefined;
}

/** Collects the sources of a device's values. `groups` are the groups that authorize the device. */
export function sourceOf({ metadata, status }: Device, groups: readonly string[], catalog: SecretCatalog): ValueSource {
  return { id: metadata.name, groups, labels: metadata.labels ?? {}, status, catalog };
}

type UsedNames = Readonly<Record<"secrets" | "labels" | "registries", readonly string[]>>;

/** The names of the secrets, labels and registries that a workload uses. */
export const namedBy = memoize((workload: PodmanV0): UsedNames => {
  const collectNames = (names: (container: PodmanV0["containers"][number]) => string[]) =>
    [...new Set(workload.containers.flatMap(names))].sort();
  return {
    secrets: collectNames(({ secrets = [] }) => secrets.map(({ name }) => name)),
    labels: collectNames(({ deviceEnv = {} }) => Object.values(deviceEnv).flatMap(({ label }) => label ?? [])),
    registries: collectNames(({ image }) => [registryOf(image)]),
  };
});

/**
 * Whether a device's agent accepts delivered secrets. An older agent goes on using the secrets that were made on its
 * device.
 */
export function takesSecrets({ status }: Pick<ValueSource, "status">): boolean {
  return (status?.workloads?.schema ?? 0) >= VALUES_ENTRY_SCHEMA;
}

/** The record that a device gets its value from. */
function recordFor(type: KnownSecret["type"], name: string, source: ValueSource): KnownSecret | undefined {
  return takesSecrets(source) ? source.catalog.candidates(type, name, source)[0] : undefined;
}

/** Looks up a record's own property, so that a name such as `constructor` finds nothing inherited. */
export function memberOf(record: Readonly<Record<string, string>> | undefined, name: string): string | undefined {
  return record !== undefined && Object.hasOwn(record, name) ? record[name] : undefined;
}

/** Builds a record of the names that have a value. Undefined if no name has a value. */
function recordOf(names: readonly string[], valueOf: (name: string) => string | undefined) {
  const members = names.map((name) => [name, valueOf(name)]).filter(([, value]) => value !== undefined);
  return members.length === 0 ? undefined : Object.fromEntries(members) as Record<string, string>;
}

function valuesOf(
  workload: PodmanV0,
  label: (key: string) => string | undefined,
  secret: (name: string) => string | undefined,
): DeviceValues | undefined {
  const named = namedBy(workload);
  const [labels, secrets] = [recordOf(named.labels, label), recordOf(named.secrets, secret)];
  return (labels ?? secrets) && defined({ labels, secrets });
}

/** The desired-state entry that a device currently has. */
interface CurrentEntry {
  readonly podmanV0: PodmanV0;
  readonly values?: DeviceValues;
  readonly logins?: Record<string, string>;
}

/** The versions of the secrets and logins that an entry names. */
export function versionsOf({ logins = {}, values }: CurrentEntry): string[] {
  return [...Object.values(values?.secrets ?? {}), ...Object.values(logins)];
}

/** The latest labels and secret versions for a device, which it gets when its wave starts. */
export function latestValues(
  workload: PodmanV0,
  source: ValueSource,
  current?: CurrentEntry,
): DeviceValues | undefined {
  return valuesOf(
    workload,
    (key) => memberOf(source.labels, key),
    (name) => recordFor("secret", name, source)?.versions[0]?.version ?? keptVersion(name, source, current),
  );
}

function keptVersion(name: string, source: ValueSource, current: CurrentEntry | undefined): string | undefined {
  const version = memberOf(current?.values?.secrets, name);
  if (version === undefined || source.catalog.isForeign(version, source)) return undefined;
  return source.catalog.ofVersion(version)?.undone === version ? undefined : version;
}

/**
 * The secrets and labels that a device gets until its wave starts. It keeps its current values, except that a group's
 * secret is updated to its last stable version. For a secret that is new to the device, it gets the stable version only
 * if other devices still use that, because an unused value may have been revoked. Otherwise it gets the latest value,
 * as it does for a new label.
 *
 * @param good The stable versions of groups' secrets
 */
export function valuesBeforeWave(
  workload: PodmanV0,
  source: ValueSource,
  good: ReadonlySet<string>,
  current?: CurrentEntry,
  isInUse: (version: string) => boolean = () => true,
): DeviceValues | undefined {
  const before = current && namedBy(current.podmanV0);
  const label = (key: string) => memberOf(before?.labels.includes(key) ? current?.values?.labels : source.labels, key);
  return valuesOf(workload, label, (name) => {
    const kept = memberOf(current?.values?.secrets, name);
    const record = recordFor("secret", name, source);
    const versions = record?.versions.map(({ version }) => version) ?? [];
    if (record?.group === undefined) return before?.secrets.includes(name) ? kept : versions[0];
    const at = versions.findIndex((version) => good.has(version));
    if (!before?.secrets.includes(name)) return at > 0 && isInUse(versions[at] ?? "") ? versions[at] : versions[0];
    return at !== -1 && (kept === undefined || versions.indexOf(kept) > at) ? versions[at] : kept;
  });
}

/**
 * The versions of the registry logins that a device needs for a workload. Logins do not wait for a wave. A deleted
 * login is removed from the device, but a login whose records are lost is kept.
 */
export function latestLogins(workload: PodmanV0, source: ValueSource, current?: CurrentEntry): CurrentEntry["logins"] {
  return recordOf(
    namedBy(workload).registries,
    (registry) =>
      source.catalog.knows("login", registry)
        ? recordFor("login", registry, source)?.versions[0]?.version
        : memberOf(current?.logins, registry),
  );
}

type VersionChange = ValueChange & { readonly version?: string };

/** Lists the changes between two sets of a device's values, secrets before labels. */
export function changesBetween(
  from: DeviceValues | undefined,
  to: DeviceValues | undefined,
  source: ValueSource,
): VersionChange[] {
  const differingNames = (part: keyof DeviceValues) =>
    Object.keys({ ...from?.[part], ...to?.[part] })
      .filter((name) => memberOf(from?.[part], name) !== memberOf(to?.[part], name));
  return [
    ...differingNames("secrets")
      .map((name) => secretChange(name, memberOf(from?.secrets, name), memberOf(to?.secrets, name), source)),
    ...differingNames("labels").map((name) => ({ type: "label", name, device: source.id } as const)),
  ];
}

/**
 * Describes which edit changed a device's secret. If the device's own value was removed and its group's value now
 * applies, the edit is that removal. The group's secret has not changed, so nobody must be advised to undo it.
 */
function secretChange(
  name: string,
  current: string | undefined,
  version: string | undefined,
  source: ValueSource,
): VersionChange {
  const { catalog, id } = source;
  const subjectOf = ({ group }: Partial<KnownSecret> = {}) =>
    defined({ type: "secret", name, group, device: group === undefined ? id : undefined } as const);
  const removed = catalog.removedWith(current ?? "", name, source);
  if (removed !== undefined || version === undefined || catalog.isForeign(current ?? "", source)) {
    return { ...subjectOf(removed), action: "removed" };
  }
  const record = catalog.ofVersion(version);
  return defined({ ...subjectOf(record), version, action: record?.versions[0]?.isRestored ? "restored" : undefined });
}

/** Lists a device's problems with secrets, each as a reason and a secret's name, such as `NotSet db-password`. */
export function secretProblemsOf(workload: PodmanV0, source: ValueSource, current?: CurrentEntry): string[] {
  return namedBy(workload).secrets.flatMap((name) => {
    const [first, second] = source.catalog.candidates("secret", name, source);
    if (first === undefined) return keptVersion(name, source, current) === undefined ? [] : `NotSet ${name}`;
    if (!takesSecrets(source)) return source.status?.agentVersion === undefined ? [] : `AgentTooOld ${name}`;
    return first.group !== undefined && second !== undefined ? `GroupsOverlap ${name}` : [];
  });
}
