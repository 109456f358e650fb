/**
 * A checkout's storage on Podman. The editor's container mounts the folder of all volumes, because a rename cannot
 * cross from one mount to another.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { lstat } from "node:fs/promises";
import { posix } from "node:path";
import { savedEditsVolume } from "../../../contracts/containers/checkout.ts";
import { GZIP_FILE_MAX_BYTES } from "../../../contracts/containers/container_settings.ts";
import { OWN_LABEL_PREFIX } from "../../../contracts/containers/podman_workload.ts";
import { list, object } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { ContainerFile } from "../../../lib/packed_files.ts";
import type { FileEdit, FileEditor } from "../api/file_editor.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { ScratchContainer } from "../api/scratch_container.ts";
import { ensurePlainVolume, inspectVolume } from "../api/volume_requests.ts";
import type { ContainerFiles } from "../containers/container_files.ts";
import { engineReference } from "../containers/spec_generator.ts";
import type { Room } from "../disk/disk_space.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";
import { engineError } from "../engine_error.ts";
import type { CheckoutRequest } from "../port.ts";
import { MOUNTED_FILE } from "./record.ts";
import { EXECUTE_SCRIPT, OWNER_SCRIPT, SURVEY_SCRIPT } from "./scripts.ts";
import type { CheckoutStorage, Found, Location, Operation, Survey } from "./storage.ts";

/** The area `state`, beside the volume's data. Podman deletes it with the volume. */
const STATE_FOLDER = "fleet-checkout";
/** The paths that the script for moving from Docker has copied, as `find . -print0` lists them, beside the data. */
const COPIED_LIST = "fleet-copied";
/** The name of the temporary container, and of its volume, that shows which owner an image gives a volume. */
const OWNER_PROBE = "fleet-volume-owner";
/** How long a script may take, in ms. It starts several programs for each file, and syncs a disk that may be slow. */
const SCRIPT_MAX_MS = 15 * 60_000;
/**
 * The room for the largest rollback. Its two records pass through Podman's secrets and the editor's container, and it
 * may have to create a folder for each file.
 */
const RETURN_ROOM: Room = { bytes: 8 * 1_024 * 1_024, inodes: 448 };

interface PodmanParts {
  readonly api: PodmanApi;
  readonly editor: FileEditor;
  readonly files: ContainerFiles;
  readonly withRoom: WithRoom;
  readonly machineRoot: string;
}

/** The paths of a volume's areas on the device. */
type Areas = Readonly<Record<"data" | "saved" | "state", string>>;

export class PodmanCheckoutStorage implements CheckoutStorage {
  readonly #parts: PodmanParts;
  readonly #ownerProbe: ScratchContainer;
  /** Whether a script could still be changing a volume, although nobody waits for it. */
  #mayHaveLeftover = true;

  constructor(parts: PodmanParts) {
    this.#parts = parts;
    this.#ownerProbe = new ScratchContainer(parts.api, OWNER_PROBE, { hasVolume: true });
  }

  withRoom<T>(work: () => Promise<T>, { isReturn = false } = {}): Promise<T> {
    return this.#parts.withRoom(work, isReturn ? { room: RETURN_ROOM } : {});
  }

  async readRecord(volume: string): Promise<string | undefined> {
    const found = await inspectVolume(this.#parts.api, whatOf(volume), volume);
    const state = found && stateBeside(found.Mountpoint);
    if (state === undefined || !existsSync(this.#parts.machineRoot + state)) return undefined;
    if (this.#mayHaveLeftover) await this.#parts.editor.endLeftover(whatOf(volume));
    this.#mayHaveLeftover = false;
    return await this.#readState(volume, state, "record");
  }

  async isHeldBy(volume: string, deploymentId: string): Promise<boolean> {
    const filters = { volume: [savedEditsVolume(volume)], label: [`${OWN_LABEL_PREFIX}deployment-id=${deploymentId}`] };
    const query = { all: "true", filters: JSON.stringify(filters) };
    const request = { what: whatOf(volume), path: "/libpod/containers/json", query };
    return (await this.#parts.api.get(request, list(object({}), Number.MAX_SAFE_INTEGER))).length > 0;
  }

  async survey(volume: string, locations: readonly Location[]): Promise<Survey> {
    const areas = await this.#areasOf(volume);
    const copiedList = posix.join(areas.data, "..", COPIED_LIST);
    const paths = [areas.data, areas.saved, copiedList, ...locations.map((at) => pathOf(at, areas))];
    // Podman 4 gives a volume to the first container that mounts it, even if that one only reads. So the editor comes
    // first, and the checkout chooses the owner.
    const volumes = await this.#isNew(areas) ? [volume] : [];
    await this.#run(volume, areas, {
      script: SURVEY_SCRIPT,
      args: paths.map((path) => inEditor(path, areas)),
      volumes,
    });
    return parseSurvey(volume, await this.#readState(volume, areas.state, "answer") ?? "", locations);
  }

  async isSameFile(volume: string, one: Location, other: Location): Promise<boolean> {
    const areas = await this.#areasOf(volume);
    const found = await this.#lookAt(one, areas);
    return found !== undefined && found.ino === (await this.#lookAt(other, areas))?.ino;
  }

  async isOnlyLink(volume: string, at: Location): Promise<boolean> {
    return (await this.#lookAt(at, await this.#areasOf(volume)))?.nlink === 1n;
  }

  /** Undefined if nothing is there, or if the agent cannot enter a folder that belongs to a container's user. */
  #lookAt(at: Location, areas: Areas) {
    return lstat(this.#parts.machineRoot + pathOf(at, areas), { bigint: true }).catch(() => undefined);
  }

  async imageOwner({ image, user, volume: { file, source, target } }: CheckoutRequest): Promise<string> {
    const { api } = this.#parts;
    const what = whatOf(source);
    const areas = await this.#areasOf(source);
    // A single file goes to the container's user. The image's file at its target often belongs to root.
    const Dest = file === undefined ? target : wholeVolumeFolder(source);
    const body = {
      name: OWNER_PROBE,
      image: engineReference(image),
      user,
      volumes: [{ Name: OWNER_PROBE, Dest, Options: ["nocopy"] }],
      entrypoint: ["none"],
      netns: { nsmode: "none" },
      image_volume_mode: "ignore",
    };
    await this.#ownerProbe.use(what, async (path) => {
      await api.expect({ what, method: "POST", path: "/libpod/containers/create", body }, [201]);
      // `init` sets the volume's owner. It fails afterwards, because the container has no program to run.
      await api.ask({ what, method: "POST", path: `${path}/init` });
      const args = [inEditor(await this.#ensure(OWNER_PROBE), areas)];
      await this.#run(source, areas, { script: OWNER_SCRIPT, args });
    });
    const owner = (await this.#readState(source, areas.state, "answer"))?.trim() ?? "";
    if (!/^\d+:\d+$/.test(owner)) throw unexpectedAnswer(source);
    return owner;
  }

  async execute(volume: string, operations: readonly Operation[]): Promise<void> {
    const areas = await this.#areasOf(volume);
    const args = operations.flatMap((operation, index) => argumentsOf(operation, contentPrefix(index), areas));
    const pieces = operations.flatMap((operation, index) => piecesOf(operation, contentPrefix(index)));
    await this.#parts.files.lend(
      pieces,
      (secrets) => this.#run(volume, areas, { script: EXECUTE_SCRIPT, args, settings: { secrets } }),
    );
  }

  async #run(volume: string, areas: Areas, edit: FileEdit): Promise<void> {
    const args = [inEditor(areas.state, areas), ...edit.args ?? []];
    try {
      await this.#parts.editor.run(whatOf(volume), {
        ...edit,
        args,
        file: volumesFolderOf(areas),
        timeoutMs: SCRIPT_MAX_MS,
      });
    } catch (error) {
      this.#mayHaveLeftover = true;
      if (!isFleetError(error, "E_ENGINE_REFUSED")) throw error;
      const cause = await this.#readState(volume, areas.state, "error");
      if (!cause) throw error;
      throw engineError("E_ENGINE_REFUSED", `Cannot ${whatOf(volume)}: ${cause.replaceAll("/file/", "")}`, error);
    }
  }

  async #readState(volume: string, state: string, name: string): Promise<string | undefined> {
    try {
      return await Deno.readTextFile(`${this.#parts.machineRoot}${state}/${name}`);
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return undefined;
      throw engineError("E_ENGINE_REFUSED", `Cannot ${whatOf(volume)}: ${errorText(error)}`, error);
    }
  }

  /** Whether a volume is empty, and has never had a checkout. A folder that the agent may not read belongs to a program. */
  async #isNew({ data, state }: Areas): Promise<boolean> {
    const { machineRoot } = this.#parts;
    try {
      for await (const _ of Deno.readDir(machineRoot + data)) return false;
    } catch {
      return false;
    }
    return !existsSync(`${machineRoot}${state}/record`);
  }

  async #areasOf(volume: string): Promise<Areas> {
    const data = await this.#ensure(volume);
    // A checkout would write a new record where the recovery of that import has to put one.
    if (!existsSync(this.#parts.machineRoot + data)) {
      throw engineError("E_ENGINE_REFUSED", `Cannot ${whatOf(volume)}: its data is missing, as during an import`);
    }
    return { data, saved: await this.#ensure(savedEditsVolume(volume)), state: stateBeside(data) };
  }

  /** Creates a volume if it is missing, and returns the path of its data. */
  #ensure(volume: string): Promise<string> {
    return ensurePlainVolume(this.#parts.api, whatOf(volume), volume);
  }
}

function whatOf(volume: string): string {
  return `check out ${volume}`;
}

function stateBeside(data: string): string {
  return posix.join(data, "..", STATE_FOLDER);
}

/** The path of {@link MOUNTED_FILE} on the device, given that of the volume's data. */
export function mountedFileBeside(data: string): string {
  return posix.join(stateBeside(data), posix.basename(MOUNTED_FILE));
}

/** Where a container that mounts one file of a volume has the whole volume. */
export function wholeVolumeFolder(volume: string): string {
  return `/.checkouts/${volume}`;
}

function volumesFolderOf({ data }: Areas): string {
  return posix.join(data, "../..");
}

function inEditor(path: string, areas: Areas): string {
  return posix.join("/file", posix.relative(volumesFolderOf(areas), path));
}

function pathOf(location: Location, areas: Areas): string {
  return location.replace(/^[a-z]+/, (area) => areas[area as keyof Areas]);
}

function contentPrefix(index: number): string {
  return `/contents/${index}-`;
}

function argumentsOf(operation: Operation, content: string, areas: Areas): string[] {
  const path = (at: Location) => inEditor(pathOf(at, areas), areas);
  const line = (...words: string[]) => [operation.kind, ...words, "-", "-", "-", "-"].slice(0, 5);
  switch (operation.kind) {
    case "record":
      return line(path("state/record"), content);
    case "sync":
      return line();
    case "write":
      return line(path(operation.at), content, operation.owner, operation.mode);
    case "move":
    case "link":
      return line(path(operation.at), path(operation.to));
    case "make-folder":
    case "chown":
      return line(path(operation.at), operation.owner);
    default:
      return line(path(operation.at));
  }
}

/** Cuts an operation's content into files that Podman accepts as secrets, which must be neither large nor empty. */
function piecesOf(operation: Operation, prefix: string): ContainerFile[] {
  if (operation.kind !== "record" && operation.kind !== "write") return [];
  const bytes = operation.kind === "record" ? new TextEncoder().encode(operation.text) : operation.bytes;
  const pieces: ContainerFile[] = [];
  for (let start = 0; start < bytes.length; start += GZIP_FILE_MAX_BYTES) {
    const base64 = bytes.subarray(start, start + GZIP_FILE_MAX_BYTES).toBase64();
    pieces.push({ target: prefix + String(pieces.length).padStart(4, "0"), base64 });
  }
  return pieces;
}

function parseSurvey(volume: string, answer: string, locations: readonly Location[]): Survey {
  const [lastNumber, ...lines] = answer.trimEnd().split("\n");
  if (lines.length !== locations.length || !lastNumber) throw unexpectedAnswer(volume);
  const found = new Map<Location, Found>();
  const copied = new Set<Location>();
  for (const [index, at] of locations.entries()) {
    const [kind, owner = "", detail = "", isCopied] = lines[index]?.split(" ") ?? [];
    if (kind === "file") found.set(at, { kind, owner, sha256: detail });
    else if (kind === "folder") found.set(at, { kind, owner, files: Number(detail) });
    else if (kind === "other") found.set(at, { kind, owner, stamp: detail });
    else if (kind !== "absent") throw unexpectedAnswer(volume);
    if (isCopied === "yes") copied.add(at);
  }
  return { found, copied, lastNumber: Number(lastNumber) };
}

function unexpectedAnswer(volume: string): Error {
  return engineError("E_ENGINE_ANSWER", `Cannot ${whatOf(volume)}: unexpected answer from the editor's container`);
}
