/** Today's `fleetctl` with the support service of the previous agent. */
import { assertEquals, assertMatch, unreachable } from "@std/assert";
import { startSupportDevice } from "../../testing/agent/support_device.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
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
