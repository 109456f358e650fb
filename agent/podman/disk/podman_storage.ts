/**
 * Podman's files on the disk, for what its API does not offer: syncing them, telling whether a power failure has cut
 * them short, and finding the layers that belong to no image.
 *
 * Podman syncs its lists of layers and images, but not the files that it unpacks. After a power failure, it can
 * therefore list an image whose files are incomplete.
 *
 * @module
 */
import { dirname, join } from "node:path";

/**
 * The program that flushes a file system to disk. The agent runs it because there is no good alternative:
 * - Deno has no `syncfs` call.
 * - Flushing file by file would miss the files that belong to other users inside a container.
 * - Asking the updater to flush would require a new updater on every device.
 */
const SYNC = "/bin/sync";

export interface StorageLocation {
  /** Podman's storage folder, which Podman calls `graphRoot`. */
  readonly root: string;
  /** The storage driver, normally `overlay` or `vfs`; the layers of any other driver are not checked. */
  readonly driver: string;
}

/**
 * Flushes the file system that contains `root` to disk. If that is not possible, flushes all file systems. Does nothing
 * if the `sync` program is missing: pulls work without it, and damaged images are repaired later.
 *
 * @throws {Error} if flushing fails
 */
export async function syncStorage(root: string | undefined, signal: AbortSignal, program = SYNC): Promise<void> {
  const sync = (...args: string[]) =>
    new Deno.Command(program, { args, signal, clearEnv: true, stdin: "null", stdout: "null", stderr: "null" }).output();
  try {
    if (root !== undefined && (await sync("-f", root)).success) return;
    signal.throwIfAborted();
    const { code, success } = await sync();
    if (!success) throw new Error(`${program} exited with code ${code}`);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

/**
 * Whether any of an image's files is shorter on disk than in its layer's archive. Compares only sizes. A file counts as
 * intact if it cannot be checked, or if the signal aborts first.
 */
export async function hasTruncatedFile(
  { driver, root }: StorageLocation,
  imageId: string,
  signal: AbortSignal,
): Promise<boolean> {
  const parents = await links(`${root}/${driver}-layers/layers.json`, "parent");
  // Start at the top layer. Podman wrote it last, so a power cut is most likely to have damaged it.
  let layer = (await links(`${root}/${driver}-images/images.json`, "layer")).get(imageId);
  for (; layer !== undefined && !signal.aborted; layer = parents.get(layer)) {
    if (await isDamaged({ driver, root }, layer, signal)) return true;
  }
  return false;
}

/** The IDs of the images that share a damaged layer with this image. Each image comes before those it is built on. */
export async function imagesSharingDamage(
  storage: StorageLocation,
  imageId: string,
  signal: AbortSignal,
): Promise<string[]> {
  const parents = await links(`${storage.root}/${storage.driver}-layers/layers.json`, "parent");
  const images = [...await links(`${storage.root}/${storage.driver}-images/images.json`, "layer")].map(([id, top]) => {
    const layers: string[] = [];
    for (let layer = top; layer !== undefined; layer = parents.get(layer)) layers.unshift(layer);
    return { id, layers };
  }).sort((a, b) => b.layers.length - a.layers.length);
  // Find the lowest damaged layer. That is enough, because any image that shares a higher layer also has this one. A
  // layer that cannot be checked in time counts as damaged.
  for (const layer of images.find(({ id }) => id === imageId)?.layers ?? []) {
    if (!await isDamaged(storage, layer, signal) && !signal.aborted) continue;
    return images.filter(({ layers }) => layers.includes(layer)).map(({ id }) => id);
  }
  return [];
}

/** The folder with a layer's unpacked files. */
export function layerFolder({ driver, root }: StorageLocation, layer: string): string {
  return driver === "overlay" ? `${root}/overlay/${layer}/diff` : `${root}/vfs/dir/${layer}`;
}

async function isDamaged({ driver, root }: StorageLocation, layer: string, signal: AbortSignal): Promise<boolean> {
  if (hasEmptyLink(root, layer)) return true;
  const folder = layerFolder({ driver, root }, layer);
  return await isTruncated(folder, `${root}/${driver}-layers/${layer}.tar-split.gz`, signal);
}

/**
 * Whether a layer is both unused by containers and damaged. Damaged here means that its overlay `link` file is empty.
 * Podman 5 cannot stack other layers on such a layer.
 */
export async function hasStrayDamagedLayer({ driver, root }: StorageLocation): Promise<boolean> {
  const parents = await links(`${root}/${driver}-layers/layers.json`, "parent");
  const unused = new Set(parents.keys());
  for (let layer of (await links(`${root}/${driver}-containers/containers.json`, "layer")).values()) {
    while (layer !== undefined && unused.delete(layer)) layer = parents.get(layer);
  }
  return [...unused].some((layer) => hasEmptyLink(root, layer));
}

/** Whether a layer's `link` file, in which the overlay driver keeps the layer's short name, is empty. */
function hasEmptyLink(root: string, layer: string): boolean {
  return sizeOf(`${root}/overlay/${layer}/link`) === 0;
}

export interface StoredLayer {
  readonly id: string;
  /** The digest of the layer's archive; empty while Podman unpacks the layer. */
  readonly diffId: string;
  /** The digest of the blob that the layer came from, which may be compressed. */
  readonly blobDigest: string;
  /** The size of the layer's archive. */
  readonly sizeBytes: number;
}

/** An orphaned layer together with its ancestors. A layer is orphaned if no image, container or other layer uses it. */
interface StrayStack {
  /** All layers of the stack, lowest first. */
  readonly layers: readonly StoredLayer[];
  /** The layers at the top of the stack that nothing outside the stack uses. */
  readonly unshared: readonly StoredLayer[];
}

export async function strayStacks({ driver, root }: StorageLocation): Promise<StrayStack[]> {
  const layers = await entries(`${root}/${driver}-layers/layers.json`);
  const images = await entries(`${root}/${driver}-images/images.json`);
  const containers = await entries(`${root}/${driver}-containers/containers.json`);
  const users = [...layers.values(), ...images.values(), ...containers.values()];
  const uses = users.flatMap((user) => [user.parent, user.layer, ...user["mapped-layers"] ?? []]);
  const isShared = ({ id }: StoredLayer) => uses.indexOf(id) !== uses.lastIndexOf(id);
  return [...layers.keys()].filter((id) => !uses.includes(id)).map((top) => {
    const stack = stackBelow(layers, top);
    return { layers: stack, unshared: stack.slice(stack.findLastIndex(isShared) + 1) };
  });
}

export async function storedLayers({ driver, root }: StorageLocation): Promise<StoredLayer[]> {
  return [...(await entries(`${root}/${driver}-layers/layers.json`)).values()].map(storedLayer);
}

/** The size of all layers of images. A container's own layer has no recorded size. */
export async function layersBytes(storage: StorageLocation): Promise<number> {
  return (await storedLayers(storage)).reduce((sum, { sizeBytes }) => sum + Math.max(0, sizeBytes), 0);
}

export async function namesOfImage({ driver, root }: StorageLocation, imageId: string): Promise<readonly string[]> {
  return (await entries(`${root}/${driver}-images/images.json`)).get(imageId)?.names ?? [];
}

/**
 * The IDs of the images that have never had a name. An interrupted pull can leave such an image, because Podman creates
 * the image first and names it last.
 */
export async function unnamedImages({ driver, root }: StorageLocation): Promise<string[]> {
  const images = [...(await entries(`${root}/${driver}-images/images.json`)).values()];
  return images.filter(isUnnamed).map(({ id }) => id);
}

/**
 * The IDs of the images that have never had a name, and have no manifest. Podman creates an image first and adds its
 * manifest in a later step, so a power cut in between leaves such an image.
 */
export async function imagesWithoutManifest({ driver, root }: StorageLocation): Promise<string[]> {
  const images = [...(await entries(`${root}/${driver}-images/images.json`)).values()];
  return images.filter((image) => isUnnamed(image) && !hasManifest(image)).map(({ id }) => id);
}

function isUnnamed(image: Entry): boolean {
  return !image.names?.length && !image["names-history"]?.length;
}

function hasManifest(image: Entry): boolean {
  return image["big-data-names"]?.includes("manifest") ?? false;
}

/** The layers of an image, lowest first. Empty if Podman does not have the image. */
export async function layersOfImage({ driver, root }: StorageLocation, imageId: string): Promise<StoredLayer[]> {
  const top = (await links(`${root}/${driver}-images/images.json`, "layer")).get(imageId);
  return top === undefined ? [] : stackBelow(await entries(`${root}/${driver}-layers/layers.json`), top);
}

function stackBelow(layers: ReadonlyMap<string, Entry>, top: string): StoredLayer[] {
  const stack: StoredLayer[] = [];
  for (let layer = layers.get(top); layer !== undefined; layer = layers.get(layer.parent ?? "")) {
    stack.unshift(storedLayer(layer));
  }
  return stack;
}

function storedLayer(entry: Entry): StoredLayer {
  return {
    id: entry.id,
    diffId: entry["diff-digest"] ?? "",
    blobDigest: entry["compressed-diff-digest"] ?? "",
    sizeBytes: entry["diff-size"] ?? 0,
  };
}

/** An entry of Podman's list of layers, images or containers. */
interface Entry {
  readonly "id": string;
  readonly "parent"?: string;
  readonly "layer"?: string;
  readonly "names"?: readonly string[];
  readonly "names-history"?: readonly string[];
  /** The keys of the files that are stored with an image, such as its manifest. */
  readonly "big-data-names"?: readonly string[];
  /** Copies of an image's top layer, for containers with other user IDs. */
  readonly "mapped-layers"?: readonly string[];
  readonly "diff-digest"?: string;
  readonly "compressed-diff-digest"?: string;
  readonly "diff-size"?: number;
}

/** Reads one of Podman's JSON lists into a map keyed by ID. Empty if the file is unreadable. */
async function entries(path: string): Promise<Map<string, Entry>> {
  try {
    return new Map((JSON.parse(await Deno.readTextFile(path)) as Entry[]).map((entry) => [entry.id, entry]));
  } catch {
    return new Map();
  }
}

/** Reads one field of each entry in one of Podman's JSON lists, keyed by the entry's ID. */
async function links(path: string, field: "parent" | "layer"): Promise<Map<string, string | undefined>> {
  return new Map([...await entries(path)].map(([id, entry]) => [id, entry[field]]));
}

/**
 * Whether a file in a layer's folder is shorter than the layer's index says.
 *
 * @param index Podman's record of the layer's archive: a line of JSON for each header and each file
 */
async function isTruncated(folder: string, index: string, signal: AbortSignal): Promise<boolean> {
  try {
    for await (const line of gzippedLines(index)) {
      if (signal.aborted) break;
      const { name, size = 0 } = JSON.parse(line) as { name?: string; size?: number };
      if (name === undefined || size === 0) continue;
      const path = join(folder, name);
      if ((sizeOf(path) ?? size) < size && isReallyIn(join(folder), path)) return true;
    }
  } catch {
    // If the layer's list of files cannot be read, there is no evidence of damage, so treat the layer as intact.
  }
  return false;
}

/**
 * Streams the lines of a gzipped file. Unpacked whole, the file list of a layer with 50,000 files would not fit in the
 * agent's heap.
 */
async function* gzippedLines(path: string): AsyncGenerator<string> {
  using file = await Deno.open(path);
  const unpacked = file.readable.pipeThrough(new DecompressionStream("gzip"));
  let rest = "";
  for await (const text of unpacked.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

/** The size of a file. Undefined for anything but a regular file that the agent can see. */
function sizeOf(path: string): number | undefined {
  try {
    const { isFile, size } = Deno.lstatSync(path);
    return isFile ? size : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Whether `path` lies in `folder` with no symbolic link in between. An image's links lead to different files on the
 * device than in a container, so following one would check the size of the wrong file.
 */
function isReallyIn(folder: string, path: string): boolean {
  const parent = dirname(path);
  if (parent === folder) return true;
  return parent.startsWith(`${folder}/`) && Deno.lstatSync(parent).isDirectory && isReallyIn(folder, parent);
}
