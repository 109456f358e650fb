/**
 * Prepares a container's volumes before it starts, and tidies them before it is removed. `mount_points.ts` decides
 * which owners to change and which leftover mount points to remove.
 *
 * Podman's mount option `U` could set a volume's owner too. But it would change the owner of all data, and would do so
 * before the mount points exist.
 *
 * @module
 */
import { posix } from "node:path";
import { list, map, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { ignoreRefusal } from "../engine_error.ts";
import type { FileEditor } from "../api/file_editor.ts";
import { type DataFolders, FormerOwners } from "./former_owners.ts";
import {
  editsBeforeFirstStart,
  editsBeforeRemoval,
  type MountingContainer,
  MOUNTS_ANNOTATION,
  ownerEdits,
  ownerEditsToUndo,
  readMountRecord,
  type VolumeEdit,
} from "./mount_points.ts";
import { anyString } from "../api/podman_answers.ts";
import { containerPath, inspectContainer, type PodmanApi } from "../api/podman_api.ts";

/**
 * The script that applies volume edits, each given as an action, an owner and a path. It fails only if a `chown` fails.
 */
const EDITOR_SCRIPT = `while [ $# -gt 0 ]; do
  case $1 in
    remove-file) [ ! -f "$3" ] || [ -s "$3" ] || rm -f "$3" ;;
    remove-folder) [ "$(stat -c %u:%g "$3")" != "$2" ] || rmdir "$3" ;;
    chown) chown -h "$2" "$3" || exit ;;
  esac
  shift 3
done`;

const IDLE_STATES = ["configured", "created", "exited"];

const mount = object({ Name: optional(anyString), Source: optional(anyString), Destination: anyString });
const inspected = object({
  Id: anyString,
  State: object({ Status: anyString, StartedAt: anyString }),
  Config: object({ Annotations: optional(nullable(map(anyString, anyString, 4_096))) }),
  Mounts: optional(nullable(list(mount, 4_096))),
});
const listedIds = list(object({ Id: anyString }), Number.MAX_SAFE_INTEGER);

interface Inspected extends MountingContainer {
  readonly id: string;
  readonly isRunning: boolean;
  readonly folders: DataFolders;
}

interface ShippedFiles {
  shippedPaths(volume: string): Promise<ReadonlySet<string>>;
}

export class PodmanVolumes {
  readonly #api: PodmanApi;
  readonly #editor: FileEditor;
  readonly #shipped: ShippedFiles;
  readonly #formerOwners: FormerOwners;

  constructor(api: PodmanApi, editor: FileEditor, shipped: ShippedFiles, machineRoot = "") {
    this.#api = api;
    this.#editor = editor;
    this.#shipped = shipped;
    this.#formerOwners = new FormerOwners(editor, machineRoot);
  }

  async beforeStart(id: string): Promise<void> {
    const what = `start ${id.slice(0, 12)}`;
    const container = await this.#inspect(id);
    if (container?.record === undefined) return;
    if (!container.hasRun && container.isIdle) await this.#tidy(what, container, editsBeforeFirstStart);
    const edits = ownerEdits(container);
    if (edits.length === 0) return;
    const setting = `set the owner of the volumes of ${id.slice(0, 12)}`;
    if (!container.hasRun && container.isIdle) await this.#formerOwners.note(setting, edits, container.folders);
    // Run `init` before changing owners: it creates the mount points, and resets a new volume's owner to the one in the
    // image.
    if (container.isIdle) {
      await this.#api.expect({ what, method: "POST", path: `${containerPath(id)}/init` }, [204, 304]);
    }
    const edit = this.#edit(setting, edits);
    // `chown` runs in a helper container, which Podman can refuse on a full disk. That must not keep the application
    // down. So ignore a refusal if the application's container has run before: its first start already set the owner.
    await (container.hasRun ? edit.catch(ignoreRefusal) : edit);
  }

  async beforeRemoval(id: string): Promise<void> {
    const what = `remove ${id.slice(0, 12)}`;
    const container = await this.#inspect(id);
    if (container?.record === undefined) return;
    await this.#tidy(what, container, editsBeforeRemoval);
    await this.#restoreOwners(container, ({ hasRun, isIdle }) => hasRun || !isIdle);
  }

  /**
   * Gives a stopped container's volumes back to their former owners, unless a running container needs the current
   * owner.
   */
  async restoreOwners(id: string): Promise<void> {
    const container = await this.#inspect(id);
    if (container !== undefined) await this.#restoreOwners(container, ({ isIdle }) => !isIdle);
  }

  /**
   * Gives volumes back to their former owners after a container has stopped. This needs a helper container, which
   * Podman can refuse to run on a full disk. That error is ignored, so that the stopped container can still be removed.
   */
  async #restoreOwners(container: Inspected, isStaying: (other: Inspected) => boolean): Promise<void> {
    if (container.isRunning || ownerEdits(container).length === 0) return;
    const what = `restore the owner of the volumes of ${container.id.slice(0, 12)}`;
    try {
      const others = await this.#findContainersSharingVolumes(what, container);
      await this.#formerOwners.restore(what, ownerEditsToUndo(container, others.filter(isStaying)), container.folders);
    } catch (error) {
      ignoreRefusal(error);
    }
  }

  /**
   * Removes leftover mount points from a container's volumes; `decide` chooses which. If Podman refuses, the error is
   * ignored, because a stray empty file must not block the container's start or removal.
   */
  async #tidy(what: string, container: Inspected, decide: typeof editsBeforeRemoval): Promise<void> {
    if (container.volumes.size === 0) return;
    try {
      const edits = decide(container, await this.#findContainersSharingVolumes(what, container));
      await this.#edit(what, await this.#withoutShippedFiles(edits));
    } catch (error) {
      ignoreRefusal(error);
    }
  }

  /** A checkout may have put an empty file of its own where an older container had a mount point. */
  async #withoutShippedFiles(edits: readonly VolumeEdit[]): Promise<VolumeEdit[]> {
    const remaining: VolumeEdit[] = [];
    for (const [volume, ofVolume] of Map.groupBy(edits, ({ volume }) => volume)) {
      const shipped = await this.#shipped.shippedPaths(volume);
      remaining.push(...ofVolume.filter(({ path }) => !shipped.has(path)));
    }
    return remaining;
  }

  async #findContainersSharingVolumes(what: string, { id, volumes }: Inspected): Promise<Inspected[]> {
    const query = { all: "true", filters: JSON.stringify({ volume: [...volumes.values()] }) };
    const others: Inspected[] = [];
    for (const { Id } of await this.#api.get({ what, path: "/libpod/containers/json", query }, listedIds)) {
      const other = Id === id ? undefined : await this.#inspect(Id);
      if (other !== undefined) others.push(other);
    }
    return others;
  }

  /** Inspects a container's state and mounts. Undefined if the container is gone or damaged. */
  async #inspect(id: string): Promise<Inspected | undefined> {
    const found = await inspectContainer(this.#api, id, inspected);
    if (found === null) return undefined;
    const { Config, Id, Mounts, State } = found;
    const volumes = (Mounts ?? []).flatMap(({ Destination, Name }) =>
      Name ? [[posix.resolve("/", Destination), Name] as const] : []
    );
    return {
      id: Id,
      isIdle: IDLE_STATES.includes(State.Status),
      isRunning: State.Status === "running",
      hasRun: Date.parse(State.StartedAt) > 0,
      volumes: new Map(volumes),
      folders: new Map(Mounts?.flatMap(({ Name, Source }) => Name && Source ? [[Name, Source]] : [])),
      record: readMountRecord(Config.Annotations?.[MOUNTS_ANNOTATION]),
    };
  }

  async #edit(what: string, edits: readonly VolumeEdit[]): Promise<void> {
    if (edits.length === 0) return;
    const args = edits.flatMap(({ action, owner, path, volume }) => [action, owner, `/volumes/${volume}${path}`]);
    const volumes = [...new Set(edits.map(({ volume }) => volume))];
    await this.#editor.run(what, { script: EDITOR_SCRIPT, args, volumes });
  }
}
