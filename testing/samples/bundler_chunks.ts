/**
 * Two builds of a front end with many chunks, whose names and sizes do not tell which chunks belong together.
 *
 * @module
 */
import { seededRandom } from "../seeded_random.ts";
import { layerOf } from "./layer_samples.ts";

const HASH_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const FUNCTIONS_PER_HALF = 30;

export interface Chunk {
  readonly name: string;
  readonly content: Uint8Array;
}

/**
 * Returns each chunk before and after a build that renames all of them. All have the same size, about 2 KiB, and half of
 * each is code that a framework's compiler writes into every chunk.
 */
export function rebuiltChunks(count: number): { before: Chunk; after: Chunk }[] {
  const random = seededRandom(count);
  const hash = () => Array.from({ length: 8 }, () => HASH_CHARACTERS[Math.floor(random() * 64)]).join("");
  const code = () =>
    Array.from({ length: FUNCTIONS_PER_HALF }, () => `function ${hash()}(){return"${hash()}"}`).join("");
  const shared = code();
  const build = (entry: string, own: string): Chunk => ({
    name: `assets/chunk-${hash()}.js`,
    content: new TextEncoder().encode(`import"./index-${entry}.js";${shared}${own}`),
  });
  const [oldEntry, newEntry] = [hash(), hash()];
  return Array.from({ length: count }, code)
    .map((own) => ({ before: build(oldEntry, own), after: build(newEntry, own) }));
}

/** The old and the new layer with the chunks of {@link rebuiltChunks}. */
export async function chunkLayers(count: number): Promise<[Uint8Array, Uint8Array]> {
  const pairs = rebuiltChunks(count);
  const layerWith = (chunks: Chunk[]) =>
    layerOf(Object.fromEntries(chunks.map(({ content, name }) => [name, content])));
  return [await layerWith(pairs.map(({ before }) => before)), await layerWith(pairs.map(({ after }) => after))];
}
