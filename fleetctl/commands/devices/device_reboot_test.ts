import { assertEquals, assertMatch } from "@std/assert";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

async function open() {
  const fleet = await MemoryFleet.open();
  const add = (name: string, status: Partial<DeviceStatus> = {}, groups = ["edge"]) =>
    fleet.device(name, groups, sampleDeviceStatus({ capabilities: ["https", "RebootV1"], ...status }));
  await add("d1");
  const specs = async () => (await fleet.store.list("TaskRun")).map(({ spec }) => spec);
  return { add, fleet, specs, run: (line: string) => runLine(fleet, line) };
}

Deno.test("device reboot creates one run of 15 minutes for each device that is online", async () => {
  const { add, run, specs } = await open();
  await add("d2");
  await add("dark", { liveness: "Stale" });
  assertMatch((await run("device reboot d1 d2 --dry-run")).out, /would stop the containers of 2 devices/);
  assertEquals(await specs(), []);
  const { code, err, out } = await run("device reboot d1 dark d2 d1 --yes");
  assertEquals(code, EXIT.unreachable);
  assertMatch(err, /Cannot reboot dark: it is offline/);
  assertMatch(out, /^taskrun\/reboot-d1-\d{12}-\w{4} created\ntaskrun\/reboot-d2-\d{12}-\w{4} created\n$/);
  assertEquals(
    await specs(),
    ["d1", "d2"].map((id) => (
      {
        allowedGroups: ["edge"],
        targetSelector: { matchLabels: { "device-id": id } },
        deadlineSeconds: 900,
        rebootV1: {},
      }
    )),
  );
});

Deno.test("device reboot says at once why a device would not reboot", async () => {
  const { add, run, specs } = await open();
  const causes: [Partial<DeviceStatus>, RegExp][] = [
    [{ capabilities: ["https", "system-reboot"] }, /its agent \S+ is too old/],
    [{ capabilities: ["https", "AptFullUpgradeV1"] }, /its updater \S+ is too old/],
    [{ localHold: { reason: "disk", until: ago(-600_000) } }, /on hold .*disk/],
    [{ sharedIdSince: ago(0) }, /two machines/],
    [{ quarantined: true }, /quarantined/],
  ];
  for (const [index, [status, says]] of causes.entries()) {
    await add(`e${index}`, status);
    const { code, err } = await run(`device reboot e${index} --yes`);
    assertEquals([code, says.test(err)], [EXIT.error, true], err);
  }
  await add("loner", {}, []);
  assertMatch((await run("device reboot loner --yes")).err, /in no group/);
  assertEquals((await run("device reboot missing --yes")).code, EXIT.notFound);
  assertEquals(await specs(), []);
  await run("device reboot loner --group shops --yes");
  assertEquals((await specs())[0]?.allowedGroups, ["shops"]);
});

Deno.test("task run --reboot previews a reboot, and leaves out the devices that cannot", async () => {
  const { add, run, specs } = await open();
  await add("old", { capabilities: ["https", "AptFullUpgradeV1"] });
  const { out } = await run("task run r --group edge --reboot --yes");
  assertMatch(out, /1 device \(d1\).*it reboots at once.*1 unable to reboot.*No package changes/s);
  assertEquals(await specs(), [{ allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 900, rebootV1: {} }]);
  assertMatch((await run("describe task r")).out, /Workload: +rebootV1/);
});
