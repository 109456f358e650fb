/**
 * Whether a path of the device, as a container would get it, shows what no container may have. Links lead to the same files
 * as the paths that they name, on either side.
 *
 * @module
 */
import { exposedPath, protectedPaths } from "../../contracts/workload_rules.ts";
import { natsSecretFiles } from "../../lib/bus/nats_settings.ts";
import type { AgentConfig } from "../config.ts";

/** Finds the protected path that a path of the device would show; undefined when it shows none. */
export type ExposedBinds = (source: string) => Promise<string | undefined>;

async function resolved(path: string): Promise<string> {
  try {
    return await Deno.realPath(path);
  } catch {
    // Podman refuses what is not there.
    return path;
  }
}

/**
 * Guards the device's own files, its secrets and Podman's socket.
 *
 * @param config Where they are
 */
export function exposedBinds({ nats, podman, root }: AgentConfig): ExposedBinds {
  const own = [...protectedPaths(root), ...natsSecretFiles(nats).map(({ path }) => path)]
    .concat(podman?.socket ?? [], podman?.registryAuthFile ?? []);
  return async (source) => {
    const target = await resolved(source);
    for (const path of own) {
      if (exposedPath(source, [path]) ?? exposedPath(target, [path, await resolved(path)])) return path;
    }
    return undefined;
  };
}
