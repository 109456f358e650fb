/**
 * The labels, secrets and logins that a workload gets on one device.
 *
 * If a secret is no longer set, a device keeps the version that it has. Removing the secret would break a container
 * that works. Besides, the secret could be missing only because NATS has lost its data. A device does not keep the
 * secret of a group that it has left.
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

/** The data needed to work out which secrets, labels and registry logins a device's containers get. */
export interface ValueSource extends Recipient {
  readonly catalog: SecretCatalog;
  readonly labels: Readonly<Record<string, string>>;
  readonly status: Pick<DeviceStatus, "agentVersion" | "workloads"> | undefined;
}

/**
 * Collects the data that decides which secrets and labels a device's containers get.
 *
 * @param groups The groups that the device is authorized for
 */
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
 * Whether a device's agent is new enough to receive secrets from the fleet. An older agent uses the Podman secrets that
 * somebody has created on the device.
 */
export function takesSecrets({ status }: Pick<ValueSource, "status">): boolean {
  return (status?.workloads?.schema ?? 0) >= VALUES_ENTRY_SCHEMA;
}

/** Finds the stored secret or registry login of this name that applies to the device. */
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

/** The containers, secrets, labels and registry logins that a device is currently told to use for a deployment. */
interface CurrentEntry {
  readonly podmanV0: PodmanV0;
  readonly values?: DeviceValues;
  readonly logins?: Record<string, string>;
}

/** Lists the versions of all secrets and registry logins that a device has been told to use for a deployment. */
export function versionsOf({ logins = {}, values }: CurrentEntry): string[] {
  return [...Object.values(values?.secrets ?? {}), ...Object.values(logins)];
}

/**
 * Returns the latest labels and secret versions for a device's containers. The device gets them when its wave starts.
 */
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
 * Chooses the secrets and labels for a device that is still waiting for its wave of a rollout.
 *
 * The device keeps those that it already has. The exception is a group's secret, which advances to its newest stable
 * version.
 *
 * A secret or label that is new to the device gets its latest value. A group's secret gets its stable version instead,
 * but only while other devices still use that version. Once no device uses the stable version, it could be a password
 * that has been revoked.
 *
 * @param good The stable versions of groups' secrets: those that have passed their soak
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
 * Returns the latest version of each registry login that a workload needs on a device. Logins reach all devices at
 * once, without waves.
 *
 * If a user deletes a login, the catalog records the deletion, and the device loses the login. If the catalog has no
 * record of a login at all, the server has lost data, and the device keeps its current version.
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

/** Lists the secrets, and then the labels, that differ between `from` and `to`. */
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
 * Describes the edit that changed a device's secret. For example, a user removes the device's own secret, and the
 * device falls back to its group's. That is reported as a removal. Reporting a change of the group's secret would lead
 * the user to undo the wrong thing.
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

/** A reason why one device may not have the expected value of a secret. */
export interface DeviceSecretProblem {
  readonly reason: "AgentTooOld" | "GroupsOverlap" | "NotSet";
  readonly secret: string;
}

/** Lists a device's problems with the secrets that a workload uses. */
export function secretProblemsOf(
  workload: PodmanV0,
  source: ValueSource,
  current?: CurrentEntry,
): DeviceSecretProblem[] {
  return namedBy(workload).secrets.flatMap((secret) => {
    const reason = problemWith(secret, source, current);
    return reason === undefined ? [] : [{ reason, secret }];
  });
}

function problemWith(
  secret: string,
  source: ValueSource,
  current: CurrentEntry | undefined,
): DeviceSecretProblem["reason"] | undefined {
  const [first, second] = source.catalog.candidates("secret", secret, source);
  if (first === undefined) {
    const keepsOldValue = keptVersion(secret, source, current) !== undefined;
    return keepsOldValue ? "NotSet" : undefined;
  }
  if (!takesSecrets(source)) {
    const hasReported = source.status?.agentVersion !== undefined;
    return hasReported ? "AgentTooOld" : undefined;
  }
  const isSetForSeveralGroups = first.group !== undefined && second !== undefined;
  return isSetForSeveralGroups ? "GroupsOverlap" : undefined;
}
