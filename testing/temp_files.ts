/**
 * Temporary folders and files that are removed when a test ends.
 *
 * @module
 */
import { tmpdir } from "node:os";

/** A new folder, for `await using`. */
export async function tempFolder(): Promise<AsyncDisposable & { readonly dir: string }> {
  const dir = await Deno.makeTempDir();
  return { dir, [Symbol.asyncDispose]: () => Deno.remove(dir, { recursive: true }) };
}

/**
 * A new folder under the first free name of `NAME-1`, `NAME-2` and so on. Deno keeps compiled code by path and content,
 * so a program that is copied to a path that an earlier test used starts in half the time.
 */
export async function numberedTempDir(name: string): Promise<string> {
  for (let number = 1;; number++) {
    const dir = `${tmpdir()}/${name}-${number}`;
    try {
      await Deno.mkdir(dir, { mode: 0o700 });
      return dir;
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    }
  }
}

/** Runs a test in a new folder. */
export async function inTempDir(use: (dir: string) => Promise<void>): Promise<void> {
  await using folder = await tempFolder();
  await use(folder.dir);
}

/** Runs a test with a configuration file. */
export function withConfig(config: unknown, use: (path: string) => Promise<void>): Promise<void> {
  return inTempDir(async (dir) => {
    await Deno.writeTextFile(`${dir}/config.json`, JSON.stringify(config), { mode: 0o640 });
    await use(`${dir}/config.json`);
  });
}
