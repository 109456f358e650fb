/**
 * Finds which devices use a secret or login, and what a change would do to them, from the devices' desired state and
 * the groups in their specs.
 *
 * @module
 */
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { SecretRef } from "../../contracts/history/stored_secret.ts";
import { areLatestValues } from "../../fleet/deployments/recovery.ts";
import { foundReport, hasAnswered, type Report } from "../../fleet/deployments/reports.ts";
import { deploymentChange, hasGoneOut } from "../../fleet/deployments/staged_deployment.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { counted, joined } from "../../fleet/display/format.ts";
import type { DeploymentOnDevice, FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { grantedGroups, isPlacedOn } from "../../fleet/resources/placement.ts";
import { type KnownSecret, SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { latestValues, memberOf, namedBy, sourceOf, takesSecrets } from "../../fleet/secrets/device_values.ts";
import { byName } from "../changes/plan.ts";

type NamedSecret = Pick<SecretRef, "name" | "type">;

/** One deployment on one device. */
interface Use {
  readonly device: Device;
  /** The deployment's name. */
  readonly deployment: string;
  readonly workload: PodmanV0;
}

/** A use for which NATS has the device's desired state. */
interface AssignedUse extends Use {
  readonly entry: DeviceEntry;
  /** Whether the containers in service are those of the entry, even if they fail. */
  readonly isInService: boolean;
}

/** A use that only the device's report shows. After a restore, a device has no desired state until its wave comes. */
interface ReportedUse extends Use {
  readonly report: Report;
}

interface Usage {
  readonly assigned: readonly AssignedUse[];
  readonly reported: readonly ReportedUse[];
}

/** The most devices on hold whose entries are read one by one. For more, all deployments are read. */
const HELD_ONE_BY_ONE_MAX = 50;

/**
 * Reads the uses of some secrets and logins: each deployment on each device, with its desired state or else its report.
 * Uses of other secrets may be left out.
 *
 * @param deviceId If given, only this device is read
 */
export async function readUsage(fleet: FleetAccess, wanted: readonly NamedSecret[], deviceId?: string): Promise<Usage> {
  const { store } = fleet;
  const listed = deviceId === undefined ? await store.list("Device") : [await store.get("Device", deviceId)];
  const devices = byName(listed.filter((device) => device !== null));
  const deployments = new Map(
    (await store.list("FleetDeployment")).map((one) => [resourceIdentity(one.metadata).uid, one]),
  );
  const candidates = deviceId === undefined
    ? readPossibleUses(fleet, wanted, devices, deployments)
    : (await fleet.deployments({ deviceId })).found;
  const assigned: AssignedUse[] = [];
  const reported: ReportedUse[] = [];
  for await (const found of candidates) {
    const device = devices.get(found.deviceId);
    if (device === undefined) continue;
    const { entry } = found;
    const report = foundReport(found);
    const deployment = deployments.get(found.deploymentId);
    if (entry !== undefined) {
      const { name, podmanV0: workload } = entry.document;
      const isInService = hasAnswered(entry, report) && servesDesired(report);
      assigned.push({ device, deployment: name, workload, entry, isInService });
    } else if (report !== undefined && deployment !== undefined && isPlacedOn(deployment, device)) {
      reported.push({ device, deployment: deployment.metadata.name, workload: deployment.spec.podmanV0, report });
    }
  }
  return { assigned, reported };
}

/**
 * Reads the deployments that name a wanted secret, and those whose earlier versions may. Once a spec has gone out, only
 * devices on hold keep an earlier version, and they keep it even if they are no longer targets.
 *
 * @param deployments By UID
 */
async function* readPossibleUses(
  fleet: FleetAccess,
  wanted: readonly NamedSecret[],
  devices: ReadonlyMap<string, Device>,
  deployments: ReadonlyMap<string, FleetDeployment>,
): AsyncIterable<DeploymentOnDevice> {
  const held = devices.values().filter((device) => isOnHold(device, fleet.nowMs())).toArray();
  const areManyHeld = held.length > HELD_ONE_BY_ONE_MAX;
  const listings = (areManyHeld ? [] : held).map(({ metadata }) => fleet.deployments({ deviceId: metadata.name }));
  const ofHeld = (await Promise.all(listings)).flatMap(({ found }) => found);
  for (const [deploymentId, deployment] of deployments) {
    const own = ofHeld.filter((one) => one.deploymentId === deploymentId);
    const entries = new Map(own.map(({ deviceId, entry }) => [deviceId, entry]));
    const { identity } = deploymentChange(deployment);
    const waiting = held.filter((one) =>
      isPlacedOn(deployment, one) && entries.get(one.metadata.name)?.identity !== identity
    );
    const isNamed = wanted.some(({ name, type }) => namesIn(deployment.spec.podmanV0, type).includes(name));
    const isNeeded = isNamed || areManyHeld || !hasGoneOut(deployment, waiting.length);
    yield* isNeeded ? (await fleet.deployments({ deploymentId })).found : own;
  }
}

function servesDesired({ phase, serving }: Report): boolean {
  return phase === "ready" || serving === "desired";
}

function namesIn(workload: PodmanV0, type: SecretRef["type"]): readonly string[] {
  return type === "secret" ? namedBy(workload).secrets : namedBy(workload).registries;
}

function versionIn({ document }: DeviceEntry, { name, type }: NamedSecret): string | undefined {
  return memberOf(type === "secret" ? document.values?.secrets : document.logins, name);
}

/**
 * `devices` holds the IDs of all devices that use a secret. `earlier` holds those among them that have not yet reported
 * using its current value.
 */
type Users = Record<"devices" | "earlier", Set<string>>;

/** Finds the devices that use each secret. A secret that no device uses has no entry in the result. */
export function usersOf(secrets: readonly KnownSecret[], { assigned, reported }: Usage): Map<KnownSecret, Users> {
  const catalog = new SecretCatalog(secrets);
  const users = new Map<KnownSecret, Users>();
  const count = (secret: KnownSecret, device: Device, isCurrent: boolean) => {
    const found = users.get(secret) ?? { devices: new Set(), earlier: new Set() };
    users.set(secret, found);
    found.devices.add(device.metadata.name);
    if (!isCurrent) found.earlier.add(device.metadata.name);
  };
  for (const { device, entry, isInService, workload } of assigned) {
    const source = sourceOf(device, grantedGroups(device), catalog);
    for (const { name, type } of refsIn(workload)) {
      const version = versionIn(entry, { type, name });
      const [due, other] = catalog.candidates(type, name, source);
      // The device can have no earlier value if there is none, and it has taken no edit that was undone since.
      const isOnlyValue = due?.versions.length === 1 && other === undefined && entry.round === undefined;
      for (const secret of [due, catalog.ofVersion(version ?? "")].filter((one) => one !== undefined)) {
        count(
          secret,
          device,
          version === secret.versions[0]?.version && (isInService || isOnlyValue || type === "login"),
        );
      }
    }
  }
  for (const { device, report, workload } of reported) {
    const source = sourceOf(device, grantedGroups(device), catalog);
    // A report has one digest for all secrets, and nothing about logins. Only a matching digest counts as current.
    const hasLatest = servesDesired(report) && areLatestValues(report.values, workload, source);
    for (const { name, type } of refsIn(workload)) {
      const [due] = catalog.candidates(type, name, source);
      if (due !== undefined) count(due, device, hasLatest && type === "secret");
    }
  }
  return users;
}

function refsIn(workload: PodmanV0): NamedSecret[] {
  return (["secret", "login"] as const).flatMap((type) => namesIn(workload, type).map((name) => ({ name, type })));
}

/** What a change of a secret or login does to one deployment that uses it, on one device. */
type Effect = "restarts" | "pulls" | "losesLogin" | "losesSecret" | "keeps" | "overridden" | "tooOld" | "none";

function effectOn(use: AssignedUse | ReportedUse, changed: KnownSecret, catalog: SecretCatalog): Effect | undefined {
  const { device, workload } = use;
  const { name, type } = changed;
  const source = sourceOf(device, grantedGroups(device), catalog);
  const isSetFor = changed.device === source.id || source.groups.includes(changed.group ?? "");
  if (!isSetFor || !namesIn(workload, type).includes(name)) return undefined;
  const [due] = catalog.candidates(type, name, source);
  if (changed.versions.length > 0 && due !== changed) return "overridden";
  if (!takesSecrets(source)) return due && device.status?.agentVersion !== undefined ? "tooOld" : undefined;
  if ("report" in use) {
    if (type === "login") return due ? "pulls" : "losesLogin";
    // The report has one digest for all secrets and labels, so a change of any of them counts as a change of this one.
    if (areLatestValues(use.report.values, workload, source)) return "none";
    // A device keeps a deleted value through its desired state, which this device lacks.
    return due ? "restarts" : "losesSecret";
  }
  const assigned = versionIn(use.entry, changed);
  if (type === "login") {
    if (due?.versions[0]?.version === assigned) return "none";
    return due ? "pulls" : "losesLogin";
  }
  const next = memberOf(latestValues(workload, source, use.entry.document)?.secrets, name);
  if (next !== assigned) return "restarts";
  return due === undefined && assigned !== undefined ? "keeps" : "none";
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
  /** Whether any device would restart containers, get a login, lose a value, or keep using a deleted one. */
  readonly touchesDevices: boolean;
  readonly deployments: {
    /** The names of the deployments that use the secret. */
    readonly using: ReadonlySet<string>;
    /** The devices that would restart containers or lose the secret, by the name of the deployment. */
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
  { assigned, reported }: Usage,
  delays: ReadonlyMap<string, string> = new Map(),
): Preview {
  const catalog = new SecretCatalog([...secrets, changed]);
  const affected = [...assigned, ...reported].flatMap((use) => {
    const effect = effectOn(use, changed, catalog);
    return effect === undefined
      ? []
      : [{ effect, device: use.device, deployment: use.deployment, workload: use.workload }];
  });
  const alike = Map.groupBy(affected, ({ deployment, effect }) => `${deployment} ${effect}`);
  const lines = alike.values().flatMap(([first, ...others]) => {
    if (first === undefined || first.effect === "none") return [];
    const devices = counted(others.length + 1, "device");
    const containers = first.workload.containers
      .filter(({ secrets }) => secrets?.some(({ name }) => name === changed.name)).map(({ name }) => name);
    const text = {
      restarts: joined([`restarts ${containers.join(", ")} on ${devices}`, delays.get(first.deployment)]),
      pulls: `uses the login for later pulls on ${devices}; nothing restarts`,
      losesLogin: `can no longer log in to pull on ${devices}`,
      losesSecret: `loses the value on ${devices} still waiting for a wave after a restore; expect SecretMissing`,
      keeps: `keeps running with the deleted value on ${devices}; new devices get none`,
      overridden: `is unchanged on ${devices}, where the device's own value or another group's value wins`,
      tooOld: `is unchanged on ${devices}, whose agent is too old for delivered secrets`,
    }[first.effect];
    return [`deployment/${first.deployment} ${text}`];
  });
  const having = (...effects: Effect[]) =>
    new Set(affected.filter(({ effect }) => effects.includes(effect)).map(({ deployment }) => deployment));
  const restarts = affected.filter(({ effect }) => effect === "restarts" || effect === "losesSecret");
  return {
    lines: [...lines].sort(),
    touchesDevices: having("restarts", "pulls", "losesLogin", "losesSecret", "keeps").size > 0,
    deployments: {
      using: having("restarts", "losesSecret", "none"),
      restarting: Map.groupBy(restarts, ({ deployment }) => deployment),
    },
  };
}
