/**
 * Finds two problems with container images:
 *
 * - A registry is rate-limiting the devices' pulls.
 * - Devices of the same architecture have different images under the same tag.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { shell } from "../../lib/shell_command.ts";
import { counted, someNames } from "../display/format.ts";
import { shortDigest } from "../display/images.ts";
import { describeAction } from "../display/suggestions.ts";
import type { ImageGroup } from "../ports/fleet_access.ts";
import { type Finding, REASONS_SHOWN_MAX, suggest } from "./finding.ts";

interface ImageUse {
  readonly deviceIds: readonly string[];
  readonly deployment: string | undefined;
  readonly image: string;
  readonly arch: string;
  readonly imageId: string;
  readonly digest: string | undefined;
}

/**
 * Whether a push to a registry can change which image this name refers to. That is impossible for a name with a digest,
 * and for `localhost/` images, which each device builds or loads itself.
 */
function canMove(image: string): boolean {
  return !image.includes("@") && !image.startsWith("localhost/");
}

/** Whether any image finding is possible. If not, the caller can skip reading every device's deployment statuses. */
export function mayHaveImageFindings(deployments: Iterable<FleetDeployment>): boolean {
  const all = [...deployments];
  // A registry's rate limit normally makes devices fail. But if a deployment has a change window, devices pull
  // ahead of it, and a refused pull leaves them pending. So pending devices can also indicate a rate limit.
  if (all.some(({ status }) => status?.failed || (status?.window && status.pending))) return true;
  const tagged = all.filter(({ spec }) => spec.podmanV0.containers.some(({ image }) => canMove(image)));
  return tagged.reduce((sum, { status }) => sum + (status?.targets ?? 0), 0) > 1;
}

export function imageFindings(groups: readonly ImageGroup[], devices: ReadonlyMap<string, Device>): Finding[] {
  return [...limitFindings(groups, devices), ...movedTagFindings(groups, devices)];
}

/** One finding for each registry that rate-limits pulls. Offline devices are left out: their status can be outdated. */
function limitFindings(groups: readonly ImageGroup[], devices: ReadonlyMap<string, Device>): Finding[] {
  const isOnline = (id: string) => devices.get(id)?.status?.liveness === "Online" && !devices.get(id)?.spec.retired;
  return [...Map.groupBy(groups, ({ limitedBy }) => limitedBy)].flatMap(([registry, limited]): Finding[] => {
    if (registry === undefined) return [];
    const names = [...new Set(limited.flatMap(({ deviceIds }) => deviceIds))].filter(isOnline).sort();
    if (names.length === 0) return [];
    return [{
      code: "RegistryLimits",
      urgent: false,
      subject: subjectOf(limited.filter(({ deviceIds }) => deviceIds.some(isOnline))),
      what: `The registry ${registry} limits the pulls of ${counted(names.length, "device")}`,
      why: [`It tells ${someNames(names)} to wait`],
      since: undefined,
      next:
        "The devices wait as long as it asks, and then pull again. A login or a mirror at the site avoids the limit",
      ...suggest(describeAction("device", names[0])),
    }];
  });
}

function subjectOf(affected: readonly { readonly deployment: string | undefined }[]): string {
  const [deployment, ...others] = new Set(affected.map((one) => one.deployment));
  return deployment !== undefined && others.length === 0 ? `deployment/${deployment}` : "fleet";
}

/**
 * One finding for each tag that was pushed again, however many architectures it affects. Such a push makes devices
 * differ: those that pulled before it keep the old image, and those that pull after it get the new one.
 */
function movedTagFindings(groups: readonly ImageGroup[], devices: ReadonlyMap<string, Device>): Finding[] {
  const uses = groups.flatMap((group) => usesIn(group, devices));
  return [...Map.groupBy(uses, ({ image }) => image)].flatMap(([image, ofTag]): Finding[] => {
    const variants = [...Map.groupBy(ofTag, ({ arch }) => arch).values()]
      .map((ofArch) => [...Map.groupBy(ofArch, ({ imageId }) => imageId).values()])
      .filter((ofArch) => ofArch.length > 1).flat().sort((a, b) => usersOf(b).size - usersOf(a).size);
    if (variants.length === 0) return [];
    const more = variants.length - REASONS_SHOWN_MAX;
    return [{
      code: "ImagesDiffer",
      urgent: false,
      subject: subjectOf(variants.flat()),
      what: `The tag ${image} stands for different images on devices of one architecture`,
      why: [...variants.slice(0, REASONS_SHOWN_MAX).map(variantText), ...more > 0 ? [`and ${more} more`] : []],
      since: undefined,
      next: "Each device keeps its image until the deployment names a new tag, or a digest, which turns deltas off",
      command: shell`fleetctl get devices --containers`,
    }];
  });
}

function usesIn({ containers, deployment, deviceIds }: ImageGroup, devices: ReadonlyMap<string, Device>): ImageUse[] {
  const inService = deviceIds.filter((id) => devices.get(id)?.spec.retired === undefined);
  return [...Map.groupBy(inService, (id) => devices.get(id)?.status?.arch)].flatMap(([arch, deviceIds]) =>
    containers.flatMap(({ digest, image, imageId }) =>
      arch && image && imageId && canMove(image) ? [{ deviceIds, deployment, image, arch, imageId, digest }] : []
    )
  );
}

function usersOf(uses: readonly ImageUse[]): Set<string> {
  return new Set(uses.flatMap(({ deviceIds }) => deviceIds));
}

function variantText(uses: readonly ImageUse[]): string {
  const { arch, digest, imageId } = uses[0] ?? {};
  const names = [...usersOf(uses)].sort();
  const which = digest === undefined ? `Image ${imageId}` : shortDigest(digest);
  return `${which} on ${counted(names.length, `${arch} device`)}: ${someNames(names)}`;
}
