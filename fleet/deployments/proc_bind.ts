/**
 * Recognizes a container that can read the device's login through `/proc`.
 *
 * Podman's own processes run in the containers' user namespace, but see the device's files. With `SYS_PTRACE`, a
 * container may follow their links `/proc/PID/root` to every file of the agent's user, even through a read-only mount.
 *
 * @module
 */
import type { PodmanV0, WorkloadContainer } from "../../contracts/containers/podman_workload.ts";

/** Matches `/proc` itself, or a path in a process's folder. Others, such as `/proc/meminfo`, expose no `root` link. */
const PROCESSES_REGEXP = /^\/+proc(?:\/*$|\/+(?:\d+|self|thread-self)(?:\/|$))/;

export function procBindWarning(
  { capabilities, volumes = [] }: Pick<WorkloadContainer, "capabilities" | "volumes">,
): string | undefined {
  if (!capabilities?.add?.includes("SYS_PTRACE")) return undefined;
  const bind = volumes.find(({ source, type }) => type === "bind" && PROCESSES_REGEXP.test(source));
  if (bind === undefined) return undefined;
  return `with SYS_PTRACE and a mount of ${bind.source}, it can read the device's key and secrets, and act as the device; ` +
    "remove one of the two, unless you trust the image as much as the agent";
}

export function procBindWarnings({ containers }: PodmanV0): string[] {
  return containers.flatMap((container) => {
    const warning = procBindWarning(container);
    return warning === undefined ? [] : [`container ${container.name}: ${warning}`];
  });
}
