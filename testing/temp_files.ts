/**
 * Temporary folders and files that are removed when a test ends.
 *
 * @module
 */

/** A new folder, for `await using`. */
export async function tempFolder(): Promise<AsyncDisposable & { readonly dir: string }> {
  const dir = await Deno.makeTempDir();
  return { dir, [Symbol.asyncDispose]: () => Deno.remove(dir, { recursive: true }) };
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
