/**
 * Detects bind mounts that would expose a protected path. Symlinks are resolved in both the mount's source and the
 * protected paths.
 *
 * @module
 */
import { exposedPath, protectedPaths } from "../../../contracts/containers/workload_rules.ts";
import { natsSecretFiles } from "../../../lib/bus/nats_settings.ts";
import type { AgentConfig } from "../../config.ts";

/** Returns the protected path that binding `source` would expose, if any. */
export type ExposedBinds = (source: string) => Promise<string | undefined>;

async function resolveSymlinks(path: string): Promise<string> {
  try {
    return await Deno.realPath(path);
  } catch {
    // It is safe to leave a missing path unresolved, because Podman refuses to mount it.
    return path;
  }
}

/**
 * Creates the check for bind mounts. It protects the fleet's own paths, the device's credentials and the Podman socket.
 */
export function exposedBinds({ identity, nats, podman, root }: AgentConfig): ExposedBinds {
  const own = [...protectedPaths(root), ...natsSecretFiles(nats).map(({ path }) => path)]
    .concat(identity?.keyFile ?? [], podman?.socket ?? [], podman?.registryAuthFile ?? []);
  return async (source) => {
    const target = await resolveSymlinks(source);
    for (const path of own) {
      if (exposedPath(source, [path]) ?? exposedPath(target, [path, await resolveSymlinks(path)])) return path;
    }
    return undefined;
  };
}
