/** The previous `fleetctl` restores today's backups, as it must after a downgrade. */
import { assertEquals } from "@std/assert";
import { BUSY_BUCKET, listEntries, takeBusyBackup } from "../../testing/fleetctl/busy_backup.ts";
import { tryProgram } from "../../testing/run_program.ts";
import { startShippedServer } from "../../testing/servers/nats/nats_server.ts";
import { openTestBus } from "../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { testWithRelease } from "./kept_releases.ts";

testWithRelease("its fleetctl restores every key of a backup whose bucket changed meanwhile", async ({ programs }) => {
  await using stack = new AsyncDisposableStack();
  const { dir } = stack.use(await tempFolder());
  const server = stack.adopt(await startShippedServer(), (server) => server.stop());
  const bus = stack.adopt(await openTestBus(server), (bus) => bus.close());
  await takeBusyBackup(bus, `${dir}/backup`);
  const saved = await listEntries(bus, BUSY_BUCKET);
  const args = ["--server", server.url, "nats", "restore", `${dir}/backup`, "--replace"];
  const { code, err } = await tryProgram(programs.fleetctl.path, args);
  assertEquals(code, 0, err);
  assertEquals(await listEntries(bus, BUSY_BUCKET), saved);
});
