/**
 * Handles a container's `packedFiles`, which holds its files compressed together. A folder of similar files shrinks to
 * a thirtieth, where each file alone would shrink to a third.
 *
 * Raising the size limit of a workload instead would enlarge resources, desired state and history records for everyone.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { gunzipSync, gzipSync } from "node:zlib";
import { decodeError, parseJson } from "../contracts/core/codec.ts";
import { type Checkout, checkTargets } from "../contracts/containers/checkout.ts";
import { firstRepeated } from "../contracts/containers/container_formats.ts";
import { containerFiles, GZIP_FILE_MAX_BYTES } from "../contracts/containers/container_settings.ts";
import { type FleetError, isFleetError } from "../contracts/core/errors.ts";
import type { PodmanV0, WorkloadContainer } from "../contracts/containers/podman_workload.ts";

/** Maximum size of the unpacked list as JSON, in bytes. */
export const UNPACKED_FILES_MAX_BYTES = 1_024 * 1_024;

export type ContainerFile = NonNullable<WorkloadContainer["files"]>[number];

export function packFiles(files: readonly ContainerFile[]): string {
  return gzipText(Buffer.from(JSON.stringify(files)));
}

/**
 * Decompresses and decodes a container's `packedFiles`.
 *
 * @throws {FleetError} `E_DECODE`
 */
export function unpackFiles(packed: string, path: string): ContainerFile[] {
  let files: unknown;
  try {
    const json = gunzipSync(Buffer.from(packed, "base64"), { maxOutputLength: UNPACKED_FILES_MAX_BYTES });
    files = parseJson(json, { maxBytes: UNPACKED_FILES_MAX_BYTES });
  } catch {
    throw decodeError(path, `is not JSON of at most ${UNPACKED_FILES_MAX_BYTES} bytes, compressed with gzip`);
  }
  const unpacked = containerFiles(files, path);
  // A packed file must not use `gzip`. The schema version of a device's desired state is chosen without unpacking the
  // files, so older agents would get no warning about that field.
  const nested = unpacked.findIndex(({ gzip }) => gzip !== undefined);
  if (nested >= 0) throw decodeError(`${path}[${nested}].gzip`, "is allowed only under files");
  return unpacked;
}

/**
 * All files of a container, packed or not.
 *
 * @param prefix What precedes the names of the container's members in an error
 * @throws {FleetError} `E_DECODE`
 */
export function filesOf(
  { files = [], packedFiles }: Pick<WorkloadContainer, "files" | "packedFiles">,
  prefix = "",
): ContainerFile[] {
  const path = `${prefix}packedFiles`;
  const all = [...packedFiles === undefined ? [] : unpackFiles(packedFiles, path), ...files];
  const twice = all[firstRepeated(all.map(({ target }) => target)) ?? -1];
  if (twice !== undefined) throw decodeError(path, `has ${twice.target}, which is the target of another file too`);
  return all;
}

/**
 * All files of a volume's `checkout`, packed or not.
 *
 * @param prefix What precedes the names of the checkout's members in an error
 * @throws {FleetError} `E_DECODE`
 */
export function checkoutFilesOf(checkout: Checkout, prefix = ""): ContainerFile[] {
  const path = `${prefix}packedFiles`;
  const all = filesOf(checkout, prefix);
  checkTargets(all, path);
  const owned = all.find(({ gid, uid }) => (uid ?? gid) !== undefined);
  if (owned !== undefined) throw decodeError(path, `gives ${owned.target} a uid or gid; set them on the volume`);
  return all;
}

/** Compresses bytes with gzip and encodes them in base64, as a file's `gzip` field needs. */
export function gzipText(bytes: Uint8Array): string {
  return gzipSync(bytes, { level: 9 }).toString("base64");
}

/**
 * Decodes a file's content, whether it is given as text, base64 or gzip.
 *
 * @param path What an error calls the file
 * @throws {FleetError} `E_DECODE`
 */
export function bytesOf({ base64, content = "", gzip, target }: ContainerFile, path = target): Uint8Array {
  if (gzip === undefined) return base64 === undefined ? Buffer.from(content) : Buffer.from(base64, "base64");
  try {
    return gunzipSync(Buffer.from(gzip, "base64"), { maxOutputLength: GZIP_FILE_MAX_BYTES });
  } catch {
    throw decodeError(path, `is not a file of at most ${GZIP_FILE_MAX_BYTES} bytes, compressed with gzip`);
  }
}

/** Finds the compressed files that no device could unpack, and each volume's `file` that its checkout lacks. */
export function packedFileProblems({ containers }: PodmanV0, path: string): FleetError[] {
  return containers.flatMap((container, index) => {
    try {
      const prefix = `${path}.containers[${index}].`;
      checkUnpacking(container, prefix, filesOf);
      for (const [at, { checkout = {}, file }] of (container.volumes ?? []).entries()) {
        const files = checkUnpacking(checkout, `${prefix}volumes[${at}].checkout.`, checkoutFilesOf);
        if (file !== undefined && !files.some(({ target }) => target === file)) {
          throw decodeError(`${prefix}volumes[${at}].file`, "must be the target of a file in checkout");
        }
      }
      return [];
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return [error];
    }
  });
}

function checkUnpacking(
  holder: Parameters<typeof filesOf>[0],
  prefix: string,
  unpack: typeof filesOf,
): ContainerFile[] {
  const files = unpack(holder, prefix);
  holder.files?.forEach((file, at) => bytesOf(file, `${prefix}files[${at}].gzip`));
  return files;
}
