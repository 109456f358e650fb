/**
 * A real Podman, its own in everything: storage, state and socket are in a temporary folder, and nothing of the
 * machine's own Podman is seen or touched.
 *
 * @module
 */
import { dirname } from "node:path";
import { podmanUserFiles } from "../../../agent/podman/registry/podman_user_files.ts";
import type { DownloadSettings } from "../../../agent/podman/pull/resuming_pull.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { type Child, startChild } from "../../child_process.ts";
import { waitUntil } from "../../wait_until.ts";
import { ImageRegistry } from "./image_registry.ts";
import { canRun, runProgram } from "../../run_program.ts";
import { tempFolder } from "../../temp_files.ts";

const IMAGE = "localhost/app:1";

/**
 * Control groups, namespaces and limits as far as a container or a build machine gives them: runc takes control groups
 * of the first version, and crun none at all.
 */
function containersConf(directory: string, hasRunc: boolean): string {
  return `[containers]
netns="host"
default_ulimits=["nofile=1024:1024", "nproc=1024:1024"]
${hasRunc ? "" : 'cgroups="disabled"'}
[network]
network_config_dir="${directory}/networks"
[engine]
cgroup_manager="cgroupfs"
events_logger="file"
${hasRunc ? 'runtime="runc"' : ""}
`;
}

let runc: boolean | undefined;
let missing: Promise<string | undefined> | undefined;
let busyboxLayer: Promise<Uint8Array<ArrayBuffer>> | undefined;

/** Whether containers have control groups here, and limits with them. */
export function hasRunc(): boolean {
  return runc ??= canRun("runc", ["--version"]);
}

/** Why no real Podman can be had here; undefined when one can. */
export function podmanMissing(): Promise<string | undefined> {
  return missing ??= tryPodman();
}

async function tryPodman(): Promise<string | undefined> {
  if (!canRun("podman", ["--version"])) return "podman is not installed";
  const busybox = await busyboxPath();
  if (busybox === undefined) return "busybox-static is not installed";
  // A rootless service runs in a second process, which outlives a kill, and leaves files that its user cannot remove.
  // The lab tests rootless Podman instead.
  if (Deno.uid() !== 0) return "a private Podman needs root";
  // Only a container that has run is a proof.
  const service = await PodmanService.start();
  try {
    const { code, stderr } = await service.podman("run", "--rm", IMAGE, "/bin/true");
    return code === 0 ? undefined : `podman runs no container here: ${stderr.trim().split("\n").at(-1)}`;
  } finally {
    await service.close();
  }
}

async function busyboxPath(): Promise<string | undefined> {
  for (const path of ["/usr/bin/busybox", "/bin/busybox"]) {
    if (canRun(path, ["true"])) return path;
  }
  return undefined;
}

async function packBusybox(): Promise<Uint8Array<ArrayBuffer>> {
  await using folder = await tempFolder();
  const root = `${folder.dir}/image`;
  for (const name of ["bin", "tmp"]) await Deno.mkdir(`${root}/${name}`, { recursive: true });
  await Deno.copyFile(await busyboxPath() ?? "/bin/busybox", `${root}/bin/busybox`);
  for (const name of ["sh", "sleep", "cat", "true"]) await Deno.symlink("busybox", `${root}/bin/${name}`);
  await runProgram("tar", ["-C", root, "-cf", `${folder.dir}/layer.tar`, "."]);
  return await Deno.readFile(`${folder.dir}/layer.tar`);
}

/** A real Podman on a private socket. */
export class PodmanService {
  readonly directory: string;
  readonly registry = new ImageRegistry();
  readonly image = IMAGE;
  /** The file system of the image, as a tar. */
  layer: Uint8Array = new Uint8Array();
  #child: Child | undefined;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /**
   * Starts one, with an image of busybox on it.
   *
   * @param parent The folder that gets its temporary folder
   */
  static async start(parent?: string): Promise<PodmanService> {
    // A short path: sockets of Podman's helpers are below it.
    const service = new PodmanService(await Deno.makeTempDir({ prefix: "pm-", ...parent && { dir: parent } }));
    try {
      await service.#prepare();
      await service.#serve();
      await service.#importImage();
      return service;
    } catch (error) {
      await service.close();
      throw error;
    }
  }

  get socket(): string {
    return `${this.directory}/podman.sock`;
  }

  /** The process id of the service. Undefined after {@link kill}. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The home folder of its user. */
  get home(): string {
    return `${this.directory}/home`;
  }

  /** For an engine that downloads images itself, and gives up on an outage at once. */
  get downloads(): DownloadSettings {
    return {
      folder: `${this.directory}/downloads`,
      userFiles: podmanUserFiles(this.directory, this.home, Deno.uid()),
      clock: systemClock,
      log: silentLogger,
      bounds: { resumeMinMs: 1, resumeMaxMs: 5 },
    };
  }

  /** Writes a file below its user's `.config/containers`. */
  async writeUserFile(name: string, text: string): Promise<void> {
    const path = `${this.home}/.config/containers/${name}`;
    await Deno.mkdir(dirname(path), { recursive: true });
    await Deno.writeTextFile(path, text, { mode: 0o600 });
  }

  /** Runs podman's command line on the same storage. */
  async podman(...args: string[]): Promise<{ code: number; stdout: string; stderr: string }> {
    const { code, stderr, stdout } = await new Deno.Command("podman", {
      args: [...this.#global(), ...args],
      env: this.#environment(),
    }).output();
    return { code, stdout: new TextDecoder().decode(stdout), stderr: new TextDecoder().decode(stderr) };
  }

  /** Watches for what happens to any container: `create`, `died`, `start`. @returns a wait for the first such event */
  async watch(event: string): Promise<() => Promise<void>> {
    const client = Deno.createHttpClient({ proxy: { transport: "unix", path: this.socket } });
    const filters = encodeURIComponent(JSON.stringify({ event: [event] }));
    // Podman may answer before it follows its file of events. With a time, it reads what it has missed.
    const query = `stream=true&since=${new Date().toISOString()}&filters=${filters}`;
    const answer = await fetch(`http://podman/v4.0.0/libpod/events?${query}`, { client });
    return async () => {
      const reader = answer.body?.getReader();
      await reader?.read();
      await reader?.cancel();
      client.close();
    };
  }

  /** Removes everything but the image of busybox, which costs far less than another service. */
  async reset(): Promise<void> {
    for (const { Id } of await this.#ask("GET", "containers/json?all=true")) {
      await this.#ask("DELETE", `containers/${Id}?force=true&timeout=0`);
    }
    for (const { Id, Names } of await this.#ask("GET", "images/json")) {
      if (!Names?.includes(IMAGE)) await this.#ask("DELETE", `images/${Id}?force=true`);
    }
    for (const { ID } of await this.#ask("GET", "secrets/json")) await this.#ask("DELETE", `secrets/${ID}`);
    for (const kind of ["volumes", "networks"]) await this.#ask("POST", `${kind}/prune`);
  }

  /** Ends the service as a crash does; containers run on. */
  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#child?.ended;
    this.#child = undefined;
  }

  /** Starts the service again. */
  async restart(): Promise<void> {
    await this.kill();
    await Deno.remove(this.socket).catch(() => {});
    await this.#serve();
  }

  /** Ends every container and the service, and removes everything. */
  async close(): Promise<void> {
    await this.kill();
    await this.podman("rm", "--all", "--force", "--time=0").catch(() => {});
    await this.registry.close();
    // The cleanup of an exited container runs as a separate process, and may still be writing.
    await waitUntil(
      "an empty folder",
      () => Deno.remove(this.directory, { recursive: true }).then(() => true, () => false),
    );
  }

  #global(): string[] {
    const { directory } = this;
    return [
      "--root",
      `${directory}/root`,
      "--runroot",
      `${directory}/run`,
      "--tmpdir",
      `${directory}/state`,
      "--storage-driver=vfs",
    ];
  }

  #environment(): Record<string, string> {
    return {
      CONTAINERS_CONF: `${this.directory}/containers.conf`,
      CONTAINERS_REGISTRIES_CONF: `${this.directory}/registries.conf`,
      HOME: this.home,
      TMPDIR: `${this.directory}/tmp`,
      // For its version, Podman has dpkg search every installed package several times. Here it finds none, at once.
      DPKG_ADMINDIR: `${this.directory}/tmp`,
    };
  }

  async #prepare(): Promise<void> {
    const { directory } = this;
    for (const folder of [`${directory}/tmp`, this.home]) await Deno.mkdir(folder);
    await Deno.writeTextFile(`${directory}/containers.conf`, containersConf(directory, hasRunc()));
    await Deno.writeTextFile(
      `${directory}/registries.conf`,
      `[[registry]]\nlocation = ${JSON.stringify(this.registry.host)}\ninsecure = true\n`,
    );
  }

  /** Through the service, which spares a start of Podman. */
  async #importImage(): Promise<void> {
    const body = this.layer = await (busyboxLayer ??= packBusybox());
    await this.#ask("POST", `images/import?reference=${IMAGE}`, body);
  }

  async #ask(method: string, path: string, body: BodyInit | null = null) {
    using client = Deno.createHttpClient({ proxy: { transport: "unix", path: this.socket } });
    const answer = await fetch(`http://podman/v4.0.0/libpod/${path}`, { client, method, body });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`Cannot ${method} ${path} at Podman: ${text}`);
    return JSON.parse(text || "null") ?? [];
  }

  async #serve(): Promise<void> {
    const child = startChild({
      command: ["podman", ...this.#global(), "system", "service", "--time=0", `unix://${this.socket}`],
      env: this.#environment(),
      logFile: `${this.directory}/service.log`,
    });
    this.#child = child;
    const connect = async () => {
      await child.requireRunning();
      return await Deno.connect({ transport: "unix", path: this.socket }).catch(() => null);
    };
    (await waitUntil("Podman's socket", connect, 30_000)).close();
  }
}
