import { assert, assertEquals } from "@std/assert";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { actionsFor, commandLine, shellText, START_RUN } from "./actions.ts";

Deno.test("typed text never becomes an option, and is quoted for the shell", () => {
  const form = new URLSearchParams({
    operand: "--yes",
    group: " a, --yes,",
    selector: "",
    deadline: "it's $x",
    yes: "1",
  });
  assertEquals(
    shellText(commandLine(START_RUN, undefined, form, ["--dry-run"]).argv),
    `fleetctl task run --dry-run --group=a --group=--yes '--deadline=it'\\''s $x' -- --yes`,
  );
});

Deno.test("a device offers Reboot and End hold only if they would work", async () => {
  const fleet = await MemoryFleet.open();
  const status = sampleDeviceStatus({ capabilities: [REBOOT_V1] });
  await fleet.device("till", ["edge"], status);
  const till = await fleet.store.get("Device", "till");
  assert(till);
  const offered = (spec: Partial<Device["spec"]>, reported = status) =>
    actionsFor("Device", { ...till, spec: { ...till.spec, ...spec }, status: reported }, fleet.access.nowMs())
      .map(({ label }) => label).filter((label) => ["Reboot", "End hold"].includes(label));
  const hold = { reason: "audit", until: ago(-60_000) };
  assertEquals(offered({}), ["Reboot"]);
  assertEquals(offered({ hold }), ["End hold"]);
  assertEquals(offered({ hold: { ...hold, until: ago(1) } }), ["Reboot"]);
  assertEquals(offered({ hold, retired: { at: ago(0) } }), []);
  assertEquals(offered({}, { ...status, localHold: hold }), []);
  assertEquals(offered({ groups: [] }), []);
});
