import { assertEquals, assertFalse, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { alarmKey } from "../../../fleet/ports/alarms.ts";
import { MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { EXIT } from "../../errors.ts";

Deno.test("lists take kubectl's output options", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ desiredRelease: "r" }), { site: "lab" });
  await fleet.release("r", { targetSelector: { matchLabels: { site: "lab" } } });
  await fleet.deployment("web");
  const cases = {
    "get devices -o wide": /AGE +HOST +UPDATER +ARCH .*\nd1 .* x86_64/,
    "release devices r -owide": /UPDATER +ARCH .*\nd1 .* x86_64/,
    "get frel -o=wide": /GROUPS +SELECTOR\nr .* edge +site=lab\n$/,
    "get deployments -o wide": /IMAGES/,
    "get devices -l site==lab --show-labels --no-headers": /^d1 .*site=lab.*\n$/,
    "get devices -o jsonpath={.items[*].metadata.name}": /^d1$/,
    "get device d1 -o jsonpath={.spec.groups}": /^\["edge"\]$/,
    "release devices r -o jsonpath={..site}": /^lab$/,
    "describe release r -o jsonpath={.state}": /^New$/,
  };
  for (const [line, pattern] of Object.entries(cases)) assertMatch((await runLine(fleet, line)).out, pattern);
  assertEquals((await runLine(fleet, "get devices -o jsonpath={")).code, EXIT.usage);
  assertEquals((await runLine(fleet, "get device d2 -w")).code, EXIT.notFound);
});

Deno.test("get --watch prints changes in the format of get", async () => {
  const cases = {
    table: /^NAME .*\nd1 .*\nd2 .*\nd1 +deleted\n$/,
    json: /^(\{\n {2}"apiVersion"[^]*?\n\}\n){2}$/,
    yaml: /^(---\napiVersion[^]*?){2}$/,
    "jsonpath={.metadata.name},": /^d1,d2,$/,
  };
  for (const [format, pattern] of Object.entries(cases)) {
    const fleet = await MemoryFleet.open();
    await fleet.device("d1", []);
    const [terminal, stop] = [new MemoryTerminal(), new AbortController()];
    const shows = (text: string) => waitUntil(text, () => (terminal.stdout + terminal.stderr).includes(text));
    const watching = runLine(fleet, `get devices -w -o ${format}`, { terminal, signal: stop.signal });
    await shows("d1");
    await fleet.device("d2", []);
    await fleet.store.delete("Device", "d1");
    await shows("deleted");
    stop.abort();
    assertEquals((await watching).code, EXIT.ok);
    assertMatch(terminal.stdout, pattern);
  }
});

Deno.test("-o wide shows updaters, and a release says which devices need a newer one and how they get it", async () => {
  const fleet = await MemoryFleet.open();
  const out = async (line: string) => (await runLine(fleet, line)).out;
  const old = { desiredReason: "UpdaterTooOld", updaterVersion: "0.9.0", packageProblem: "it crashed" };
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ desiredRelease: "r", ...old }));
  await fleet.device("d2", ["edge"], sampleDeviceStatus({ desiredRelease: "r", desiredReason: "NoArtifact" }));
  const updaters = [{ version: "0.9.0", devices: 1 }];
  await fleet.release("r", {}, sampleReleaseStatus({ targets: 2, ineligible: 2, updaterTooOld: 1, updaters }));

  assertFalse((await out("get devices")).includes("UPDATER"));
  assertMatch(await out("get devices -o wide"), /UPDATER .*\nd1 .* 0\.9\.0 .* it crashed/);
  assertMatch(await out("describe device d1"), /previous updater is still running: it crashed/);
  assertMatch(await out("get releases -o wide"), /0\.9\.0 on 1, other or unknown on 1/);
  assertMatch(await out("describe release r"), /Updaters: +0\.9\.0 on 1.*--phase updater-too-old.*fleetctl task run/s);
  assertEquals(await out("release devices r --phase updater-too-old -o name"), "device/d1\n");
});

Deno.test("get warns on standard error during a restore's hold", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"]);
  assertEquals((await runLine(fleet, "get devices -o name")).err, "");
  await fleet.reportAt(BUCKETS.deviceHeartbeat, alarmKey("hold"), { hold: "restored" }, 0);
  const { code, err, out } = await runLine(fleet, "get devices -o name");
  assertEquals([code, out], [EXIT.ok, "device/d1\n"]);
  assertMatch(err, /warning: NATS was restored/);
});

Deno.test("get -w exits with 0 if it is interrupted while it still looks for a name", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"]);
  const stop = new AbortController();
  const get = fleet.store.get.bind(fleet.store);
  fleet.store.get = (kind, name) => (stop.abort(), get(kind, name));
  assertEquals((await runLine(fleet, "get device d1 -w", { signal: stop.signal })).code, EXIT.ok);
});
