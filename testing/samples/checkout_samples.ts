/**
 * Releases of a checked-out volume, for tests.
 *
 * @module
 */
import type { CheckoutRequest } from "../../agent/podman/port.ts";
import type { Volume } from "../../contracts/containers/podman_workload.ts";

/** The contents of files, by their paths without the first slash. */
export type Files = Readonly<Record<string, string>>;

/** Stands for a symbolic link where a content is expected. */
export const LINK = "(link)";
/** Stands for an empty folder where a content is expected. */
export const EMPTY_FOLDER = "(empty folder)";

export const SITE = "site";
export const SHOP_ID = "0b9c3d1e-6f5a-4b7c-8d9e-000000000001";

/** A mount of the volume {@link SITE}. Without `files`, it has no checkout. */
export function siteWith(files: Files | undefined, more: Partial<Volume> = {}): Volume & { readOnly: boolean } {
  const list = Object.entries(files ?? {}).map(([path, content]) => ({ target: `/${path}`, content }));
  const checkout = files && { checkout: { files: list } };
  return { type: "named", source: SITE, target: "/site", readOnly: false, ...checkout, ...more };
}

/** A mount of the only file of the volume {@link SITE}, `state`. */
export function singleFileWith(content: string, more: Partial<Volume> = {}): ReturnType<typeof siteWith> {
  return siteWith({ state: content }, { target: "/etc/state", file: "/state", ...more });
}

/** The request of a release that replaces one in service. */
export function releaseOf(files: Files | undefined, more: Partial<CheckoutRequest> = {}): CheckoutRequest {
  const container = { deploymentId: SHOP_ID, image: "localhost/app:1", user: undefined, mountPoints: [] };
  return { volume: siteWith(files), ...container, isWritable: true, failure: undefined, ...more };
}

/** The request that undoes a failed release. */
export function rollbackTo(files: Files | undefined, failure: CheckoutRequest["failure"] = "trial"): CheckoutRequest {
  return releaseOf(files, { failure });
}
