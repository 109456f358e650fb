import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { boundedLookup } from "./path_lookups.ts";

Deno.test("boundedLookup() waits only once for a hung path, and asks again when the path has answered", async () => {
  const clock = new FakeClock();
  const share = Promise.withResolvers<string>();
  const asked: string[] = [];
  const ask = (path: string) => {
    asked.push(path);
    return path === "/share" ? share.promise : Promise.resolve(path);
  };
  const lookUp = boundedLookup(ask, 2_000, clock);
  const timesOut = () => assertRejects(() => lookUp("/share"), FleetError, "Cannot reach /share");
  await Promise.all([timesOut(), clock.advance(2_000)]);
  await timesOut();
  assertEquals(await lookUp("/disk"), "/disk");
  share.resolve("back");
  await share.promise;
  assertEquals([await lookUp("/share"), asked], ["back", ["/share", "/disk", "/share"]]);
});
