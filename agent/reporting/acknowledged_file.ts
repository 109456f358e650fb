/**
 * `acknowledged.json`: the newest count of accepted changes that the server has acknowledged. After a reboot, the agent
 * can tell only by this file that the server has gone back.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes, type Decoded, integer, list, object, optional } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { deviceId, instant, sha256Hex } from "../../contracts/core/formats.ts";
import { knownResumes } from "../../contracts/devices/resume_mark.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import type { ContainerEngine } from "../podman/port.ts";

const FILE_MAX_BYTES = 64 * 1_024;

const acknowledged = object({
  deviceId,
  accepted: integer(1),
  revision: integer(0),
  updatedAt: instant,
  /** The resumes that had happened by the time of the acknowledgement. None of them frees the device. */
  resumes: knownResumes,
  /** The digests of the entries that were counted last, so that a restart does not count them again. */
  entries: optional(list(sha256Hex, Infinity)),
  /** The newest write of the desired state that had those entries. */
  desired: optional(object({ revision: integer(0), receivedAtMs: integer(0) })),
});
export type Acknowledged = Decoded<typeof acknowledged>;

interface AcknowledgedFileOptions {
  readonly deviceId: string;
  readonly fileSystem: FileSystem;
  readonly path: string;
  /** Lends the disk space that the agent has set aside. Null when the agent manages no workloads. */
  readonly engine: Pick<ContainerEngine, "isDiskFull" | "withRoom"> | null;
  readonly log: Logger;
}

export class AcknowledgedFile {
  readonly #options: AcknowledgedFileOptions;
  #lastTried: Acknowledged | undefined;

  constructor(options: AcknowledgedFileOptions) {
    this.#options = options;
  }

  /** Undefined if the file is missing or unreadable, or was written under another ID, as on a cloned disk. */
  async read(): Promise<Acknowledged | undefined> {
    const { deviceId, fileSystem, log, path } = this.#options;
    try {
      const bytes = await fileSystem.readFile(path, FILE_MAX_BYTES);
      const saved = bytes === null ? undefined : decodeBytes(acknowledged, bytes, FILE_MAX_BYTES);
      return saved?.deviceId === deviceId ? saved : undefined;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("cannot read the count of accepted changes", { path, error: errorText(error) });
      return undefined;
    }
  }

  /** @returns whether the content is on disk. A failure is logged, because a full disk must not block a change */
  async write(content: Acknowledged): Promise<boolean> {
    const { engine } = this.#options;
    const write = () => this.#replace(content);
    // Borrowing space freezes the containers for a moment, so the retries of one content do not borrow.
    const isRetry = content === this.#lastTried;
    this.#lastTried = content;
    return await write() || (!isRetry && engine !== null && engine.isDiskFull() && await engine.withRoom(write));
  }

  async #replace(content: Acknowledged): Promise<boolean> {
    const { fileSystem, log, path } = this.#options;
    try {
      await replaceFile(fileSystem, path, new TextEncoder().encode(`${canonicalJson(content)}\n`), { mode: 0o640 });
      return true;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.state("acknowledged", "cannot save the count of accepted changes", { path, error: errorText(error) }, "warn");
      return false;
    }
  }
}
