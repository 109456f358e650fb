/**
 * The last step in filling a cache that several test processes share.
 *
 * @module
 */
import { existsSync } from "node:fs";

/** Moves a finished file or folder to its path in a cache. If another process has put a folder there first, that one stays. */
export async function moveIntoCache(made: string, path: string): Promise<void> {
  try {
    await Deno.rename(made, path);
  } catch (error) {
    if (!existsSync(path)) throw error;
  }
}
