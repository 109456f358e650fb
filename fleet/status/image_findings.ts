/**
 * Finds tags that stand for different images on devices of one architecture. That happens when someone pushes a tag again:
 * a device keeps the image that it has, and one that pulls later gets the new one.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { shell } from "../../lib/shell_command.ts";
import { shortDigest } from "../devices/containers.ts";
import { counted, someNames } from "../display/format.ts";
import type { ImageGroup } from "../fleet_access.ts";
import { type Finding, REASONS_SHOWN_MAX } from "./finding.ts";

interface Use {
  readonly deviceIds: readonly string[];
  readonly deployment: string | undefined;
  readonly image: string;
  readonly arch: string;
  readonly imageId: string;
  readonly digest: string | undefined;
}

/** A digest cannot move, and every device builds or loads its own `localhost/` images. */
function canMove(image: string): boolean {
  return !image.includes("@") && !image.startsWith("localhost/");
}

/** Whether it is worth reading every device's statuses. */
export function mayImagesDiffer(deployments: Iterable<FleetDeployment>): boolean {
  const tagged = [...deployments].filter(({ spec }) => spec.podmanV0.containers.some(({ image }) => canMove(image)));
  return tagged.reduce((sum, { status }) => sum + (status?.targets ?? 0), 0) > 1;
}

/** One finding for each tag, however many architectures it affects. */
export function imageFindings(
  groups: readonly ImageGroup[],
  devices: ReadonlyMap<string, Device>,
): Finding[] {
  const uses = groups.flatMap((group) => usesIn(group, devices));
  return [...Map.groupBy(uses, ({ image }) => image)].flatMap(([image, ofTag]): Finding[] => {
    const variants = [...Map.groupBy(ofTag, ({ arch }) => arch).values()]
      .map((ofArch) => [...Map.groupBy(ofArch, ({ imageId }) => imageId).values()])
      .filter((ofArch) => ofArch.length > 1).flat().sort((a, b) => usersOf(b).size - usersOf(a).size);
    if (variants.length === 0) return [];
    const [deployment, ...others] = new Set(variants.flat().map((use) => use.deployment));
    const more = variants.length - REASONS_SHOWN_MAX;
    return [{
      code: "ImagesDiffer",
      urgent: false,
      subject: deployment !== undefined && others.length === 0 ? `deployment/${deployment}` : "fleet",
      what: `The tag ${image} stands for different images on devices of one architecture`,
      why: [...variants.slice(0, REASONS_SHOWN_MAX).map(variantText), ...more > 0 ? [`and ${more} more`] : []],
      since: undefined,
      next: "Each device keeps the image that it has, until the deployment names a new tag or a digest",
      command: shell`fleetctl get devices --containers`,
    }];
  });
}

function usesIn({ containers, deployment, deviceIds }: ImageGroup, devices: ReadonlyMap<string, Device>): Use[] {
  const inService = deviceIds.filter((id) => devices.get(id)?.spec.retired === undefined);
  return [...Map.groupBy(inService, (id) => devices.get(id)?.status?.arch)].flatMap(([arch, deviceIds]) =>
    containers.flatMap(({ digest, image, imageId }) =>
      arch && image && imageId && canMove(image) ? [{ deviceIds, deployment, image, arch, imageId, digest }] : []
    )
  );
}

function usersOf(uses: readonly Use[]): Set<string> {
  return new Set(uses.flatMap(({ deviceIds }) => deviceIds));
}

function variantText(uses: readonly Use[]): string {
  const { arch, digest, imageId } = uses[0] ?? {};
  const names = [...usersOf(uses)].sort();
  const which = digest === undefined ? `Image ${imageId}` : shortDigest(digest);
  return `${which} on ${counted(names.length, `${arch} device`)}: ${someNames(names)}`;
}
