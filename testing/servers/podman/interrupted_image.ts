/**
 * What Podman's storage holds if a crash interrupts the last step of a pull. That step is too short to aim a crash at.
 *
 * @module
 */

/** An entry of Podman's `images.json`. */
interface StoredImage {
  readonly "id": string;
  readonly "layer": string;
  readonly "big-data-names": readonly string[];
}

/**
 * Puts an image back to when Podman had stored only its first items. Podman stores the configuration, the manifest
 * under its digest, and the manifest under the key `manifest`, in that order. It names the image last.
 *
 * @param folder The folder of the images, such as `overlay-images` in Podman's storage
 */
export async function interruptImage(folder: string, id: string, items: number): Promise<void> {
  const images = JSON.parse(await Deno.readTextFile(`${folder}/images.json`)) as StoredImage[];
  const index = images.findIndex((image) => image.id === id);
  const image = images[index];
  if (image === undefined) throw new Error(`Cannot find the image ${id} in ${folder}`);
  const keys = image["big-data-names"];
  for (const key of keys.slice(items)) await Deno.remove(`${folder}/${id}/${fileName(key)}`);
  images[index] = { "id": id, "layer": image.layer, "big-data-names": keys.slice(0, items) };
  await Deno.writeTextFile(`${folder}/images.json`, JSON.stringify(images));
}

function fileName(key: string): string {
  return /^[a-z0-9.]+$/.test(key) ? key : `=${btoa(key)}`;
}
