/**
 * Where the `nats-server` program is.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";

const TOOLS_BINARY = new URL("../../../.tools/bin/nats-server", import.meta.url).pathname;

async function isFile(path: string): Promise<boolean> {
  try {
    return (await Deno.stat(path)).isFile;
  } catch {
    return false;
  }
}

/**
 * Finds the program: `HARMONY_NATS_SERVER`, then the one that `./dev` keeps, then `PATH`.
 *
 * @throws {FleetError} when there is none; the message says how to get one
 */
export async function findNatsServer(): Promise<string> {
  const configured = Deno.env.get("HARMONY_NATS_SERVER");
  if (configured !== undefined && configured !== "") return configured;
  const folders = (Deno.env.get("PATH") ?? "").split(":").filter((folder) => folder !== "");
  // Debian installs it outside an ordinary user's PATH.
  folders.push("/usr/sbin");
  for (const candidate of [TOOLS_BINARY, ...folders.map((folder) => `${folder}/nats-server`)]) {
    if (await isFile(candidate)) return candidate;
  }
  throw new FleetError(
    "Cannot find nats-server: install 2.10 or newer (apt install nats-server on Debian 13, or from " +
      "https://github.com/nats-io/nats-server/releases) and put it in PATH, or set HARMONY_NATS_SERVER to its path",
    { code: "E_NO_NATS_SERVER" },
  );
}

/** A server that is new enough for a cluster (`docs/guides/nats.md`), or null. */
export async function findClusterServer(): Promise<string | null> {
  for (const candidate of [await findNatsServer(), `${TOOLS_BINARY}-cluster`]) {
    if (!await isFile(candidate)) continue;
    const { stdout } = await new Deno.Command(candidate, { args: ["--version"] }).output();
    if (!/ v2\.10\./.test(new TextDecoder().decode(stdout))) return candidate;
  }
  return null;
}
