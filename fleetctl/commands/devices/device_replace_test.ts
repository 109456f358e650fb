import { assertEquals, assertMatch, assertNotEquals, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { REVOCATIONS } from "../../../fleet/logins/records.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

/** The device `d1` has a secret and a registry login of its own. */
async function open() {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"]);
  const run = (line: string, input = "") =>
    runLine(fleet, line, { readInput: () => Promise.resolve(new TextEncoder().encode(input)) });
  for (const value of ["earlier", "present"]) await run("secret set till-key --device d1", value);
  await run("secret set --registry registry.example --username robot --device d1", "password");
  await run("secret set shared --group edge", "shared");
  const versions = async (device: string) =>
    (await fleet.access.secrets.open({ type: "secret", name: "till-key", device })).secret.versions;
  const namesOf = async (id: string) =>
    (await fleet.access.secrets.list()).filter(({ device }) => device === id).map(({ name }) => name).sort();
  return { fleet, namesOf, run, versions };
}

Deno.test("replace passes on the present value of each own secret and login, but not in a dry run", async () => {
  const { namesOf, run, versions } = await open();
  assertStringIncludes((await run("device replace d1 d9 --dry-run")).out, "till-key of device d1 would be passed on");
  assertEquals(await namesOf("d9"), []);
  assertStringIncludes((await run("device replace d1 d9")).out, "secret till-key of device d1 passed on to d9\n");
  assertEquals(await namesOf("d9"), ["registry.example", "till-key"]);
  const [[original], copies] = [await versions("d1"), await versions("d9")];
  assertEquals(copies.map(({ value }) => value), [{ base64: btoa("present") }]);
  assertNotEquals(copies[0]?.version, original?.version);
});

Deno.test("replace keeps a value that the successor has already", async () => {
  const { run, versions } = await open();
  await run("secret set till-key --device d9", "its-own");
  assertStringIncludes((await run("device replace d1 d9")).out, "secret till-key of device d9 unchanged\n");
  assertEquals((await versions("d9")).map(({ value }) => value), [{ base64: btoa("its-own") }]);
});

for (const where of ["its Device", "only the revocation"]) {
  Deno.test(`replace names the secrets to set again if ${where} says that the device was revoked`, async () => {
    const { fleet, namesOf, run } = await open();
    const revokedAt = ago(0);
    if (where === "its Device") {
      const version = (await fleet.store.get("Device", "d1"))?.metadata.resourceVersion ?? "";
      await fleet.store.changeSpec("Device", "d1", { retired: { at: revokedAt, revokedAt } }, version);
    } else await REVOCATIONS.write(await fleet.bus.bucket(BUCKETS.logins), "d1", { revokedAt });
    const { code, err } = await run("device replace d1 d9");
    assertEquals([code, await namesOf("d9")], [EXIT.ok, []]);
    assertStringIncludes(err, "fleetctl secret set till-key --device d9");
    assertStringIncludes(err, "fleetctl secret set --registry registry.example --username USER --device d9");
  });
}

Deno.test("replace says so if it cannot read the secrets", async () => {
  const { fleet, run } = await open();
  fleet.lose(BUCKETS.secrets);
  const { code, err } = await run("device replace d1 d9");
  assertEquals(code, EXIT.ok);
  assertMatch(err, /cannot tell whether d1 has secrets of its own/);
});

/** `d1` and `d2` are online at two sites. */
async function openSites() {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus(), { site: "north", floor: "1" });
  await fleet.device("d2", ["edge"], sampleDeviceStatus(), { site: "south", model: "pi4" });
  const siteOfSuccessor = async () => (await fleet.store.get("Device", "d2"))?.metadata.labels?.["site"];
  return { fleet, siteOfSuccessor };
}

Deno.test("replace needs --yes in a script to change a label of a successor that runs deployments", async () => {
  const { fleet, siteOfSuccessor } = await openSites();
  await fleet.deployment("web");
  const refused = await runLine(fleet, "device replace d1 d2");
  assertStringIncludes(refused.err, "d2 runs deployments, and this would relabel d2 from site=south to site=north;");
  assertEquals([refused.code, await siteOfSuccessor()], [EXIT.usage, "south"]);
  assertEquals((await fleet.store.get("Device", "d1"))?.spec.retired, undefined);
  const preview = await runLine(fleet, "device replace d1 d2 --dry-run");
  assertStringIncludes(preview.out, "would retire d1, relabel d2 from site=south to site=north, and remove containers");
  const { code } = await runLine(fleet, "device replace d1 d2 --yes");
  assertEquals([code, await siteOfSuccessor()], [EXIT.ok, "north"]);
  assertEquals((await runLine(fleet, "device replace d1 d2")).code, EXIT.ok);
});

Deno.test("replace asks once about such a label, also if only the successor's reports show a deployment", async () => {
  const { fleet, siteOfSuccessor } = await openSites();
  await fleet.deployment("web", { allowedGroups: ["from-a-bucket"] });
  const deploymentId = await fleet.uidOf("web");
  const status = { schema: 1, deviceId: "d2", deploymentId, phase: "ready", containers: [] };
  const times = { since: ago(0), updatedAt: ago(0) };
  await fleet.reportAt(BUCKETS.deploymentStatus, `d2.${deploymentId}`, { ...status, ...times }, 0);
  for (const [answer, site] of [[false, "south"], [true, "north"]] as const) {
    const terminal = new MemoryTerminal();
    terminal.answer = answer;
    await runLine(fleet, "device replace d1 d2", { terminal });
    assertEquals([terminal.questions.length, await siteOfSuccessor()], [1, site]);
    assertStringIncludes(terminal.questions.join(), "relabel d2 from site=south to site=north");
  }
});

Deno.test("replace needs no --yes if the successor runs nothing, has never reported, or only gains labels", async () => {
  const { fleet } = await openSites();
  await fleet.deployment("web", { targetSelector: { matchLabels: { site: "north" } } });
  assertEquals((await runLine(fleet, "device replace d1 d2")).code, EXIT.ok);
  await fleet.deployment("everywhere");
  await fleet.device("d3", ["edge"], sampleDeviceStatus(), { site: "north" });
  assertEquals((await runLine(fleet, "device replace d2 d3")).code, EXIT.ok);
  await fleet.device("d4", ["edge"], undefined, { site: "stock" });
  assertEquals((await runLine(fleet, "device replace d3 d4")).code, EXIT.ok);
});

Deno.test("replace says that it retires the old device, but a script needs no --yes for that", async () => {
  const { fleet } = await openSites();
  await fleet.device("d3", ["edge"], sampleDeviceStatus(), { site: "north", floor: "1" });
  await fleet.deployment("web");
  const terminal = Object.assign(new MemoryTerminal(), { answer: false });
  await runLine(fleet, "device replace d1 d3", { terminal });
  assertStringIncludes(terminal.questions.join(), "This would retire d1, and remove containers from 1 device");
  assertEquals((await runLine(fleet, "device replace d1 d3")).code, EXIT.ok);
});

Deno.test("replace gives the order of a move before it asks, if the old device has named volumes", async () => {
  const { fleet, run } = await open();
  await fleet.deployment("web");
  assertNotMatch((await run("device replace d1 d9 --dry-run")).err, /does not move/);

  const volumes = [{ type: "named" as const, source: "data", target: "/data" }];
  await fleet.deployment("shop", {
    podmanV0: { containers: [{ name: "db", image: "registry.example/db:1", volumes }] },
  });
  const terminal = Object.assign(new MemoryTerminal(), { answer: false });
  await runLine(fleet, "device replace d1 d9", { terminal });
  assertStringIncludes(
    terminal.stderr,
    [
      "the data of shop does not move to d9 by itself, and d9 is not on hold, so it will start without that data. " +
      "Revoking d1 ends all access to its data, so move the data in this order:",
      "fleetctl device hold d9 --reason move",
      "fleetctl device replace d1 d9",
      "fleetctl volume export d1 shop -o shop.tgz",
      "fleetctl volume import d9 -f shop.tgz",
      "fleetctl device unhold d9",
      "fleetctl device revoke d1\n",
    ].join("\n  "),
  );

  await fleet.device("d9", []);
  await run("device hold d9 --reason move");
  assertStringIncludes((await run("device replace d1 d9")).err, "does not move to d9 by itself. Revoking");
});
