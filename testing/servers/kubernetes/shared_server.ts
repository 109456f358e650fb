import { ApiServer, missingApiServer, missingProgram } from "./api_server.ts";

/** Registers a test that gets the shared API server. It is skipped without the programs that it `needs`. */
export type ApiServerTest = (name: string, body: (server: ApiServer) => Promise<void>, ...needs: string[]) => void;

let starting: Promise<ApiServer> | undefined;

/**
 * Starts one API server for all tests of a test file and of the files that it imports. Where there is none, they are
 * skipped with the reason.
 *
 * @param prepare Runs once, before the caller's first test. An earlier caller may have used the server
 */
export function sharedApiServer(prepare?: (server: ApiServer) => Promise<unknown>): ApiServerTest {
  let prepared: Promise<ApiServer> | undefined;
  const start = async () => {
    const server = await (starting ??= ApiServer.start());
    await prepare?.(server);
    return server;
  };
  Deno.test.afterAll(async () => {
    const server = starting?.catch(() => undefined);
    starting = undefined;
    await (await server)?.stop();
  });
  return (name, body, ...needs) => {
    const missing = missingApiServer() ?? missingProgram(...needs);
    Deno.test({
      name: missing === null ? name : `${name} (skipped: ${missing})`,
      ignore: missing !== null,
      // The server's processes and their pipes outlive each test.
      sanitizeOps: false,
      sanitizeResources: false,
      fn: async () => await body(await (prepared ??= start())),
    });
  };
}
