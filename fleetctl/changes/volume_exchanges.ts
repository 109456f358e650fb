/**
 * Finds the devices on which a change replaces a container's named volume with a different one. The container then
 * starts without its data. This happens, for example, when a device moves between two deployments of one Compose file.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import { note, type Terminal } from "../render/terminal.ts";
import type { OutlookChange } from "./outlook.ts";

/** The names of a volume that a container loses, and of the volume that takes its place. */
interface VolumePair {
  readonly from: string;
  readonly to: string;
}

export interface VolumeExchange extends VolumePair {
  readonly devices: readonly string[];
}

/** Deployments by name. */
type Deployments = ReadonlyMap<string, Pick<FleetDeployment, "spec">>;

/**
 * Pairs each volume that goes out of use with its replacement. A new volume is the replacement if it has the same
 * mount path in the same container. If that container is gone, it may have been renamed, so any container of its
 * deployment counts.
 */
export function exchangedVolumes(before: Deployments, after: Deployments): VolumePair[] {
  const [earlier, later] = [namedMounts(before), namedMounts(after)];
  const leaving = earlier.filter(({ source }) => !later.some((mount) => mount.source === source));
  const coming = later.filter(({ source }) => !earlier.some((mount) => mount.source === source));
  return leaving.flatMap((old) => {
    const candidates = coming.filter(({ target }) => target === old.target);
    const remains = after.get(old.deployment)?.spec.podmanV0.containers.some(({ name }) => name === old.container);
    const successor = candidates.find(({ container }) => container === old.container) ??
      candidates.find(({ deployment }) => !remains && deployment === old.deployment);
    return successor === undefined ? [] : [{ from: old.source, to: successor.source }];
  });
}

function namedMounts(deployments: Deployments) {
  return [...deployments].flatMap(([deployment, { spec }]) =>
    spec.podmanV0.containers.flatMap(({ name: container, volumes = [] }) =>
      volumes.filter(({ type }) => type === "named").map(({ source, target }) => ({
        deployment,
        container,
        source,
        target,
      }))
    )
  );
}

/** Lists each pair of an old volume and its replacement once, with the devices on which the volume is replaced. */
export function findVolumeExchanges(changes: readonly OutlookChange[]): VolumeExchange[] {
  const found = new Map<string, VolumePair & { ids: Set<string> }>();
  for (const { deployments: { changed, lost }, device, was, will } of changes) {
    if (was === undefined || changed.length + lost.length === 0) continue;
    for (const pair of exchangedVolumes(was.deployments, will.deployments)) {
      const key = `${pair.from} ${pair.to}`;
      const exchange = found.get(key) ?? { ...pair, ids: new Set<string>() };
      exchange.ids.add(device.metadata.name);
      found.set(key, exchange);
    }
  }
  return Array.from(found.values(), ({ ids, ...pair }) => ({ ...pair, devices: [...ids].sort() }));
}

export async function warnOfVolumeExchanges(
  { volumeExchanges = [] }: { readonly volumeExchanges?: readonly VolumeExchange[] },
  terminal: Terminal,
): Promise<void> {
  for (const { devices, from, to } of volumeExchanges) {
    await note(
      terminal,
      `warning: the volume ${to} replaces ${from} on ${counted(devices.length, "device")} (${someNames(devices)}), ` +
        "and no data is copied; both volumes are kept, so use the name of the one that has the data you need; " +
        "if you have renamed a file or folder that a Compose file mounts, rename it back",
    );
  }
}
