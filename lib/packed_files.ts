/**
 * `packedFiles` of a container: its files, compressed together. A folder of similar files shrinks to a thirtieth, where
 * each file alone would shrink to a third.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { gunzipSync, gzipSync } from "node:zlib";
import { decodeError, parseJson } from "../contracts/codec.ts";
import { firstRepeated } from "../contracts/container_formats.ts";
import { containerFiles } from "../contracts/container_settings.ts";
import type { WorkloadContainer } from "../contracts/podman_workload.ts";

/** Maximum size of the unpacked list as JSON, in bytes. */
const UNPACKED_FILES_MAX_BYTES = 1_024 * 1_024;

export type ContainerFile = NonNullable<WorkloadContainer["files"]>[number];

export function packFiles(files: readonly ContainerFile[]): string {
  return gzipSync(JSON.stringify(files), { level: 9 }).toString("base64");
}

/** @throws {FleetError} `E_DECODE` */
export function unpackFiles(packed: string, path: string): ContainerFile[] {
  let files: unknown;
  try {
    const json = gunzipSync(Buffer.from(packed, "base64"), { maxOutputLength: UNPACKED_FILES_MAX_BYTES });
    files = parseJson(json, { maxBytes: UNPACKED_FILES_MAX_BYTES });
  } catch {
    throw decodeError(path, `is not JSON of at most ${UNPACKED_FILES_MAX_BYTES} bytes, compressed with gzip`);
  }
  return containerFiles(files, path);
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

export function bytesOf({ base64, content = "" }: ContainerFile): Uint8Array {
  return base64 === undefined ? Buffer.from(content) : Buffer.from(base64, "base64");
}
