/**
 * The agent's status for the guards of settings and system upgrades, which read it in `deploy/apt/guard/checks.sh`. The
 * guards ship without the agent, so fields and values may only be added.
 *
 * The file lies in the private `/tmp` of the agent's unit, where root finds it through `/proc/PID/root`. That folder is in
 * memory and ends with the process, so the status is never left over, and needs no writable disk.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import type { StartsVerdict } from "../workloads/report/container_starts.ts";

interface GuardStatus {
  /** Whether the agent has finished its startup. It stays ready if it loses NATS. */
  readonly isReady: boolean;
  /** Whether this process has logged in to NATS. */
  readonly hasReachedNats: boolean;
  readonly containers: StartsVerdict;
}

/** One `NAME=VALUE` per line. */
function formatStatus({ containers, hasReachedNats, isReady }: GuardStatus): string {
  const fields = {
    is_ready: isReady ? "yes" : "no",
    has_reached_nats: hasReachedNats ? "yes" : "no",
    containers: containers.kind,
    container_error: containers.kind === "failed" ? containers.error.replaceAll(/\s+/g, " ") : "",
  };
  return Object.entries(fields).map(([name, value]) => `${name}=${value}\n`).join("");
}

export class GuardStatusFile {
  readonly #fileSystem: FileSystem;
  readonly #path: string;
  readonly #log: Logger;
  readonly #writes = new Mutex();
  #status: GuardStatus = { isReady: false, hasReachedNats: false, containers: { kind: "pending" } };
  #written = "";

  constructor(fileSystem: FileSystem, root: string, log: Logger) {
    this.#fileSystem = fileSystem;
    this.#path = `${root}/tmp/fleet-agent.status`;
    this.#log = log;
  }

  /** Writes the status, if it is new. If that fails, it removes the file, because an outdated one could undo an upgrade. */
  update(changes: Partial<GuardStatus>): Promise<void> {
    this.#status = { ...this.#status, ...changes };
    return this.#writes.runExclusive(async () => {
      const text = formatStatus(this.#status);
      if (text === this.#written) return;
      try {
        await replaceFile(this.#fileSystem, this.#path, new TextEncoder().encode(text), { mode: 0o600 });
        this.#written = text;
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#log.debug("cannot write the status for the guards", { error: errorText(error) });
        this.#written = "";
        await this.#fileSystem.remove(this.#path).catch(() => {});
      }
    });
  }
}
