import { ApiServer, missingApiServer } from "./api_server.ts";

/** Registers a test that gets the file's API server. */
export type ApiServerTest = (name: string, body: (server: ApiServer) => Promise<void>) => void;

/**
 * Starts one API server for all tests of the calling file. Where there is none, they are skipped with the reason.
 *
 * @param prepare Runs once, before the first test
 */
export function sharedApiServer(prepare?: (server: ApiServer) => Promise<unknown>): ApiServerTest {
  const missing = missingApiServer();
  let server: ApiServer | undefined;
  let prepared: Promise<ApiServer> | undefined;
  const start = async () => {
    server = await ApiServer.start();
    await prepare?.(server);
    return server;
  };
  Deno.test.afterAll(() => server?.stop());
  return (name, body) =>
    Deno.test({
      name: missing === null ? name : `${name} (skipped: ${missing})`,
      ignore: missing !== null,
      // The server's processes and their pipes outlive each test.
      sanitizeOps: false,
      sanitizeResources: false,
      fn: async () => await body(await (prepared ??= start())),
    });
}
