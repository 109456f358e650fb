import { assertEquals } from "@std/assert";
import { readFleetView } from "../../../fleet/status/read_view.ts";
import { statusReport } from "../../../fleet/status/report.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { SimulatedFleet } from "./simulated_fleet.ts";

Deno.test("status notices that the operator of an idle fleet has stopped, and that one is back", async () => {
  await using world = new SimulatedFleet();
  const device = await world.add("d1");
  const fleet = busFleet(world.broker.connect(), world.store, () => world.clock.nowMs());
  const urgencyAfter = async (seconds: number) => {
    await world.run(seconds);
    const { findings } = statusReport((await readFleetView(fleet)).view, fleet.nowMs());
    return findings.find(({ code }) => code === "OperatorDown")?.urgent;
  };
  const first = await world.operator();
  assertEquals(await urgencyAfter(250), undefined);
  await first.stop();
  assertEquals([await urgencyAfter(100), await urgencyAfter(60), await urgencyAfter(600)], [undefined, false, true]);
  const second = await world.operator();
  assertEquals(await urgencyAfter(65), undefined);
  await second.stop();
  assertEquals(await urgencyAfter(180), false);
  await world.operator();
  device.isOnline = false;
  assertEquals(await urgencyAfter(20), undefined, "its work shows an operator that has sent no heartbeat");
});
