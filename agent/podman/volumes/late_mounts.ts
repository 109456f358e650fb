/**
 * Finds containers that started before the disk or share of a bind was mounted.
 *
 * The mount option `rslave` would pass such a mount on without a restart. But a propagated mount ignores `readOnly`, and
 * many programs read their folder only once.
 *
 * The check reads the kernel's mount tables, because that neither wakes a disk nor waits for a share. Podman would hold
 * the container's lock while it looks into a hung share, and could then list no containers.
 *
 * @module
 */
import { join } from "node:path";
import { decodeBytes, list, object } from "../../../contracts/core/codec.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { anyString, inspectedProcesses } from "../api/podman_answers.ts";
import { inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import { engineError } from "../engine_error.ts";
import type { Bind } from "../port.ts";
import { missesMount, type Mount, type MountTables, seesSource } from "./mount_table.ts";
import { boundedLookup, resolveSymlinks } from "./path_lookups.ts";

/** How long a disk or share may take to answer, in ms. A slower one is asked again at the next check. */
const LOOKUP_MS = 2_000;
/** Timeout for `findmnt`, in ms. It needs a few ms on an idle device. */
const FINDMNT_MS = 10_000;
const FINDMNT_FORMAT = ["--list", "--json", "--nocanonicalize", "--output", "TARGET,MAJ:MIN,FSROOT,FSTYPE"];

const mount = object({ target: anyString, "maj:min": anyString, fsroot: anyString, fstype: anyString });
const findmntOutput = object({ filesystems: list(mount, Number.MAX_SAFE_INTEGER) });

/**
 * Reads the mounts of a process. Deno does not let the agent read `/proc` itself.
 *
 * @returns no mounts if the process has ended
 * @throws {FleetError} `E_ENGINE_MOUNT_TABLE` if `findmnt` does not work
 */
export async function readMounts(pid: number, findmnt = "/bin/findmnt"): Promise<readonly Mount[]> {
  const run = (task: number) => {
    const args = ["--task", `${task}`, ...FINDMNT_FORMAT];
    const output = (signal: AbortSignal) =>
      new Deno.Command(findmnt, { args, signal, clearEnv: true, stdin: "null" }).output();
    return withDeadline(FINDMNT_MS, "list mounts", output);
  };
  try {
    const { stdout, success } = await run(pid);
    if (success) return decodeBytes(findmntOutput, stdout, stdout.length).filesystems;
    // The exit code is the same for an ended process as for any other failure, so try a process that is alive.
    const own = await run(Deno.pid);
    if (own.success) return [];
    throw new Error(new TextDecoder().decode(own.stderr).trim() || `exit code ${own.code}`);
  } catch (error) {
    throw engineError("E_ENGINE_MOUNT_TABLE", `Cannot look for late mounts with ${findmnt}: ${errorText(error)}`);
  }
}

/** Whether Podman could bind a path now. The promise stays pending while the path's share hangs. */
async function isBindable(source: string): Promise<boolean> {
  // The kernel cannot answer for a new name from its cache, so this reaches the share's server.
  await Deno.lstat(join(source, `.${crypto.randomUUID()}`)).catch(() => {});
  // Podman can enter the folders of the containers' users, which are closed to the agent.
  return await Deno.stat(source).then(() => true, (error) => error instanceof Deno.errors.PermissionDenied);
}

export class LateMounts {
  readonly #api: Pick<PodmanApi, "ask">;
  readonly #resolve = boundedLookup(resolveSymlinks, LOOKUP_MS);
  readonly #isBindable = boundedLookup(isBindable, LOOKUP_MS);

  constructor(api: Pick<PodmanApi, "ask">) {
    this.#api = api;
  }

  /** Implements `ContainerEngine.hasMissedMount`. */
  async hasMissedMount(id: string, binds: readonly Bind[]): Promise<boolean> {
    const { ConmonPid, Pid } = (await inspectContainer(this.#api, id, inspectedProcesses))?.State ?? {};
    if (!Pid || !ConmonPid) return false;
    // The container's monitor, conmon, has the mounts that a restart would bind. The agent's sandbox has other ones.
    const tables = { device: await readMounts(ConmonPid), container: await readMounts(Pid) };
    return await this.#missesAny(binds, tables) && await this.#areBindable(binds);
  }

  /** Implements `ContainerEngine.canBind`. */
  canBind(binds: readonly Bind[]): Promise<boolean> {
    return this.#areBindable(binds).catch(() => false);
  }

  async #areBindable(binds: readonly Bind[]): Promise<boolean> {
    for (const { source } of binds) if (!await this.#isBindable(source)) return false;
    return true;
  }

  async #missesAny(binds: readonly Bind[], tables: MountTables): Promise<boolean> {
    for (const { source, target } of binds) {
      if (seesSource(source, tables)) continue;
      if (missesMount(await this.#resolve(source), target, tables)) return true;
    }
    return false;
  }
}
