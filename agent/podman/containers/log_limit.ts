/**
 * Keeps a container's log file within its size limit. Podman's monitor, conmon, empties the file at the limit. But
 * before version 2.1.10, conmon counts only the bytes written since the container last started. On a device that is
 * switched off every night, that count might never reach the limit, and the file would grow forever.
 *
 * @module
 */
import { statSync } from "node:fs";
import { object, optional } from "../../../contracts/core/codec.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { FileEditor } from "../api/file_editor.ts";
import { anyString } from "../api/podman_answers.ts";
import { inspectContainer, type PodmanApi } from "../api/podman_api.ts";

/**
 * How long to wait after failing to empty a log, in ms. The wait is long because each try creates a helper container,
 * and would probably fail again.
 */
const RETRY_MS = 60 * 60_000;

const inspectedLog = object({ HostConfig: object({ LogConfig: optional(object({ Path: optional(anyString) })) }) });

interface LogLimitOptions {
  readonly api: Pick<PodmanApi, "ask">;
  readonly editor: Pick<FileEditor, "run">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly machineRoot: string;
  readonly maxBytes: number;
}

export class LogLimit {
  readonly #options: LogLimitOptions;
  /** The path of each log file, keyed by container ID. The path is empty for a container that logs to the journal. */
  #paths = new Map<string, string>();
  #notBeforeMs = 0;

  constructor(options: LogLimitOptions) {
    this.#options = options;
  }

  /**
   * Empties the log files of these containers if they exceed the size limit.
   *
   * @throws `E_ENGINE_*`
   */
  async enforce(ids: readonly string[]): Promise<void> {
    const { api, clock, editor, maxBytes } = this.#options;
    if (clock.monotonicMs() < this.#notBeforeMs) return;
    this.#paths = new Map([...this.#paths].filter(([id]) => ids.includes(id)));
    for (const id of ids) {
      const file = this.#paths.get(id) ?? (await inspectContainer(api, id, inspectedLog))?.HostConfig.LogConfig?.Path ??
        "";
      this.#paths.set(id, file);
      if (file === "" || this.#sizeOf(file) <= maxBytes) continue;
      this.#notBeforeMs = clock.monotonicMs() + RETRY_MS;
      // It is safe to empty the log while the container runs. Podman's log writer, conmon, opens the file in append
      // mode, so its next line lands at offset 0.
      await editor.run(`empty the log of ${id.slice(0, 12)}`, { script: ": >/file", file });
      this.#notBeforeMs = 0;
    }
  }

  /**
   * The size of a file, or 0 if it is unreadable. Every pass of the container loop calls this method, so it is
   * synchronous: each asynchronous call would wake two threads of the runtime.
   */
  #sizeOf(file: string): number {
    try {
      return statSync(this.#options.machineRoot + file).size;
    } catch {
      return 0;
    }
  }
}
