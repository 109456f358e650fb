/** Today's `fleetctl` with the support service of the previous agent. */
import { assertEquals, assertMatch, unreachable } from "@std/assert";
import type { Transfers } from "../../agent/support/volume_stream.ts";
import { startSupportDevice } from "../../testing/agent/support_device.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { sampleTar } from "../../testing/fleetctl/scripted_volume_device.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { testWithRelease } from "./kept_releases.ts";

testWithRelease("its agent takes today's exec, also with --user", async (release) => {
  await using stack = new AsyncDisposableStack();
  const { SupportService: Service } = await importFrom(release, "agent/support/support_service.ts");
  const noContainers = { own: { open: async () => null }, exec: { start: () => unreachable() } };
  const { fleetctl, writePermissions } = await startSupportDevice(stack, noContainers, { Service });
  await writePermissions('{"exec": true}');

  for (const options of [[], ["--user", "nobody"]]) {
    const { exited, terminal } = fleetctl(["exec", ...options, "d", "web/app", "--", "id"]);
    assertEquals(await exited, 3);
    assertMatch(terminal.stderr, /no such container/);
  }
});

testWithRelease("its agent serves today's export, and its fleetctl reads the history of that", async (release) => {
  await using stack = new AsyncDisposableStack();
  const { SupportService: Service } = await importFrom(release, "agent/support/support_service.ts");
  const tar = new Uint8Array(await sampleTar());
  // These are all the reports that the release makes of an export.
  const transfers: Transfers = {
    run: async (_, client) => {
      client.report({ step: "planned", plan: { volumes: ["data"], leftOut: [], unused: [], jobs: [] } });
      if (client.isDryRun) return;
      client.report({ step: "copying" });
      client.report({ step: "sending", tarBytes: tar.length, stoppedMs: 1_200 });
      await client.send(ReadableStream.from([tar]));
    },
  };
  const { admin, fleetctl, writePermissions } = await startSupportDevice(stack, null, { Service, transfers });
  await writePermissions('{"exec": true}');
  const file = `${stack.use(await tempFolder()).dir}/web.tgz`;
  const { exited, terminal } = fleetctl(["volume", "export", "d", "web", "--volume", "data", "-o", file]);
  assertEquals(await exited, 0, terminal.stderr);
  assertMatch(terminal.stdout, /web was stopped for at least 1\.2s/);

  const { readDeviceHistory } = await importFrom(release, "fleet/access/read_buckets.ts");
  const { found, unreadable } = await readDeviceHistory(admin, "d");
  assertEquals([found.length, found[0].action, found[0].detail, unreadable], [1, "VolumeExport", "web: data", []]);
});
