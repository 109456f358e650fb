/**
 * Ends a remote command with `hang_up.sh`, because Podman's API cannot signal a command.
 *
 * The script runs in the container's own shell, which the application may have replaced. So no run of it gets a right that
 * the command did not have, whatever an earlier run prints.
 *
 * @module
 */
import { list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { untilAborted } from "../../../lib/async.ts";
import { anyString } from "../api/podman_answers.ts";
import { containerPath, PodmanApi } from "../api/podman_api.ts";
import { copyOutput, createExec, upgrade } from "./exec_socket.ts";
import source from "./hang_up.sh" with { type: "text" };

/** The script without its comments, which would clutter `ps`. */
const SCRIPT = source.replaceAll(/^ *#.*\n/gm, "");
/** A line in which the script asks for a run as another user: `UID:GID`, and perhaps the process to end. */
const REQUEST = /^(\d{1,10}:\d{1,10})(?: ([1-9]\d{0,6}))?$/;
/** How much of an unfinished line is kept, which is more than any request. */
const LINE_MAX = 64;
/** How many further runs one command may ask for. */
const REQUESTS_MAX = 16;
const END = "end the command";

const containerRights = object({
  Config: object({ User: anyString }),
  BoundingCaps: optional(nullable(list(anyString, Number.MAX_SAFE_INTEGER))),
});

interface MarkedCommand {
  readonly containerId: string;
  /** The user that the command started as, unless that is the container's own. */
  readonly user: string | undefined;
  /** The entry of the command's environment by which the script finds it. */
  readonly mark: string;
}

export class HangUp {
  readonly #socketPath: string;
  readonly #api: PodmanApi;
  readonly #command: MarkedCommand;
  readonly #signal: AbortSignal;
  readonly #requests = new Set<string>();

  /** @param signal Ends the waiting. A script that has started goes on. */
  constructor(socketPath: string, command: MarkedCommand, signal: AbortSignal) {
    this.#socketPath = socketPath;
    this.#api = new PodmanApi(socketPath);
    this.#command = command;
    this.#signal = signal;
  }

  /** Resolves when every run of the script has ended. */
  run(): Promise<void> {
    return this.#runAs(this.#command.user);
  }

  async #runAs(User: string | undefined, pid = ""): Promise<void> {
    const { containerId, mark } = this.#command;
    const settings = { Cmd: ["sh", "-c", SCRIPT, "sh", mark, pid], User, WorkingDir: "/", AttachStdout: true };
    const path = await createExec(this.#api, END, containerId, settings);
    using socket = await Deno.connect({ transport: "unix", path: this.#socketPath });
    await untilAborted(upgrade(socket, END, `${path}/start`, {}), this.#signal);
    let unfinished = "";
    const serving = copyOutput(socket, false, async (_, bytes) => {
      const lines = (unfinished + new TextDecoder().decode(bytes)).split("\n");
      unfinished = lines.pop()?.slice(0, LINE_MAX) ?? "";
      // A user whose run fails may not be the one that has the command.
      for (const line of lines) await this.#serve(line).catch(() => {});
    });
    await untilAborted(serving, this.#signal);
  }

  async #serve(line: string): Promise<void> {
    const [, user, pid] = REQUEST.exec(line) ?? [];
    if (user === undefined || this.#requests.has(line) || this.#requests.size >= REQUESTS_MAX) return;
    this.#requests.add(line);
    if (await this.#mayBecomeAnyUser()) await this.#runAs(user, pid);
  }

  /** Whether the command started as a root who may change to any user. */
  async #mayBecomeAnyUser(): Promise<boolean> {
    const request = { what: END, path: `${containerPath(this.#command.containerId)}/json` };
    const { Config, BoundingCaps } = await this.#api.get(request, containerRights, this.#signal);
    const isRoot = /^(0|root|)(:|$)/.test(this.#command.user ?? Config.User);
    return isRoot && ["CAP_SETUID", "CAP_SETGID"].every((name) => BoundingCaps?.includes(name));
  }
}
