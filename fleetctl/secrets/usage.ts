/**
 * Finds which devices use a secret or login, and what a change would do to them, from the devices' desired state and
 * the groups in their specs.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { SecretRef } from "../../contracts/history/stored_secret.ts";
import { entryState, foundReport } from "../../fleet/deployments/reports.ts";
import { counted, joined } from "../../fleet/display/format.ts";
import { type DeploymentOnDevice, type FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { grantedGroups } from "../../fleet/resources/placement.ts";
import { type KnownSecret, SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { latestValues, memberOf, namedBy, sourceOf, takesSecrets } from "../../fleet/secrets/device_values.ts";
import { byName } from "../changes/plan.ts";

/** One deployment on one device. */
interface Use {
  readonly device: Device;
  readonly entry: DeviceEntry;
  readonly isReady: boolean;
}

/**
 * Reads each deployment on each device, with its desired state and whether it is ready.
 *
 * @param deviceId If given, only this device is read
 */
export async function readUses(fleet: FleetAccess, deviceId?: string): Promise<Use[]> {
  const { store } = fleet;
  const listed = deviceId === undefined ? await store.list("Device") : [await store.get("Device", deviceId)];
  const devices = byName(listed.filter((device) => device !== null));
  const scopes = deviceId === undefined
    ? (await store.list("FleetDeployment")).map(({ metadata }) => ({ deploymentId: resourceIdentity(metadata).uid }))
    : [{ deviceId }];
  const useOf = ({ deviceId, entry, status }: DeploymentOnDevice): Use[] => {
    const device = devices.get(deviceId);
    if (device === undefined || entry === undefined) return [];
    return [{ device, entry, isReady: entryState(entry, foundReport({ status })) === "ready" }];
  };
  const uses: Use[][] = [];
  for (const scope of scopes) uses.push((await fleet.deployments(scope)).found.flatMap(useOf));
  return uses.flat();
}

function namesIn({ document: { podmanV0 } }: DeviceEntry, type: SecretRef["type"]): readonly string[] {
  return type === "secret" ? namedBy(podmanV0).secrets : namedBy(podmanV0).registries;
}

function versionIn({ document }: DeviceEntry, { name, type }: Pick<SecretRef, "name" | "type">): string | undefined {
  return memberOf(type === "secret" ? document.values?.secrets : document.logins, name);
}

/**
 * `devices` holds the IDs of all devices that use a secret. `earlier` holds those among them that have not yet reported
 * using its current value.
 */
type Users = Record<"devices" | "earlier", Set<string>>;

/** Finds the devices that use each secret. A secret that no device uses has no entry in the result. */
export function usersOf(secrets: readonly KnownSecret[], uses: readonly Use[]): Map<KnownSecret, Users> {
  const catalog = new SecretCatalog(secrets);
  const users = new Map<KnownSecret, Users>();
  for (const { device, entry, isReady } of uses) {
    for (const type of ["secret", "login"] as const) {
      for (const name of namesIn(entry, type)) {
        const version = versionIn(entry, { type, name });
        const [due] = catalog.candidates(type, name, sourceOf(device, grantedGroups(device), catalog));
        for (const secret of [due, catalog.ofVersion(version ?? "")].filter((one) => one !== undefined)) {
          const found = users.get(secret) ?? { devices: new Set(), earlier: new Set() };
          users.set(secret, found);
          found.devices.add(device.metadata.name);
          const isCurrent = version === secret.versions[0]?.version && (isReady || type === "login");
          if (!isCurrent) found.earlier.add(device.metadata.name);
        }
      }
    }
  }
  return users;
}

/** What a change of a secret or login does to one deployment that uses it, on one device. */
type Effect = "restarts" | "pulls" | "loses" | "keeps" | "overridden" | "tooOld" | "none";

function effectOn({ device, entry }: Use, changed: KnownSecret, catalog: SecretCatalog): Effect | undefined {
  const { name, type } = changed;
  const source = sourceOf(device, grantedGroups(device), catalog);
  const isSetFor = changed.device === source.id || source.groups.includes(changed.group ?? "");
  if (!isSetFor || !namesIn(entry, type).includes(name)) return undefined;
  const [[due], assigned] = [catalog.candidates(type, name, source), versionIn(entry, changed)];
  if (changed.versions.length > 0 && due !== changed) return "overridden";
  if (!takesSecrets(source)) return due && device.status?.agentVersion !== undefined ? "tooOld" : undefined;
  if (type === "login") return due?.versions[0]?.version === assigned ? "none" : due ? "pulls" : "loses";
  const next = memberOf(latestValues(entry.document.podmanV0, source, entry.document)?.secrets, name);
  return next !== assigned ? "restarts" : due === undefined && assigned !== undefined ? "keeps" : "none";
}

/**
 * Maps the name of each deployment that would not apply a changed secret at once to a phrase that says when it would,
 * such as "once the deployment is resumed".
 */
export function delaysOf(deployments: readonly FleetDeployment[], isUndo: boolean): Map<string, string> {
  return new Map(deployments.flatMap(({ metadata: { name }, spec }) => {
    if (spec.paused) return [[name, "once the deployment is resumed"]];
    // An undo ignores the change window: a device returns at once to a secret value that has worked on it before.
    return spec.window === undefined || isUndo ? [] : [[name, "in their change window"]];
  }));
}

export interface Preview {
  /** The text to print: one line for each effect, such as a restart, on each deployment. */
  readonly lines: readonly string[];
  /** Whether any device would restart containers, get or lose a registry login, or keep using a deleted value. */
  readonly touchesDevices: boolean;
  readonly deployments: {
    /** The names of the deployments that use the secret. */
    readonly using: ReadonlySet<string>;
    /** The devices that would restart containers, by the name of the deployment. */
    readonly restarting: ReadonlyMap<string, readonly Pick<Use, "device">[]>;
  };
}

/**
 * Predicts what a changed secret or login does to the deployments that use it.
 *
 * @param secrets All secrets, as they are before the change
 * @param delays For each deployment that would not restart its containers at once, a phrase that says when it would
 */
export function previewOf(
  changed: KnownSecret,
  secrets: readonly KnownSecret[],
  uses: readonly Use[],
  delays: ReadonlyMap<string, string> = new Map(),
): Preview {
  const catalog = new SecretCatalog([...secrets, changed]);
  const affected = uses.flatMap((use) => {
    const effect = effectOn(use, changed, catalog);
    return effect === undefined ? [] : [{ effect, device: use.device, document: use.entry.document }];
  });
  const alike = Map.groupBy(affected, ({ document, effect }) => `${document.name} ${effect}`);
  const lines = alike.values().flatMap(([first, ...others]) => {
    if (first === undefined || first.effect === "none") return [];
    const devices = counted(others.length + 1, "device");
    const containers = first.document.podmanV0.containers
      .filter(({ secrets }) => secrets?.some(({ name }) => name === changed.name)).map(({ name }) => name);
    const text = {
      restarts: joined([`restarts ${containers.join(", ")} on ${devices}`, delays.get(first.document.name)]),
      pulls: `uses the login for later pulls on ${devices}; nothing restarts`,
      loses: `can no longer log in to pull on ${devices}`,
      keeps: `keeps running with the deleted value on ${devices}; new devices get none`,
      overridden: `is unchanged on ${devices}, where the device's own value or another group's value wins`,
      tooOld: `is unchanged on ${devices}, whose agent is too old for delivered secrets`,
    }[first.effect];
    return [`deployment/${first.document.name} ${text}`];
  });
  const having = (...effects: Effect[]) =>
    new Set(affected.filter(({ effect }) => effects.includes(effect)).map(({ document }) => document.name));
  const restarts = affected.filter(({ effect }) => effect === "restarts");
  return {
    lines: [...lines].sort(),
    touchesDevices: having("restarts", "pulls", "loses", "keeps").size > 0,
    deployments: {
      using: having("restarts", "none"),
      restarting: Map.groupBy(restarts, ({ document }) => document.name),
    },
  };
}
