/**
 * Works out which secrets a device may have on its disk, so that they can be rotated.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { DesiredDeployment, FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { SecretRef } from "../../contracts/history/stored_secret.ts";
import { foundReport, hasWorkload } from "../../fleet/deployments/reports.ts";
import { type DeploymentOnDevice, type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import { type KnownSecret, type Recipient, SecretCatalog, secretText } from "../../fleet/secrets/catalog.ts";
import { memberOf, namedBy } from "../../fleet/secrets/device_values.ts";

interface SecretsOnDevice {
  /**
   * The secrets' names, such as `secret db-password of group edge`. A secret that was created locally on the device has
   * no "of …" part.
   */
  readonly names: readonly string[];
  /** The reasons why `names` might be incomplete. */
  readonly doubts: readonly string[];
}

interface Facts {
  readonly id: string;
  readonly device: Device | null;
  readonly onDevice: readonly DeploymentOnDevice[];
  readonly deployments: readonly FleetDeployment[];
  readonly secrets: readonly KnownSecret[];
}

/**
 * Says which secrets to rotate if a device was stolen. Returns a line even if nothing can be read, because silence
 * would suggest that there is nothing to rotate.
 */
export async function rotationAdvice(fleet: FleetAccess, deviceId: string): Promise<string[]> {
  const { doubts, names } = await readSecretsOnDevice(fleet, deviceId);
  const lines = names.length === 0 ? [] : [`if it was stolen, rotate what it had: ${names.join(", ")}`];
  if (doubts.length > 0) {
    const which = names.length === 0 ? "which secrets it had" : "whether it had others";
    lines.push(`cannot tell ${which}: ${doubts.join("; ")}. Look through 'fleetctl secret list'`);
  }
  return lines.length > 0 ? lines : ["it has no secret or registry login to rotate"];
}

async function readSecretsOnDevice(fleet: FleetAccess, id: string): Promise<SecretsOnDevice> {
  const problems = new Set<string>();
  const orElse = <T>(reading: Promise<T>, fallback: T) =>
    reading.catch((error) => {
      if (!isFleetError(error)) throw error;
      problems.add(errorText(error));
      return fallback;
    });
  const [device, listing, deployments, secrets] = await Promise.all([
    orElse(fleet.store.get("Device", id), null),
    orElse(fleet.deployments({ deviceId: id }), { found: [] }),
    orElse(fleet.store.list("FleetDeployment"), []),
    orElse(fleet.secrets.list(), []),
  ]);
  if (listing.problem !== undefined) problems.add(listing.problem);
  const facts = { id, device, onDevice: listing.found, deployments, secrets };
  return { names: namesOf(facts), doubts: problems.size > 0 ? [...problems] : doubtsOf(facts) };
}

function namesOf({ deployments, device, id, onDevice, secrets }: Facts): string[] {
  const catalog = new SecretCatalog(secrets);
  const recipient = { id, groups: device?.spec.groups ?? [] };
  // Include deployments that were taken off the device when it was retired or left a group. If the device has been
  // offline since, it still has their secrets.
  const inService = device && { ...device, spec: { groups: device.spec.groups } };
  const withoutEntry = deployments.filter((deployment) => {
    const found = onDevice.find(({ deploymentId }) => deploymentId === resourceIdentity(deployment.metadata).uid);
    if (found !== undefined) return found.entry === undefined;
    return inService !== null && isPlacedOn(deployment, inService);
  });
  const own = secrets.filter((secret) => secret.device === id && secret.versions.length > 0);
  // `fleetctl device replace` copies a device's own secrets to its successor. The copies have the same values, so they
  // must be rotated too.
  const successor = { id: device?.spec.retired?.replacedBy ?? "", groups: [] };
  const copies = own.flatMap(({ name, type }) => catalog.candidates(type, name, successor));
  const names = [
    ...onDevice.flatMap(({ entry }) => entry === undefined ? [] : namesIn(entry.document, recipient, catalog)),
    ...withoutEntry.flatMap(({ spec: { podmanV0 } }) => namesIn({ podmanV0 }, recipient, catalog)),
    ...[...own, ...copies].map(secretText),
  ];
  return [...new Set(names)].sort();
}

function namesIn(
  { logins = {}, podmanV0, values }: Pick<DesiredDeployment, "logins" | "podmanV0" | "values">,
  recipient: Recipient,
  catalog: SecretCatalog,
): string[] {
  const textOf = (type: SecretRef["type"], name: string, version: string | undefined) => {
    const record = catalog.ofVersion(version ?? "") ?? catalog.candidates(type, name, recipient)[0];
    return record && secretText(record);
  };
  const { registries, secrets } = namedBy(podmanV0);
  return [
    ...secrets.map((name) => textOf("secret", name, memberOf(values?.secrets, name)) ?? `secret ${name}`),
    // Most registries need no login, so a registry is listed only if a login is set for it or was sent to the device.
    ...registries.flatMap((name) => textOf("login", name, memberOf(logins, name)) ?? []),
    ...Object.entries(logins).map(([name, version]) => textOf("login", name, version) ?? `login to ${name}`),
  ];
}

function doubtsOf({ device, onDevice }: Facts): string[] {
  const doubts = onDevice.flatMap(({ deploymentId, entry, status }) => {
    const name = entry?.document.name ?? reportedValue(status)?.name ?? deploymentId;
    const report = foundReport({ status });
    // The list of secrets is in doubt until the device's new containers are ready. The previous containers could still
    // be running, with other secrets.
    const isKnown = entry !== undefined &&
      (report === undefined || (hasWorkload(entry, report) && report.phase === "ready"));
    return isKnown ? [] : [`it may still run an earlier version of deployment/${name}`];
  });
  if (device === null && onDevice.length === 0) doubts.push("the fleet has no record of its deployments");
  if (device?.spec.retired !== undefined) doubts.push("it is retired, and its deployments may have changed since");
  return doubts;
}
