/**
 * Small image layers, and files that change a little from one version to the next.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { dirname } from "node:path";
import { runProgram } from "../run_program.ts";
import { tempFolder } from "../temp_files.ts";

export type Files = Readonly<Record<string, Uint8Array>>;

export async function writeFiles(folder: string, files: Files): Promise<void> {
  await Deno.mkdir(folder, { recursive: true });
  for (const [name, content] of Object.entries(files)) {
    await Deno.mkdir(dirname(`${folder}/${name}`), { recursive: true });
    await Deno.writeFile(`${folder}/${name}`, content);
  }
}

/** An uncompressed layer with these files, which root owns. */
export async function layerOf(files: Files): Promise<Uint8Array> {
  await using temp = await tempFolder();
  await writeFiles(`${temp.dir}/files`, files);
  await runProgram("tar", ["--owner=0", "--group=0", "-C", "files", "-cf", "layer.tar", "."], { cwd: temp.dir });
  return await Deno.readFile(`${temp.dir}/layer.tar`);
}

/**
 * Layers for successive versions of one incompressible file. Each version inserts `addedBytes` into the last one.
 *
 * @param name The file's path in the layer
 */
export async function evolvingLayers(
  name: string,
  count: number,
  sizeBytes: number,
  addedBytes: number,
): Promise<Uint8Array[]> {
  const layers: Uint8Array[] = [];
  let content = randomBytes(sizeBytes);
  while (layers.length < count) {
    layers.push(await layerOf({ [name]: content }));
    const middle = content.length >> 1;
    content = Buffer.concat([content.subarray(0, middle), randomBytes(addedBytes), content.subarray(middle)]);
  }
  return layers;
}
