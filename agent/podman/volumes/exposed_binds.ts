/**
 * Detects bind mounts that would expose a protected path. Symlinks are resolved in both the mount's source and the
 * protected paths.
 *
 * @module
 */
import { exposedPath, protectedPaths } from "../../../contracts/containers/workload_rules.ts";
import { natsSecretFiles } from "../../../lib/bus/nats_settings.ts";
import type { AgentConfig } from "../../config.ts";
import { boundedLookup, resolveSymlinks } from "./path_lookups.ts";

/** How long a source may take to answer, in ms. It allows for a disk that spins up, or a share that mounts on demand. */
const LOOKUP_MS = 30_000;

/** Returns the protected path that binding `source` would expose, if any. Times out on a hung share. */
export type ExposedBinds = (source: string) => Promise<string | undefined>;

/**
 * Creates the check for bind mounts. It protects the fleet's own paths, the device's credentials and the Podman socket.
 */
export function exposedBinds({ identity, nats, podman, root }: AgentConfig): ExposedBinds {
  const own = [...protectedPaths(root), ...natsSecretFiles(nats).map(({ path }) => path)]
    .concat(identity?.keyFile ?? [], podman?.socket ?? [], podman?.registryAuthFile ?? []);
  const resolveSource = boundedLookup(resolveSymlinks, LOOKUP_MS);
  return async (source) => {
    // It is safe that a missing path stays unresolved, because Podman refuses to mount it.
    const target = await resolveSource(source);
    for (const path of own) {
      if (exposedPath(source, [path]) ?? exposedPath(target, [path, await resolveSymlinks(path)])) return path;
    }
    return undefined;
  };
}
