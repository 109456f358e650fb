/**
 * The IDs that this device had earlier, such as before it joined again. Containers that the agent created under those
 * IDs are still its own. Podman cannot change a container's labels, so the agent treats a former ID in a label as the
 * current ID.
 *
 * @module
 */
import { accepts, decodeBytes, list, object } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import { LABELS, ownershipOf } from "./container_labels.ts";

/** The maximum number of IDs that are remembered. Few devices ever have more than two. */
const IDS_MAX = 16;
const FILE_MAX_BYTES = 4_096;

/**
 * The stored IDs, oldest first. The current ID is included, so that the agent still knows it if the device gets a new
 * ID.
 */
const storedIds = object({ ids: list(deviceId, IDS_MAX) });

interface FormerIdsOptions {
  readonly deviceId: string;
  /**
   * True if this agent has Podman to itself. Any other device ID in a container's labels must then be an earlier ID of
   * this device. That reveals the IDs used by old agent versions, which did not save them.
   */
  readonly isOnlyAgent: boolean;
  readonly fileSystem: FileSystem;
  readonly path: string;
  readonly log: Logger;
}

type Labelled = Pick<EngineContainer, "labels" | "name">;

export class FormerIds {
  readonly #options: FormerIdsOptions;
  readonly #ids: Set<string>;
  #stored: readonly string[];

  private constructor(options: FormerIdsOptions, stored: readonly string[]) {
    this.#options = options;
    this.#stored = stored;
    this.#ids = new Set(stored.filter((id) => id !== options.deviceId));
  }

  /** Loads the stored IDs without writing anything. An unreadable file counts as empty. */
  static async open(options: FormerIdsOptions): Promise<FormerIds> {
    const { fileSystem, log, path } = options;
    try {
      const bytes = await fileSystem.readFile(path, FILE_MAX_BYTES);
      return new FormerIds(options, bytes === null ? [] : decodeBytes(storedIds, bytes, FILE_MAX_BYTES).ids);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("cannot read the device's former ids", { path, error: errorText(error) });
      return new FormerIds(options, []);
    }
  }

  get ids(): string[] {
    return [...this.#ids];
  }

  /**
   * If a container is labelled with a former device ID, returns a copy that is labelled with the current ID. Other
   * containers are returned unchanged.
   */
  relabel<T extends Labelled>(found: T): T {
    if (!this.#ids.has(found.labels[LABELS.device] ?? "")) return found;
    return { ...found, labels: { ...found.labels, [LABELS.device]: this.#options.deviceId } };
  }

  /**
   * Saves the device's current and former IDs if they have changed. A failed write is retried in the next call. If this
   * agent has Podman to itself, it first collects former IDs from the labels of `containers`.
   *
   * @param containers The containers of all agents, whatever device ID they are labelled with
   */
  async notice(containers: readonly Labelled[]): Promise<void> {
    const { deviceId: today, fileSystem, isOnlyAgent, log, path } = this.#options;
    for (const found of isOnlyAgent ? containers : []) {
      const id = found.labels[LABELS.device] ?? "";
      if (id !== today && accepts(deviceId, id) && ownershipOf(id, found) !== null) this.#ids.add(id);
    }
    const ids = [...this.#ids, today].slice(-IDS_MAX);
    if (ids.join() === this.#stored.join()) return;
    try {
      await replaceFile(fileSystem, path, new TextEncoder().encode(`${JSON.stringify({ ids })}\n`), { mode: 0o640 });
      this.#stored = ids;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.state("former-ids", "cannot save the device's ids", { path, error: errorText(error) }, "warn");
    }
  }
}

export interface ListingOptions {
  readonly deviceId: string;
  readonly engine: Pick<ContainerEngine, "list">;
  readonly formerIds?: FormerIds | undefined;
}

/**
 * Lists this device's containers. A container that is labelled with an earlier ID of the device is returned with the
 * current ID.
 *
 * @throws `E_ENGINE_*`
 */
export async function listOwn(options: ListingOptions, signal?: AbortSignal): Promise<EngineContainer[]> {
  const { deviceId, engine, formerIds } = options;
  const containers = await engine.list({ [LABELS.deploymentId]: null }, signal);
  await formerIds?.notice(containers);
  return containers.map((found) => formerIds?.relabel(found) ?? found)
    .filter(({ labels }) => labels[LABELS.device] === deviceId);
}
