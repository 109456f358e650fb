/** Whether a regional help desk, which has no `fleetctl`, can act on what a team's dashboard tells it. */
import { assertEquals, assertMatch, assertNotMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { LOGS_SCHEMA } from "../../../contracts/containers/logs.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { HELP_DESK_USER } from "../../../contracts/subjects.ts";
import { askForLogs } from "../../../fleet/requests/device_logs.ts";
import { canRun } from "../../../testing/run_program.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { OWN, startRuledFleet } from "./ruled_fleet.ts";

const EXAMPLE = new URL("../../../examples/busiest_container.py", import.meta.url).pathname;

Deno.test("what a help desk is told", async (t) => {
  await using fleet = await startRuledFleet();
  await using dashboard = await fleet.serve();
  const { allow, bus, devices, plane, store } = fleet;
  const [person, program] = [await allow("person"), await allow("program")];
  const page = async (path: string) => (await dashboard.ask(path, person)).text;
  const api = async (path: string) => (await dashboard.ask(`/api/v1/devices/${path}`, program)).json;

  await t.step("the list explains Down, and ignores an unknown filter", async () => {
    assertStringIncludes(await page("/devices"), "Down: the device is online");
    for (const value of ["true", "yes"]) assertStringIncludes(await page(`/devices?problems=${value}`), "4 devices");
    assertNotMatch(await page("/devices?problems=none"), /till-2/);
  });

  await t.step("the list has the labels of a device without a site", async () => {
    assertNotMatch(await page("/devices"), /LABELS/);
    await store.create("Device", { name: "new", labels: { region: "north", shop: "12" }, spec: { groups: ["edge"] } });
    await waitUntil("the labels", async () => (await page("/devices")).includes("shop=12"), undefined, 200);
  });

  await t.step("the button Logs leads to the failing container", async () => {
    assertMatch(await page("/devices/till-2"), /logs\?container=web%2Fapp">Logs</);
    assertMatch(await page(`/devices/${OWN}`), /logs">Logs</);
  });

  await t.step("logs and usage name the device alike", async () => {
    for (const what of ["logs", "usage"]) assertStringIncludes(await page(`/devices/${OWN}/${what}`), `>host-${OWN}<`);
  });

  await t.step("a missing device may be outside the rule, and one that was never seen needs no command", async () => {
    assertEquals((await api("gone")).message, "There is no device named gone, or your access rule does not cover it");
    assertMatch((await api("new/logs")).message, /no agent has reported under this name$/);
  });

  await t.step("a timeout names the last heartbeat first", async () => {
    devices.mayAnswer = new Promise(() => {});
    const error = await assertRejects(() => askForLogs(bus.core, OWN, { schema: LOGS_SCHEMA, tail: 1 }, 1), FleetError);
    assertMatch(error.message, /may have just gone offline \(its last heartbeat came \w+ ago\), or .* lower --tail/);
    devices.mayAnswer = Promise.resolve();
  });

  await t.step({
    name: "the example skips a listed device that is then not found",
    ignore: !canRun("python3", ["-V"]),
    async fn() {
      await (await bus.bucket(BUCKETS.deviceInfo)).delete("till-2");
      const tokenFile = `${plane.dir}/token`;
      await Deno.writeTextFile(tokenFile, program.authorization?.replace("Bearer ", "") ?? "");
      const args = ["-I", EXAMPLE, `${dashboard.url}/api/v1/openapi.json`, "--token-file", tokenFile];
      const { code, stderr } = await new Deno.Command("python3", { args, env: { no_proxy: "127.0.0.1" } }).output();
      assertStringIncludes(new TextDecoder().decode(stderr), "Skipping till-2: E_NOT_FOUND");
      assertEquals(code, 0);
    },
  });

  await t.step("a failed update is a problem, which says that the previous version runs", async () => {
    const key = `${OWN}.${(await store.get("FleetDeployment", "web"))?.metadata.uid}`;
    const entry = await (await bus.bucket(BUCKETS.deploymentStatus)).get(key);
    const report = JSON.parse(new TextDecoder().decode(entry?.value));
    const containers = [{ ...report.containers[0], state: "failed", reason: "ContainerFailed" }];
    for (
      const [healthy, ...expected] of [
        [true, "up", "An update of web/app failed (ContainerFailed); the previous version runs"],
        [false, "down", "Container web/app is failing: ContainerFailed"],
      ]
    ) {
      const failed = { phase: "failed", reason: "RolledBack", serving: "restored", healthy, containers };
      await fleet.put(BUCKETS.deploymentStatus, key, { ...report, ...failed });
      const { health, problems } = await api(OWN);
      assertEquals([health, problems[0].message], expected);
    }
  });

  await t.step("a refused login is in the dashboard's log", async () => {
    const file = `${plane.dir}/dashboard/proxy-secret`;
    const helpDesk = { user: HELP_DESK_USER, passwordFile: file, proxySecretFile: file };
    await using refused = await fleet.serve({ helpDesk });
    assertEquals((await refused.ask(`/api/v1/devices/${OWN}/usage`, program)).status, 503);
    assertMatch(refused.lines.join("\n"), new RegExp(`help desk cannot connect to NATS.*${HELP_DESK_USER}`));
  });
});
