/** Today's `fleetctl` with the support service of an earlier agent. */
import { assertEquals, assertMatch, unreachable } from "@std/assert";
import { startSupportDevice } from "../../testing/agent/support_device.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { EIGHTH_RELEASE, SEVENTH_RELEASE, testWithRelease } from "./kept_releases.ts";

testWithRelease(
  "an agent that would ignore exec --user refuses it, and still takes other commands",
  async (release) => {
    await using stack = new AsyncDisposableStack();
    const { SupportService: Service } = await importFrom(release, "agent/support/support_service.ts");
    const noContainers = { own: { open: async () => null }, exec: { start: () => unreachable() } };
    const { fleetctl, writePermissions } = await startSupportDevice(stack, noContainers, { Service });
    await writePermissions('{"exec": true}');

    const refused = fleetctl(["exec", "--user", "nobody", "d", "web/app", "--", "id"]);
    assertEquals(await refused.exited, 1);
    assertMatch(refused.terminal.stderr, /its agent \S+ is too old for --user; upgrade it/);
    const taken = fleetctl(["exec", "d", "web/app", "--", "id"]);
    assertEquals(await taken.exited, 3);
    assertMatch(taken.terminal.stderr, /no such container/);
  },
  { only: [SEVENTH_RELEASE] },
);

testWithRelease(
  "an agent without transfers of volumes refuses them, also in a dry run",
  async (release) => {
    await using stack = new AsyncDisposableStack();
    const { SupportService: Service } = await importFrom(release, "agent/support/support_service.ts");
    const { fleetctl, writePermissions } = await startSupportDevice(stack, null, { Service });
    await writePermissions('{"exec": true}');
    const { dir } = stack.use(await tempFolder());

    for (const line of [`export d web -o ${dir}/a.tgz --dry-run`, `export d web -o ${dir}/a.tgz`, "import d --undo"]) {
      const { exited, terminal } = fleetctl(["volume", ...line.split(" ")]);
      assertEquals(await exited, 1);
      assertMatch(terminal.stderr, /^.* its agent \S+ is too old for 'fleetctl volume'; upgrade it\n$/);
    }
  },
  { only: [EIGHTH_RELEASE] },
);
