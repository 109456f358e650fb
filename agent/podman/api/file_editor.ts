/**
 * Edits Podman's files, such as those in a volume. The agent's sandbox cannot write there, and Podman has no request
 * that deletes a file. So a short-lived container makes the edits. It runs the device's own shell on an empty root,
 * because an image may have no shell.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { object } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { DiskFullError, engineError } from "../engine_error.ts";
import { anyString } from "./podman_answers.ts";
import { decodeAnswer, type PodmanApi } from "./podman_api.ts";
import { ScratchContainer } from "./scratch_container.ts";

/** The name of the temporary container that edits files. The empty volume used as its root has the same name. */
const EDITOR = "fleet-volume-editor";
const PROGRAM_FOLDERS = ["/usr", "/bin", "/lib", "/lib64"];
/** The code with which a script reports a full disk. It is Linux's number for that error. */
export const DISK_FULL_EXIT_CODE = 28;
/**
 * The code with which the container reports that its script has succeeded. No script may exit with this code itself.
 * It is not 0, because Podman 5 reports 0 for any container if its database has no room for the real code.
 */
export const SUCCESS_EXIT_CODE = 100;
/**
 * The shell code that runs a script, and reports a success both with its exit code and by creating the file `$0`. The
 * file stays empty, so that it needs no block of a full disk.
 */
const RUNNER = `"$@" || exit; true >"$0"; exit ${SUCCESS_EXIT_CODE}`;

export interface FileEdit {
  readonly script: string;
  readonly args?: readonly string[];
  /** The volumes to mount. The script finds each at `/volumes/NAME`. */
  readonly volumes?: readonly string[];
  /** The path of a file or folder on the device. It is mounted at `/file` for the script. */
  readonly file?: string;
  /** The path of a second folder on the device, which the script finds at `/exchange`. */
  readonly exchange?: string;
  /** Kills the script. */
  readonly signal?: AbortSignal;
  /** Additional fields of Podman's create request, such as a network namespace to join. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** How long each request may take, the wait for the script among them, in ms. Defaults to the API's limit. */
  readonly timeoutMs?: number;
}

export class FileEditor {
  readonly #api: PodmanApi;
  readonly #machineRoot: string;
  readonly #name: string;
  readonly #container: ScratchContainer;

  /** @param name The name of the container. Editors with different names can run at the same time */
  constructor(api: PodmanApi, machineRoot: string, name = EDITOR) {
    this.#api = api;
    this.#machineRoot = machineRoot;
    this.#name = name;
    this.#container = new ScratchContainer(api, name, { hasVolume: true });
  }

  /**
   * Runs an edit's script in a temporary container, and waits for it to finish.
   *
   * @throws `E_ENGINE_*` if Podman or the script fails
   */
  run(what: string, edit: FileEdit): Promise<void> {
    const name = this.#name;
    const limit = defined({ timeoutMs: edit.timeoutMs });
    const post = (path: string, status: number, body?: unknown) =>
      this.#api.expect({ what, method: "POST", path, body, ...limit }, [status]);
    return this.#container.use(what, async (path) => {
      const root = await post("/libpod/volumes/create", 201, { Name: name });
      const { Mountpoint } = decodeAnswer(what, object({ Mountpoint: anyString }), root);
      // The name is new each time, because a power cut can leave the files of an earlier root behind.
      const successFile = `/succeeded-${crypto.randomUUID()}`;
      await post("/libpod/containers/create", 201, this.#spec(Mountpoint, successFile, edit));
      await post(`${path}/start`, 204);
      // Only the wait is abandoned. Podman would carry out any other request after the container's removal.
      const wait = { what, method: "POST", path: `${path}/wait`, ...limit } as const;
      const code = (await this.#api.expect(wait, [200], edit.signal)).body.trim();
      if (code === `${SUCCESS_EXIT_CODE}`) return;
      if (code === `${DISK_FULL_EXIT_CODE}`) throw new DiskFullError(`Cannot ${what}: no space left on device`);
      if (code !== "0") throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: ${name} exited with code ${code}`);
      // The container never exits with 0, so Podman has lost the real code, and only the file can prove a success.
      if (existsSync(this.#machineRoot + Mountpoint + successFile)) return;
      throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: Podman has lost the result; the disk may be full`);
    });
  }

  /** Ends a script that still runs because the agent was killed, or has lost its connection to Podman. */
  endLeftover(what: string): Promise<void> {
    return this.#container.use(what, () => Promise.resolve());
  }

  #spec(rootfs: string, successFile: string, edit: FileEdit): Record<string, unknown> {
    const { args = [], exchange, file, script, settings, volumes = [] } = edit;
    const mounts = PROGRAM_FOLDERS.filter((folder) => existsSync(this.#machineRoot + folder))
      .map((source) => ({ type: "bind", source, destination: source, options: ["rbind", "ro"] }));
    for (const [destination, source] of Object.entries({ "/file": file, "/exchange": exchange })) {
      if (source !== undefined) mounts.push({ type: "bind", source, destination, options: ["rbind", "rw"] });
    }
    return {
      name: this.#name,
      rootfs,
      entrypoint: ["/bin/sh", "-c", RUNNER, successFile],
      command: ["/bin/sh", "-c", script, "sh", ...args],
      env: { PATH: "/usr/bin:/bin:/usr/sbin" },
      httpproxy: false,
      netns: { nsmode: "none" },
      log_configuration: { driver: "none" },
      mounts,
      volumes: volumes.map((Name) => ({ Name, Dest: `/volumes/${Name}` })),
      ...settings,
    };
  }
}
