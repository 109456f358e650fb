/**
 * Finds containers that Podman lists as running or stopping although their process has ended.
 *
 * Podman learns of an exit from the container's monitor, conmon. If the disk is full at that moment, or conmon was
 * killed too, the exit is never recorded. Podman's option `sync` would notice only the first case, and writes an event
 * for each container. So the agent asks the kernel whether the process exists, which needs neither a request nor a
 * write.
 *
 * @module
 */
import { getPriority } from "node:os";
import type { Decoded } from "../../../contracts/core/codec.ts";
import { inspectedProcesses, type listed } from "../api/podman_answers.ts";
import { containerPath, inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import { type EngineContainer, KILLED_EXIT_CODE } from "../port.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";

type Listed = Decoded<typeof listed>;

/**
 * Whether no process has this ID. It asks for the process's priority, because that needs fewer Deno permissions than
 * sending a signal or reading `/proc`.
 */
export function isProcessGone(pid: number): boolean {
  try {
    getPriority(pid);
    return false;
  } catch (error) {
    if (error instanceof Deno.errors.NotCapable) throw error;
    return /ESRCH|no such process/i.test(String(error));
  }
}

/**
 * The state of a dead container that Podman does not list as exited:
 * - `unrecorded`: Podman still lists it as running.
 * - `stuck`: Podman lists it as stopping. Podman 4 does so for ever if the container's monitor, conmon, is gone.
 */
export type Death = "unrecorded" | "stuck";

/** Returns a copy of a dead container's data that says it was killed, since its real exit code is unknown. */
export function asKilled(container: EngineContainer, death: Death): EngineContainer {
  const exit = { exitCode: KILLED_EXIT_CODE, exitedAtS: container.startedAtS };
  return { ...container, phase: "exited", state: "exited", ...exit, ...death === "stuck" && { isStuck: true } };
}

export class DeadContainers {
  readonly #api: Pick<PodmanApi, "ask">;
  readonly #withRoom: WithRoom;

  constructor(api: Pick<PodmanApi, "ask">, withRoom: WithRoom) {
    this.#api = api;
    this.#withRoom = withRoom;
  }

  /**
   * Lists containers with `list`, after making Podman record the exits that it has missed. A dead container whose exit
   * Podman still has not recorded is marked with `death`.
   */
  async listAndRecordExits(
    list: () => Promise<Listed[]>,
    signal?: AbortSignal,
  ): Promise<(Listed & { death?: Death })[]> {
    const containers = await list();
    const suspects = containers.filter(seemsDead);
    if (suspects.length === 0) return containers;
    const deadPids = new Set<Listed["Pid"]>();
    for (const suspect of suspects) if (await this.#recordExit(suspect, signal)) deadPids.add(suspect.Pid);
    return (await list()).map((one) => {
      if (!deadPids.has(one.Pid) || !seemsDead(one)) return one;
      return { ...one, death: one.State === "stopping" ? "stuck" : "unrecorded" };
    });
  }

  /**
   * Tries to make Podman record the exit of a container that seems dead.
   *
   * @returns false if the container is alive after all, or Podman or conmon is dealing with its exit
   */
  async #recordExit({ Id: id }: Listed, signal?: AbortSignal): Promise<boolean> {
    // Inspecting a container makes Podman record an exit that its monitor process, conmon, has seen. Podman cannot
    // record it on a full disk, so retry after freeing some reserved space.
    const inspect = () => inspectContainer(this.#api, id, inspectedProcesses, signal);
    const found = await inspect() ?? await this.#withRoom(inspect);
    if (found === null) return true;
    const { ConmonPid, Pid, Status } = found.State;
    if (!Pid || !ConmonPid || !isProcessGone(Pid) || !isProcessGone(ConmonPid)) return false;
    if (Status !== "running") return Status === "stopping";
    if (await this.#hasProcesses(id, signal)) return false;
    // Seen from another PID namespace, conmon always seems gone, so the container may have ended normally just now. A stop
    // would then cancel its restart.
    const latest = await inspect();
    if (latest !== null && (latest.State.Status !== "running" || latest.State.Pid !== Pid)) return false;
    // The container's monitor process, conmon, is gone too, so only a stop request makes Podman notice the exit. Podman
    // 5 then records the exit, although it answers with an error.
    const stop = {
      what: `stop ${id.slice(0, 12)}`,
      method: "POST",
      path: `${containerPath(id)}/stop`,
      signal,
    } as const;
    await this.#withRoom(() => this.#api.ask(stop));
    return true;
  }

  /**
   * Asks Podman whether a container has processes. The agent's own check is not enough: if the agent runs in another
   * PID namespace, a living container's processes are invisible to it.
   */
  async #hasProcesses(id: string, signal?: AbortSignal): Promise<boolean> {
    const request = { what: `look into ${id.slice(0, 12)}`, method: "GET", path: `${containerPath(id)}/top` } as const;
    const { body, status } = await this.#api.ask({ ...request, query: { ps_args: "pid" }, signal });
    // For a dead container, Podman 4 answers with an empty body, and Podman 5 with an error.
    return status === 200 && body.trim() !== "";
  }
}

function seemsDead({ Pid = 0, State }: Listed): boolean {
  return (State === "running" || State === "stopping") && Pid > 0 && isProcessGone(Pid);
}
