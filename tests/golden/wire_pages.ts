/**
 * The wire reference, for tests that compare it with the code.
 *
 * @module
 */
const FOLDER = new URL("../../docs/reference/wire/", import.meta.url);

/** Joins the wire pages and the page on resources, so that a test finds a table whichever page it is on. */
export async function readWirePages(): Promise<string> {
  const names = [...(await Array.fromAsync(Deno.readDir(FOLDER), ({ name }) => name)).sort(), "../resources.md"];
  const pages = await Promise.all(names.map((name) => Deno.readTextFile(new URL(name, FOLDER))));
  return pages.join("\n");
}
