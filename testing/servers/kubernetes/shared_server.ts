import { ApiServer, missingApiServer, missingProgram } from "./api_server.ts";

/** Registers a test that gets the file's API server. It is skipped without the programs that it `needs`. */
export type ApiServerTest = (name: string, body: (server: ApiServer) => Promise<void>, ...needs: string[]) => void;

/**
 * Starts one API server for all tests of the calling file. Where there is none, they are skipped with the reason.
 *
 * @param prepare Runs once, before the first test
 */
export function sharedApiServer(prepare?: (server: ApiServer) => Promise<unknown>): ApiServerTest {
  let server: ApiServer | undefined;
  let prepared: Promise<ApiServer> | undefined;
  const start = async () => {
    server = await ApiServer.start();
    await prepare?.(server);
    return server;
  };
  Deno.test.afterAll(() => server?.stop());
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
