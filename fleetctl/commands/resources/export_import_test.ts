import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { activateStore } from "../../../fleet/access/open_store.ts";
import { kubernetesStore } from "../../../fleet/ports/resource_store.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { EXIT } from "../../errors.ts";
import type { FleetctlWorld } from "../../runner.ts";

async function exported() {
  const source = await MemoryFleet.open();
  await source.device("d1", ["edge"]);
  await source.release("stable");
  await source.deployment("web");
  const target = await MemoryFleet.open();
  const run = (line: string, text: string, changes: Partial<FleetctlWorld> = {}) =>
    runLine(target, `${line} -f -`, { readInput: async () => new TextEncoder().encode(text), ...changes });
  return { source, target, run, file: (await runLine(source, "export")).out };
}

Deno.test("an import gives the same export, and repeating it writes nothing", async () => {
  const { file, run, target } = await exported();
  await target.deployment("web", { allowedGroups: ["stale"] });
  assertStringIncludes((await run("import", `\ufeff${file.replaceAll("\n", "\r\n")}`)).out, "1 deployment imported");
  assertEquals((await runLine(target, "export")).out, file);
  const stored = () => Promise.all([target.store.list("Device"), target.store.list("FleetDeployment")]);
  const before = await stored();
  await run("import", file);
  assertEquals(await stored(), before);
});

Deno.test("import deletes what the file lacks only with --prune, and nothing in a dry run", async () => {
  const { file, run, target } = await exported();
  await target.deployment("old");
  const { code, err } = await run("import", file);
  assertEquals(code, EXIT.conflict);
  assertStringIncludes(err, "(fleetdeployment/old); pass --prune");
  assertStringIncludes((await run("import --prune --dry-run", file)).out, "fleetdeployment/old would be deleted");
  assertEquals((await runLine(target, "get deployments -o name")).out, "fleetdeployment/old\n");
  await run("import --prune", file);
  assertEquals((await runLine(target, "get deployments -o name")).out, "fleetdeployment/web\n");
});

Deno.test("import treats a stored resource that it cannot read like any other that the file lacks", async () => {
  const { file, run, target } = await exported();
  await target.reportAt(BUCKETS.resources, "fleetdeployment.broken", {}, 0);
  assertStringIncludes((await run("import", file)).err, "(fleetdeployment/broken); pass --prune");
  assertStringIncludes((await run("import --prune", file)).out, "fleetdeployment/broken deleted");
  assertEquals((await runLine(target, "export")).out, file);
});

Deno.test("an import that fails says how far it got, and the same command finishes it", async () => {
  const { file, run, target } = await exported();
  await target.deployment("old");
  const create = target.store.create.bind(target.store);
  target.store.create = (kind, input) =>
    input.name === "web" ? Promise.reject(new FleetError("Cannot", { code: "E_BUS_TIMEOUT" })) : create(kind, input);
  const { code, err } = await run("import --prune", file);
  assertEquals(code, EXIT.unreachable);
  const progress = "2 of 3 resources were imported and 1 of 1 deleted";
  assertStringIncludes(err, `${progress} before the error; run the same command again to continue`);
  target.store.create = create;
  assertEquals((await run("import --prune", file)).code, EXIT.ok);
  assertEquals((await runLine(target, "export")).out, file);
});

for (const [line, count] of [["1 device imported", 1], ["1 deployment imported", 3]] as const) {
  Deno.test(`a move that is interrupted after "${line}" says how far it got, and hands nothing over`, async () => {
    const { file, run, target } = await exported();
    const [terminal, stop] = [new MemoryTerminal(), new AbortController()];
    const out = terminal.out.bind(terminal);
    terminal.out = (text) => {
      if (text.includes(line)) stop.abort(new Error("stopped"));
      return out(text);
    };
    let isMoved = false;
    const openFleet = async () => ({
      ...target.access,
      activeStore: kubernetesStore("production"),
      activateStore: async () => void (isMoved = true),
      close: async () => {},
    });
    await assertRejects(() => run("import", file, { openFleet, signal: stop.signal, terminal }), Error, "stopped");
    const advice = "run the same command again to finish the move";
    assertStringIncludes(terminal.stderr, `${count} of 3 resources were imported before the interrupt; ${advice}`);
    assertEquals(isMoved, false);
  });
}

Deno.test("import refuses a damaged file before it writes anything", async () => {
  const { file, run, target } = await exported();
  const cases = [
    [file.slice(0, -4), "it is cut off"],
    [file.replace('"FleetDeployment"', '"TaskRun"'), "items[2].kind: "],
    [file.replace("web/", "web/x"), "items[2].metadata.annotations.fleet.nationtech.io/identity: "],
    [file.replace("web/", "other/"), "lacks the identity"],
    [file.replace(/\n.*/, "$&$&"), "it has device/d1 twice"],
  ] as const;
  for (const [text, problem] of cases) {
    const { code, err } = await run("import", text);
    assertEquals(code, EXIT.badDocument);
    assertStringIncludes(err, problem);
  }
  assertEquals(await target.store.list("Device"), []);
});

Deno.test("export warns of an active task, and prints nothing if a resource is unreadable", async () => {
  const { source } = await exported();
  await source.store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  assertStringIncludes((await runLine(source, "export")).err, "taskrun/upgrade has not ended");
  await source.reportAt(BUCKETS.resources, "fleetdeployment.broken", {}, 0);
  const { code, out } = await runLine(source, "export");
  assertEquals([code, out], [EXIT.error, ""]);
});

Deno.test("export prints an empty fleet, but fails on a store that has lost its devices or is not in use", async () => {
  const fleet = await MemoryFleet.open();
  const refusal = async () => {
    const { code, err, out } = await runLine(fleet, "export");
    assertEquals([code, out, (await runLine(fleet, "export --force")).code], [EXIT.conflict, "", EXIT.ok]);
    return err;
  };
  assertEquals(JSON.parse((await runLine(fleet, "export")).out).items, []);
  await fleet.report(BUCKETS.deviceInfo, "d1", {}, 60_000);
  assertStringIncludes(await refusal(), "the store lacks 1 device (d1)");
  await activateStore(fleet.bus, kubernetesStore("production"));
  assertStringIncludes(await refusal(), "the fleet is in the Kubernetes namespace production");
});

Deno.test("apply keeps an exported identity, but a renamed copy gets its own", async () => {
  const { file, run, source, target } = await exported();
  await run("apply", file);
  await run("apply", file.replace('"name":"web"', '"name":"copy"'));
  const uids = (await target.store.list("FleetDeployment")).map(({ metadata }) => resourceIdentity(metadata).uid);
  assertEquals(uids, [await target.uidOf("copy"), await source.uidOf("web")]);
});

Deno.test("import --keep keeps a device that was enrolled after the export", async () => {
  const { file, run, target } = await exported();
  await target.device("d2", ["edge"]);
  assertStringIncludes((await run("import", file)).err, "or --keep to keep them");
  assertEquals((await run("import --keep --prune", file)).code, EXIT.usage);
  assertEquals((await run("import --keep", file)).code, EXIT.ok);
  assertEquals((await target.store.get("Device", "d2"))?.spec.groups, ["edge"]);
  assertEquals((await runLine(target, "get devices -o name")).out, "device/d1\ndevice/d2\n");
});

Deno.test("an export without devices succeeds, with a warning", async () => {
  const { source, target } = await exported();
  const { code, err } = await runLine(target, "export");
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "warning: the export has no devices. If the fleet had devices, its data is lost");
  assertEquals((await runLine(source, "export")).err, "");
});
