/**
 * Saves and restores the owners of folders in volumes. The agent can make a container's user the owner of such a
 * folder. A rollback must undo that, or the previous container would be locked out of its own data.
 *
 * Each former owner is noted in a small file beside the volume's data. The deployment's containers cannot see that
 * file, and Podman deletes it with the volume.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { posix } from "node:path";
import { canonicalDigest } from "../../../contracts/core/digest.ts";
import type { FileEditor } from "../api/file_editor.ts";
import type { VolumeEdit } from "./mount_points.ts";

/**
 * The script that records a folder's current owner. It skips an empty folder that root owns, because that is what a
 * newly created volume looks like. A rollback therefore does not give a new volume back to root.
 */
const NOTE_SCRIPT = `former=$(stat -c %u:%g "$folder") && [ "$former" != "$owner" ] || continue
  [ "$former" != 0:0 ] || [ -n "$(find "$folder" -maxdepth 0 ! -empty)" ] || continue
  echo "$former" >"$note" && sync "$note" . || exit`;

/**
 * The script that gives a folder back to its recorded owner. It leaves the folder alone if a program or another
 * container has changed the owner in the meantime.
 */
const RESTORE_SCRIPT = `[ "$(stat -c %u:%g "$folder")" = "$owner" ] || continue
  chown -h "$(cat "$note")" "$folder" && sync "$folder"`;

/** Where the data of each volume is on the device, by the volume's name. */
export type DataFolders = ReadonlyMap<string, string>;

export class FormerOwners {
  readonly #editor: FileEditor;
  readonly #machineRoot: string;

  constructor(editor: FileEditor, machineRoot: string) {
    this.#editor = editor;
    this.#machineRoot = machineRoot;
  }

  /** Saves the current owner of each folder that `edits` will change, so that `restore` can undo the change. */
  async note(what: string, edits: readonly VolumeEdit[], folders: DataFolders): Promise<void> {
    for (const [name, folder] of folders) {
      await this.#run(what, NOTE_SCRIPT, folder, edits.filter(({ volume }) => volume === name));
    }
  }

  /** Gives the folders in `edits` back to their saved owners. Starts no helper container if no owner was saved. */
  async restore(what: string, edits: readonly VolumeEdit[], folders: DataFolders): Promise<void> {
    for (const [name, folder] of folders) {
      const isNoted = (edit: VolumeEdit) => existsSync(this.#machineRoot + posix.join(folder, "..", noteOf(edit)));
      await this.#run(what, RESTORE_SCRIPT, folder, edits.filter((edit) => edit.volume === name && isNoted(edit)));
    }
  }

  /**
   * Runs the shell code `step` once for each edit, in a helper container.
   *
   * The helper bind-mounts the volume's folder. Podman 4 copies an image's files into a volume only for the first
   * container that mounts it. So if the helper mounted it as a volume, the real container would not get its files.
   */
  async #run(what: string, step: string, folder: string, edits: readonly VolumeEdit[]): Promise<void> {
    if (edits.length === 0) return;
    const script = `cd /file && while [ $# -gt 0 ]; do note=$1 owner=$2 folder=$3; shift 3; ${step}; done`;
    const args = edits.flatMap((edit) => [noteOf(edit), edit.owner, posix.basename(folder) + edit.path]);
    await this.#editor.run(what, { script, args, file: posix.dirname(folder) });
  }
}

/** The name of the file in which a folder's previous owner is saved before this edit changes the owner. */
function noteOf({ owner, path }: VolumeEdit): string {
  return `fleet-former-owner-${canonicalDigest({ owner, path }).slice(-16)}`;
}
