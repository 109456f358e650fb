import { assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { target } from "../../../testing/fleetctl/troubled_fleet.ts";
import { withFamiliarNames } from "./familiar_names.ts";

async function shops(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const add = (id: string, hostName: string, labels = {}) => {
    const status = sampleDeviceStatus({ ...target("UpToDate"), inventory: { hostName } });
    return fleet.device(id, ["edge"], status, labels);
  };
  await add("canary", "spare");
  await add("edge-a", "till-10", { site: "shop-12" });
  await add("edge-b", "till-3", { site: "shop-12" });
  await add("edge-c", "edge-c", { site: "shop-2" });
  await fleet.release("agent");
  return fleet;
}

Deno.test("lists show and sort by site and host name on a terminal, but not in a pipe", async () => {
  const fleet = await shops();
  const ids = (table: string) => table.match(/^[a-z-]+/gm)?.join(" ");
  for (const line of ["get devices", "release devices agent"]) {
    const terminal = Object.assign(new MemoryTerminal(), { width: 80 });
    await runLine(fleet, line, { terminal });
    assertEquals(ids(terminal.stdout), "edge-c edge-b edge-a canary");
    assertMatch(terminal.stdout, /^edge-b +till-3 +shop-12 /m);
    const { out } = await runLine(fleet, line);
    assertEquals(ids(out), "canary edge-a edge-b edge-c");
    assertNotMatch(out, /SITE/);
  }
});

Deno.test("a finding names each device's host and site once, and leaves commands, paths and words alone", async () => {
  const devices = new Map((await (await shops()).store.list("Device")).map((one) => [one.metadata.name, one]));
  const next = "Run 'fleetctl logs edge-a web', or read /srv/edge-a and edge-a.log";
  assertEquals(withFamiliarNames({ what: "canary edge-b failed", why: ["edge-b, edge-c: full"], next }, devices), {
    what: "canary edge-b (till-3 in shop-12) failed",
    why: ["edge-b, edge-c (in shop-2): full"],
    next,
  });
});
