/**
 * Warns if a deployment uses a secret that is not set for some of its devices.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { namedBy } from "../../fleet/secrets/device_values.ts";
import { shell } from "../../lib/shell_command.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";

/**
 * Returns each manifest's warnings about unset secrets. There are none if the user lacks permission to read secrets.
 *
 * @param reported For each manifest, the secrets of which another warning says so already
 */
export async function unsetSecretWarnings(
  inputs: readonly ManifestInput[],
  devices: readonly Device[],
  fleet: FleetAccess,
  reported: readonly (readonly string[])[],
): Promise<string[][]> {
  if (!inputs.some(({ kind, spec }) => kind === "FleetDeployment" && namedBy(spec.podmanV0).secrets.length > 0)) {
    return [];
  }
  const catalog = await readCatalog(fleet);
  if (catalog === undefined) return [];
  return inputs.map(({ kind, spec }, index) => {
    if (kind !== "FleetDeployment") return [];
    const names = namedBy(spec.podmanV0).secrets.filter((name) => !reported[index]?.includes(name));
    return names.flatMap((name) => unsetSecretWarning(name, spec, devices, catalog) ?? []);
  });
}

/** Reads the catalog of the fleet's secrets. Undefined if the user lacks permission to read them. */
export async function readCatalog(fleet: FleetAccess): Promise<SecretCatalog | undefined> {
  try {
    return new SecretCatalog(await fleet.secrets.list());
  } catch (error) {
    if (!isFleetError(error, "E_STATE") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    return undefined;
  }
}

/** Says which of a deployment's targets lack a secret, and how to set it. Undefined if none does. */
export function unsetSecretWarning(
  name: string,
  spec: FleetDeploymentSpec,
  devices: readonly Device[],
  catalog: SecretCatalog,
): string | undefined {
  const targets = devices.filter((device) => isPlacedOn({ spec }, device))
    .map((device) => ({ id: device.metadata.name, groups: device.spec.groups }));
  const isUnset = (id: string, groups: readonly string[]) =>
    catalog.candidates("secret", name, { id, groups }).length === 0;
  const lacking = targets.filter(({ id, groups }) => isUnset(id, groups));
  // Pick the group for the suggested command: a group of the first device that lacks the secret. If the deployment
  // has no devices yet, pick an allowed group without the secret, because its future devices will need it.
  const group = spec.allowedGroups.find((group) =>
    targets.length === 0 ? isUnset("", [group]) : lacking[0]?.groups.includes(group)
  );
  if (group === undefined) return undefined;
  const names = someNames(lacking.map(({ id }) => id));
  const whom = targets.length === 0 ? `group ${group}` : `${counted(lacking.length, "target")} (${names})`;
  const command = shell`fleetctl secret set ${name} --group ${group}`;
  return `secret ${name} is not set for ${whom}; unless it was made on the device, run '${command}'`;
}
