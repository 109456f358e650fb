import { assertEquals } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { logsPage } from "./logs.ts";

Deno.test("the page of a log asks for at most 10,000 lines", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("a", ["edge"], sampleDeviceStatus());
  const live = new LiveFleet(fleet.access, silentLogger);
  const asked: string[] = [];
  for (const query of ["since=1d", "tail=9999", "tail=10000", "tail=10001", "tail=all"]) {
    await logsPage(new Visit(live, new URL(`http://localhost/?${query}`), true), "a", ({ argv }) => {
      asked.push(...argv.filter((word) => word.startsWith("--tail")));
      return Promise.resolve({ ok: true, output: "", notes: "", text: "" });
    });
  }
  assertEquals(asked, [200, 9_999, 10_000, 10_000, 10_000].map((lines) => `--tail=${lines}`));
});
