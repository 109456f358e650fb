/**
 * Finds the real servers that `./dev setup` has unpacked or found; a test without its server is skipped and says why.
 *
 * @module
 */
import { findProgram } from "../../find_program.ts";

/** The programs that tests may need. */
export type ServerName = "nginx" | "docker-registry" | "promtool" | "amtool" | "squid" | "docker-compose";

const WAYS_TO_INSTALL: Partial<Record<ServerName, string>> = {
  // Squid needs system libraries, so it cannot be unpacked.
  "squid": "install it with apt",
  "docker-compose": "see ./dev setup --all",
};

/** The path of a server, or null. */
export function findServer(name: ServerName): string | null {
  return findProgram(name, `${Deno.env.get("PATH") ?? ""}:/usr/sbin`);
}

/**
 * Registers a test that needs a server.
 *
 * @param server The server
 * @param name What the test shows
 * @param fn The test; it gets the path of the server
 */
export function testWith(server: ServerName, name: string, fn: (program: string) => Promise<void>): void {
  const program = findServer(server);
  const absent = `${name} (skipped: no ${server} here, ${WAYS_TO_INSTALL[server] ?? "see ./dev setup"})`;
  Deno.test({ name: program === null ? absent : name, ignore: program === null, fn: () => fn(program ?? "") });
}
