/**
 * Describes a container's network, start order, files, devices and kernel settings. Files show only by name and size.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { PodmanV0, Volume, WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { bytesOf, filesOf } from "../../lib/packed_files.ts";
import { type Block, type Field, section } from "../display/blocks.ts";
import { byteSize, joined, partialList } from "../display/format.ts";

/** The maximum number of file names shown for one container. */
const FILES_NAMED_MAX = 5;

/** Builds a display section of settings for each container, skipping containers with nothing to show. */
export function settingsSections({ containers }: PodmanV0): Block[] {
  return containers.flatMap((container) => {
    const fields = settingsOf(container).filter(([, value]) => value !== undefined);
    return fields.length === 0 ? [] : [section(`Container ${container.name}`, { fields })];
  });
}

function settingsOf(container: WorkloadContainer): Field[] {
  const { aliases = [], capabilities: { add = [], drop = [] } = {}, hostname, name, shmSizeMiB } = container;
  const listText = <T>(items: readonly T[] = [], text: (item: T) => string) => joined(items.map(text));
  const names = [...new Set([name, hostname, ...aliases])];
  return [
    ["Found as", container.sharedNetwork ? joined(names) : undefined],
    ["Hostname", hostname],
    ["Extra hosts", listText(container.extraHosts, ({ address, name }) => `${name}=${address}`)],
    ["Waits for", listText(container.dependsOn, ({ condition = "started", name }) => `${name} (${condition})`)],
    ["Files", filesText(container)],
    ["Checkouts", (container.volumes ?? []).flatMap(checkoutText).join("; ") || undefined],
    ["Secrets", listText(container.secrets, ({ env, name, target = env }) => target ? `${name} as ${target}` : name)],
    ["Hardware", listText(container.devices, ({ source, target }) => target ? `${source} as ${target}` : source)],
    [
      "From the device",
      listText(
        Object.entries(container.deviceEnv ?? {}),
        ([name, { label }]) => `${name}=${label ? `label ${label}` : "id"}`,
      ),
    ],
    ["Capabilities", joined([...drop.map((one) => `-${one}`), ...add.map((one) => `+${one}`)])],
    ["Sysctls", listText(Object.entries(container.sysctls ?? {}), (entry) => entry.join("="))],
    [
      "In memory",
      listText(
        [...container.tmpfs ?? [], ...shmSizeMiB ? [{ target: "/dev/shm", sizeMiB: shmSizeMiB }] : []],
        ({ sizeMiB, target }) => sizeMiB ? `${target} (${sizeMiB} MiB)` : target,
      ),
    ],
    ["Process limit", container.limits?.processes === 0 ? "none" : container.limits?.processes?.toString()],
    ["Ulimits", listText(container.ulimits, ({ hard, name, soft }) => `${name}=${soft}:${hard}`)],
    ["Root", container.readOnlyRoot ? "read-only" : undefined],
    ["New privileges", container.noNewPrivileges ? "none" : undefined],
    ["Working folder", container.workingDir],
    ["Stop signal", container.stopSignal],
    ["First process", container.init ? "init" : undefined],
  ];
}

function checkoutText({ checkout, file, source, target }: Volume): string[] {
  if (checkout === undefined) return [];
  return [`${source} at ${target} with ${file === undefined ? "" : "only "}${filesText(checkout) ?? "no files"}`];
}

function filesText(holder: Pick<WorkloadContainer, "files" | "packedFiles">): string | undefined {
  try {
    const files = filesOf(holder);
    const named = files.slice(0, FILES_NAMED_MAX).map((file) => `${file.target} (${byteSize(bytesOf(file).length)})`);
    return files.length === 0 ? undefined : partialList(named, files.length);
  } catch (error) {
    // The files may be invalid, because Kubernetes stores them unchecked.
    if (!isFleetError(error)) throw error;
    return errorText(error);
  }
}
