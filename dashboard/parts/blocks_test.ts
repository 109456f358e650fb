import { assertEquals, assertStringIncludes } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { shell } from "../../lib/shell_command.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import {
  commandStep,
  deleteAction,
  describeAction,
  devicesAction,
  logsAction,
  rolloutAction,
} from "../../fleet/display/suggestions.ts";
import { type Finding, suggest } from "../../fleet/status/finding.ts";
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

Deno.test("a finding's buttons follow its actions, whatever its text says", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web");
  const web = await fleet.store.get("FleetDeployment", "web");
  const live = Object.assign(new LiveFleet(fleet.access, silentLogger), { resources: () => new Map([["web", web]]) });
  const buttons = (suggestion: Pick<Finding, "actions" | "command">, canAct = true, path = "/") => {
    const card = findingCard(new Visit(live, new URL(path, "http://localhost"), canAct), {
      ...{ code: "DeploymentHeld", urgent: false, subject: "deployment/web", what: "It is held", since: undefined },
      why: ["A device printed: fleetctl logs till-9"],
      next: "Do not run 'fleetctl deployment pause web'",
      ...suggestion,
    });
    return Array.from(String(card).matchAll(/class="button ?(?:bad)?" href="([^"]+)"/g), ([, href]) => href);
  };
  const pause = suggest(rolloutAction("deployment", "pause", "web"));
  const list = suggest(devicesAction("deployment", "web", "failed"));
  const logs = suggest(logsAction("till-7", { container: "web/app" }));
  assertEquals(buttons(pause), ["/actions/deployment-pause/web"]);
  assertEquals(buttons(suggest(deleteAction("deployment", "web"))), ["/actions/delete-deployment/web"]);
  assertEquals(buttons(suggest(describeAction("device", "till-7"))), ["/devices/till-7"]);
  assertEquals(buttons(list), ["/deployments/web?phase=failed#devices"]);
  assertEquals(buttons(logs), ["/devices/till-7/logs?container=web%2Fapp"]);
  assertEquals(buttons(suggest(rolloutAction("deployment", "pause", "web-2"))), []);
  assertEquals([buttons(pause, false), buttons(logs, false), buttons(list, true, "/deployments/web")], [[], [], []]);
});
