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

/** Finds the server that a release ships. `./dev` chooses it; without `./dev`, it is that of {@link findNatsServer}. */
export async function findShippedServer(): Promise<string> {
  return Deno.env.get("HARMONY_SHIPPED_NATS_SERVER") || await findNatsServer();
}

/** A server that is new enough for a cluster (`docs/guides/nats.md`), or null. */
export async function findClusterServer(): Promise<string | null> {
  return await firstWith([await findShippedServer(), `${TOOLS_BINARY}-cluster`], (version) => !isOldestLine(version));
}

/** A server of 2.10, the oldest line that the programs accept, or null. */
export async function findOldestServer(): Promise<string | null> {
  return await firstWith([await findNatsServer(), `${TOOLS_BINARY}-oldest`], isOldestLine);
}

/** Runs a server's program to ask for its version, such as `2.10.27`. Empty if the program names none. */
export async function natsServerVersion(program: string): Promise<string> {
  const { stdout } = await new Deno.Command(program, { args: ["--version"] }).output();
  return /^nats-server: v?(\S+)/.exec(new TextDecoder().decode(stdout))?.[1] ?? "";
}

function isOldestLine(version: string): boolean {
  return version.startsWith("2.10.");
}

async function firstWith(candidates: readonly string[], fits: (version: string) => boolean): Promise<string | null> {
  for (const candidate of candidates) {
    if (await isFile(candidate) && fits(await natsServerVersion(candidate))) return candidate;
  }
  return null;
}
