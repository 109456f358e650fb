/**
 * Keeps the device's `/etc/hosts`, which Podman copies into each container, from hiding a service of the same name.
 *
 * Podman also starts containers without the agent, so the hook `deploy/containers/filter-hosts.sh` removes such names at
 * each start. This module gives the hook what it needs.
 *
 * @module
 */
import { basename, join } from "node:path";
import { OWN_LABEL_PREFIX } from "../../../contracts/containers/podman_workload.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import type { ContainerSpec } from "../port.ts";

const DEVICE_HOSTS = "/etc/hosts";

export interface SpecWithHosts extends ContainerSpec {
  /** The file that Podman 5 copies instead of the device's `/etc/hosts`. Podman 4.3 ignores it. */
  readonly baseHostsFile?: string;
}

/**
 * Gives a container a base file in `folder`, if the device's `/etc/hosts` names one of its services. The base file is a
 * link to the device's file until the hook replaces it, so the container also starts on a device without the hook.
 */
export async function withBaseHosts(
  spec: ContainerSpec,
  folder: string | undefined,
  deviceHosts = DEVICE_HOSTS,
): Promise<SpecWithHosts> {
  const { serviceNames } = spec;
  if (serviceNames === undefined || folder === undefined) return spec;
  const text = await Deno.readTextFile(deviceHosts).catch(() => "");
  const words = text.replaceAll(/#.*/g, "").toLowerCase().split(/\s+/);
  if (!serviceNames.some((name) => words.includes(name))) return spec;
  const baseHostsFile = join(folder, sha256Hex(serviceNames.join(",")));
  try {
    await Deno.mkdir(folder, { recursive: true });
    await Deno.symlink(deviceHosts, baseHostsFile);
  } catch (error) {
    // Without a base file, as on a full disk, the hook still removes the names right after the start.
    if (!(error instanceof Deno.errors.AlreadyExists)) return spec;
  }
  return { ...spec, baseHostsFile };
}

/** The annotations that the hook reads. The names of `extraHosts` win over the services, as they do under Docker. */
export function hostsAnnotations({ baseHostsFile, extraHosts, serviceNames }: SpecWithHosts): Record<string, string> {
  return {
    ...serviceNames && { [`${OWN_LABEL_PREFIX}service-names`]: serviceNames.join(",") },
    ...extraHosts && { [`${OWN_LABEL_PREFIX}extra-hosts`]: extraHosts.map(({ name }) => name).join(",") },
    ...baseHostsFile && { [`${OWN_LABEL_PREFIX}base-hosts`]: basename(baseHostsFile) },
  };
}
