/** `examples/backup-volumes.sh`, with the real list of devices and a stand-in for the export. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { runFleetctl } from "../../../fleetctl/run_fleetctl.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld, parseLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const SCRIPT = new URL("../../../examples/backup-volumes.sh", import.meta.url);

/** Notes each call, answers `get` from the file `devices`, and exports from every device but `broken`. */
const FLEETCTL = `#!/bin/sh
printf '%s\\n' "$*" >>calls
if [ "$1" = get ]; then printf %s "$6" >format; exec cat devices; fi
[ "$3" != broken ] && : >"$6"
`;

/** Stops the clock at 02:30 on 1 February in Berlin, which is 20:30 on 31 January in New York. */
const DATE = `#!/bin/sh
if [ "$1" = -d ]; then exec /bin/date "$@"; fi
exec /bin/date -d 2037-02-01T01:30Z "$@"
`;

Deno.test("the backup script exports each device once in its night, unless it is held or retired", async () => {
  await using folder = await tempFolder();
  const { dir } = folder;
  await Deno.writeTextFile(`${dir}/fleetctl`, FLEETCTL, { mode: 0o755 });
  await Deno.writeTextFile(`${dir}/date`, DATE, { mode: 0o755 });
  async function backUp() {
    await Deno.writeTextFile(`${dir}/calls`, "");
    const options = { args: ["shops", "shop", "kept"], cwd: dir, env: { PATH: `${dir}:/usr/bin:/bin` } };
    const { code, stderr } = await new Deno.Command(SCRIPT, options).output();
    const [, ...exports] = (await Deno.readTextFile(`${dir}/calls`)).trim().split("\n");
    return { code, err: new TextDecoder().decode(stderr), exports };
  }
  await Deno.writeTextFile(`${dir}/devices`, "");
  assertEquals(await backUp(), { code: 1, err: "the group shops has no devices\n", exports: [] });

  const fleet = await MemoryFleet.open();
  const hold = { reason: "repair", until: "2037-02-02T00:00:00.000Z" };
  const berlin = { inventory: { timeZone: "Europe/Berlin" } };
  for (
    const [name, status, spec] of [
      ["berlin", berlin, {}],
      ["broken", berlin, {}],
      ["held", berlin, { hold }],
      ["held-earlier", berlin, { hold: { ...hold, until: "2037-01-31T00:00:00.000Z" } }],
      ["held-locally", { ...berlin, localHold: hold }, {}],
      ["new-york", { inventory: { timeZone: "America/New_York" } }, {}],
      ["retired", berlin, { retired: { at: hold.until } }],
      ["unknown", {}, {}],
    ] as const
  ) {
    await fleet.device(name, ["shops"], sampleDeviceStatus(status));
    const { resourceVersion = "" } = (await fleet.store.get("Device", name))?.metadata ?? {};
    assert((await fleet.store.changeSpec("Device", name, spec, resourceVersion)).ok);
  }
  const format = await Deno.readTextFile(`${dir}/format`);
  const terminal = new MemoryTerminal();
  await runFleetctl(["get", "devices", "--group", "shops", "-o", format], memoryWorld(fleet, terminal));
  await Deno.writeTextFile(`${dir}/devices`, terminal.stdout);
  for (const device of ["berlin", "broken"]) {
    await Deno.mkdir(`${dir}/kept/${device}`, { recursive: true });
    for (let day = 10; day < 25; day++) await Deno.writeTextFile(`${dir}/kept/${device}/shop.2037-01-${day}.tgz`, "");
  }

  const exportOf = (name: string) => `volume export ${name} shop -o kept/${name}/shop.2037-02-01.tgz --yes`;
  const { code, err, exports } = await backUp();
  assertEquals([code, exports], [1, ["berlin", "broken", "held-earlier"].map(exportOf)]);
  assertMatch(err, /^unknown has not reported its time zone/);
  assertEquals((await parseLine(exportOf("berlin"))).kind, "run");
  const filesOf = (device: string) => Array.from(Deno.readDirSync(`${dir}/kept/${device}`), ({ name }) => name).sort();
  assertEquals([filesOf("berlin").length, filesOf("berlin")[0]], [14, "shop.2037-01-12.tgz"]);
  assertEquals(filesOf("broken").length, 15);
  assertEquals((await backUp()).exports, [exportOf("broken")]);
});
