/** `fleetctl history` reads what earlier releases have recorded, and they are not disturbed by today's records. */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { readKey } from "../../contracts/history/reads.ts";
import { storeAction } from "../../fleet/history/actions.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { testWithRelease } from "./kept_releases.ts";
import { operatorLogin } from "./mixed_fleet.ts";
import { PREVIOUS_RECORDING, STORED_RELEASES } from "./stored_release.ts";

Deno.test("fleetctl history lists the records of every earlier release, and skips none", async () => {
  for (const stored of STORED_RELEASES) {
    const fleet = await MemoryFleet.open();
    await stored.putInto(fleet.bus);
    const { code, err, out } = await runLine(fleet, "history --limit all");
    assertEquals([code, err], [0, ""], stored.name);
    assert(out.includes("task/first"), out);
  }
});

testWithRelease("the earlier fleetctl finds nothing unreadable among actions and reads", async (release) => {
  await using fleet = await Fleet.start({ deviceIds: [] });
  await PREVIOUS_RECORDING.putInto(fleet.bus);
  const author = { name: "newcomer", command: "fleetctl" };
  await storeAction(fleet.bus, author, { kind: "task", name: "first", action: "Deleted" }, Date.now());
  const read = { schema: 1, at: new Date().toISOString(), author, deviceId: "device-1", what: "logs" } as const;
  await (await fleet.bus.bucket(BUCKETS.taskHistory)).put(readKey(read), bytesOf(read));
  const fleetctl = await FleetctlProgram.create({ ...operatorLogin(fleet), program: release.programs.fleetctl.path });
  for (const line of ["describe device device-1", "task history"]) {
    const { code, err, out } = await fleetctl.run(line.split(" "));
    assertEquals([code, err], [0, ""], line);
    assert(!/unreadable|newcomer/.test(out), out);
  }
});
