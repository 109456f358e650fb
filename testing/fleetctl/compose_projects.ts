/**
 * Runs `fleetctl deployment from-compose` on a project in a temporary folder, and reads what it prints.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { EXIT } from "../../fleetctl/errors.ts";
import { readManifest } from "../../fleetctl/manifest/read_manifest.ts";
import { inTempDir } from "../temp_files.ts";
import { fleetctl } from "./run_command.ts";

export type Files = Record<string, string | Uint8Array>;

/** @param home The user's home folder */
export async function convertFile(line: string, home?: string) {
  const environment = (name: string) => name === "HOME" ? home : undefined;
  const { code, err, out } = await fleetctl(`deployment from-compose ${line} --name shop --group edge`, {
    environment,
  });
  if (code !== EXIT.ok) assertEquals(out, "");
  const { inputs: [first], problems } = readManifest("-", new TextEncoder().encode(out));
  if (code === EXIT.ok) assertEquals(problems, []);
  return { code, err, containers: first?.input.kind === "FleetDeployment" ? first.input.spec.podmanV0.containers : [] };
}

/**
 * Writes a project, and converts it.
 *
 * @param flags More arguments, in which `@` stands for the project's folder
 * @param prepare Called with the project's folder before the conversion
 */
export async function convert(
  compose: string,
  files: Files = {},
  flags = "",
  prepare?: (dir: string) => Promise<unknown>,
) {
  let result = { code: -1, err: "", containers: [] } as Awaited<ReturnType<typeof convertFile>>;
  await inTempDir(async (dir) => {
    for (const [name, content] of Object.entries({ "compose.yaml": compose, ...files })) {
      await Deno.mkdir(dirname(`${dir}/${name}`), { recursive: true });
      const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
      await Deno.writeFile(`${dir}/${name}`, bytes, { mode: name.endsWith(".sh") ? 0o700 : 0o600 });
    }
    await prepare?.(dir);
    result = await convertFile(`${dir}/compose.yaml ${flags.replaceAll("@", dir)}`);
    result.err = result.err.replaceAll(`${dir}/`, "");
  });
  return result;
}

/** A project whose one service has these keys. */
export function web(keys: string, rest = ""): string {
  return `services:\n  web: {image: nginx, restart: always, ${keys}}\n${rest}`;
}

export async function converted(compose: string, files: Files = {}, flags = "") {
  const { containers: [first, ...others], err } = await convert(compose, files, flags);
  assert(first !== undefined, err);
  return { first, others, err };
}

/** Returns the places under the note whose explanation contains `words`, each without its file and line. */
export function noted(err: string, words: string): string[] {
  const [, ...places] = err.split(/^(?=\S)/m).find((note) => /^note: .*/.exec(note)?.[0].includes(words))?.trim()
    .split("\n") ?? [];
  return places.map((line) => line.replace(/^ {2}\S+(?: |$)/, ""));
}
