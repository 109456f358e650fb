import { assertEquals, assertStringIncludes } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { shell } from "../../lib/shell_command.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { commandStep, logsAction } from "../../fleet/display/suggestions.ts";
import { advicePanel, findingCard } from "./blocks.ts";

Deno.test("advice to read a log links to that log, except on a read-only dashboard", async () => {
  const live = new LiveFleet((await MemoryFleet.open()).access, silentLogger);
  const commands = [
    logsAction("till-7", { container: "web/app", previous: true }),
    logsAction("till-7", { host: "updater" }),
    logsAction(undefined),
  ];
  const advice = [{
    code: "Failed",
    problem: "It failed",
    steps: commands.map((command) => commandStep("read it", command)),
  }];
  const links = (canAct: boolean) =>
    String(advicePanel(new Visit(live, new URL("http://localhost/"), canAct), advice)).match(/(?<=href=")[^"]+/g);
  assertEquals(links(true), [
    "/devices/till-7/logs?container=web%2Fapp&amp;previous=on",
    "/devices/till-7/logs?host=updater",
  ]);
  assertEquals(links(false), null);
});

Deno.test("a finding has separators in its counts, also after an image's tag, but not in what a device said", async () => {
  const live = new LiveFleet((await MemoryFleet.open()).access, silentLogger);
  const card = findingCard(new Visit(live, new URL("http://localhost/"), false), {
    ...{ code: "DeploymentHeld", urgent: false, subject: "deployment/web", why: [], since: undefined, next: "" },
    what: "app:1.5 is held at 1200 of 50000 devices: read 1024 of 2048",
    command: shell`fleetctl status`,
  });
  assertStringIncludes(String(card), "app:1.5 is held at 1,200 of 50,000 devices: read 1024 of 2048");
});
