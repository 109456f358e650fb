/**
 * Fits the files of a converted Compose project into the size limit of a workload.
 *
 * @module
 */
import type { Checkout } from "../../contracts/containers/checkout.ts";
import type { Volume } from "../../contracts/containers/podman_workload.ts";
import { WORKLOAD_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type ContainerFile, packFiles } from "../../lib/packed_files.ts";
import type { Field } from "./field.ts";
import { NOTHING_SHIPS, TOO_MUCH } from "./local_files.ts";

/** A mounted folder or writable file of the project, with the checkout object that all its mounts share. */
export interface LocalCheckout {
  readonly kind: "folder" | "file";
  /** The first mount of the path. */
  readonly field: Field;
  /** The path as messages show it, such as `./data`. */
  readonly shown: string;
  readonly checkout: Checkout;
}

/** A container or a checkout. */
interface FileHolder {
  files?: ContainerFile[];
  packedFiles?: string;
}

type Container = FileHolder & { volumes?: Volume[] };

/** Packs the containers' files in place until they fit. If that is not enough, refuses the largest folders. */
export function fitFiles(containers: Container[], checkouts: readonly LocalCheckout[]): object[] {
  packUntilFitting(containers);
  refuseLargestFolders(containers, checkouts.filter(({ kind }) => kind === "folder"));
  return containers;
}

/**
 * Compresses files into `packedFiles`. The container or checkout with the most file data goes first. The others keep
 * their `files`, which a person can read in the manifest.
 */
function packUntilFitting(containers: Container[]): void {
  // The mounts of one folder share one checkout object, so they stay equal when it is packed.
  const holders: FileHolder[] = [...containers, ...new Set(checkoutsOf(containers))];
  for (const holder of holders.toSorted((a, b) => jsonBytes(b.files) - jsonBytes(a.files))) {
    if (holder.files === undefined || jsonBytes({ containers }) <= WORKLOAD_MAX_BYTES) break;
    const plain = holder.files.filter(({ gzip }) => gzip === undefined);
    if (plain.length === 0) continue;
    holder.packedFiles = packFiles(plain);
    holder.files = holder.files.filter(({ gzip }) => gzip !== undefined);
    if (holder.files.length === 0) delete holder.files;
  }
}

/** Reports and empties the largest folders, until the rest fits. */
function refuseLargestFolders(containers: Container[], folders: readonly LocalCheckout[]): void {
  const mounted = checkoutsOf(containers);
  const shares = folders.map((folder) => {
    const copies = mounted.filter((checkout) => checkout === folder.checkout).length;
    return { ...folder, shareBytes: copies * (jsonBytes(folder.checkout) - jsonBytes({})) };
  });
  let totalBytes = jsonBytes({ containers });
  // If the workload is too large even without its folders, the manifest's decoder reports that.
  if (shares.reduce((rest, { shareBytes }) => rest - shareBytes, totalBytes) > WORKLOAD_MAX_BYTES) return;
  for (const { checkout, field, shareBytes, shown } of shares.toSorted((a, b) => b.shareBytes - a.shareBytes)) {
    if (totalBytes <= WORKLOAD_MAX_BYTES) return;
    field.loss(
      `${shown} takes ${shareBytes} of the containers' ${totalBytes} bytes when compressed, and they may have at ` +
        `most ${WORKLOAD_MAX_BYTES}; ${TOO_MUCH}; ${NOTHING_SHIPS}`,
    );
    const emptied: FileHolder = checkout;
    delete emptied.files;
    delete emptied.packedFiles;
    totalBytes -= shareBytes;
  }
}

/** The checkout of each mount that has one. */
function checkoutsOf(containers: readonly Container[]): Checkout[] {
  return containers.flatMap(({ volumes = [] }) => volumes.flatMap(({ checkout }) => checkout ?? []));
}

function jsonBytes(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}
