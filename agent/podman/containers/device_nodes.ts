/**
 * Tells whether a device node that a container has mounted was removed from the host. The agent cannot look into
 * `/dev`, so it asks Podman what the container sees.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type Decoded, flag, integer, object } from "../../../contracts/core/codec.ts";
import { anyString } from "../api/podman_answers.ts";
import { containerPath, decodeAnswer, type PodmanApi } from "../api/podman_api.ts";
import type { EngineContainer } from "../port.ts";

/** The size that the kernel gives an empty folder in `/dev`, in bytes. */
const EMPTY_FOLDER_BYTES = 40;
const PERMISSION_BITS = 0o777;

const pathStat = object({ size: integer(0), mode: integer(0), mtime: anyString, isDir: flag });

/**
 * Whether `stat`, taken inside a container, shows that a mounted device node was removed from the host.
 *
 * A removed node has no permission bits, because the kernel clears them first. A folder such as `/dev/usb` counts as
 * removed if it became empty after the container started, because the kernel deletes such folders once they are empty.
 */
export function wasRemoved(stat: Decoded<typeof pathStat>, startedAtS: number, nowMs: number): boolean {
  if (!stat.isDir) return (stat.mode & PERMISSION_BITS) === 0;
  const changedMs = Date.parse(stat.mtime);
  return stat.size === EMPTY_FOLDER_BYTES && startedAtS * 1_000 <= changedMs && changedMs <= nowMs;
}

/** Whether the device node at `path` in a container was removed from the host. False if Podman cannot tell. */
export async function isNodeRemoved(
  api: PodmanApi,
  { id, startedAtS }: EngineContainer,
  path: string,
): Promise<boolean> {
  const what = `look at ${path} in ${id.slice(0, 12)}`;
  const { headers, status } = await api.ask({
    what,
    method: "HEAD",
    path: `${containerPath(id)}/archive`,
    query: { path },
  });
  const header = headers?.["x-docker-container-path-stat"];
  if (status !== 200 || typeof header !== "string") return false;
  const stat = decodeAnswer(what, pathStat, { status, body: Buffer.from(header, "base64url").toString() });
  return wasRemoved(stat, startedAtS, Date.now());
}
