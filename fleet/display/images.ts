/**
 * Short names for images, and for the workloads that consist of them.
 *
 * @module
 */
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { partialList } from "./format.ts";

/** How much of a digest is shown: `sha256:` and 12 digits. */
const DIGEST_SHOWN_CHARS = 19;
/** The maximum number of images that a sentence names. The rest are only counted. */
const NAMED_IMAGES_MAX = 3;

export function shortDigest(digest: string): string {
  return digest.slice(0, DIGEST_SHOWN_CHARS);
}

/**
 * Shortens an image's name: `registry.example/shop/app:1.4` becomes `app:1.4`. Enough of the path is kept to tell the
 * image's repository from those of `others`, the images that are shown with it.
 */
export function shortImage(image: string, others: Iterable<string> = []): string {
  const [name = "", digest] = image.split("@");
  const rivals = Array.from(others, repositoryOf).filter((other) => other !== repositoryOf(image));
  const parts = name.split("/");
  const endings = parts.map((_, index) => parts.slice(-1 - index).join("/"));
  const short = endings.find((ending) => !rivals.some((rival) => `/${rival}`.endsWith(`/${repositoryOf(ending)}`)));
  return (short ?? name) + (digest === undefined ? "" : `@${shortDigest(digest)}`);
}

function repositoryOf(image: string): string {
  return image.replace(/@.*/, "").replace(/:[^/]*$/, "");
}

/** The distinct images of a workload, in the order of its containers. */
export function imagesOf({ containers }: PodmanV0): string[] {
  return [...new Set(containers.map(({ image }) => image))];
}

/**
 * The images of a workload that an earlier workload lacks. Undefined if they do not narrow the change down: the earlier
 * workload is unknown, or it lacks all images or none.
 */
export function changedImages(workload: PodmanV0, earlier: PodmanV0 | undefined): string[] | undefined {
  const kept = earlier === undefined ? [] : imagesOf(earlier);
  const images = imagesOf(workload);
  const changed = images.filter((image) => !kept.includes(image));
  return changed.length > 0 && changed.length < images.length ? changed : undefined;
}

/**
 * Names a workload, such as `app:1.4, redis:7 (workload 3fa9c2d1e07b)`. The digest tells apart two workloads that
 * differ only in a setting.
 *
 * @param changed The images to name. Default all
 */
export function workloadTitle(workload: PodmanV0, changed: readonly string[] = imagesOf(workload)): string {
  const images = imagesOf(workload);
  const named = changed.slice(0, NAMED_IMAGES_MAX).map((image) => shortImage(image, images));
  return `${partialList(named, changed.length)} (workload ${workloadVersion(workload)})`;
}
