import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/errors.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../tests/fakes/memory_fleet.ts";
import { MemoryTerminal } from "../../tests/fakes/memory_terminal.ts";
import { changeReleaseCommand } from "../commands/change_release_command.ts";
import { deleteCommand } from "../commands/delete_command.ts";
import type { Invocation, ReleaseChange } from "../invocation.ts";
import type { FleetctlKind } from "../manifest/manifest_input.ts";

interface Asked {
  /** What a person answers; null without a terminal. */
  readonly answer?: boolean | null;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

/** Two devices at 1.2.0, which two releases place, and a deployment on one of them. */
async function openFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.release("newest", { version: "1.2.0", priority: 1 });
  await fleet.release("earlier", { version: "1.1.0" });
  for (const name of ["d1", "d2"]) await fleet.device(name, ["edge"], sampleDeviceStatus({ agentVersion: "1.2.0" }));
  await fleet.deployment("web", { targetSelector: { matchLabels: { "device-id": "d1" } } });
  return fleet;
}

function terminalOf({ answer = null }: Asked): MemoryTerminal {
  const terminal = new MemoryTerminal();
  terminal.answer = answer;
  return terminal;
}

async function remove(fleet: MemoryFleet, kind: FleetctlKind, name: string, asked: Asked = {}) {
  const terminal = terminalOf(asked);
  const { dryRun = false, yes = false } = asked;
  const invocation = { command: "delete", kind, names: [name], ignoreNotFound: false, dryRun, yes } as const;
  await deleteCommand(invocation, { fleet: fleet.access, terminal });
  return terminal;
}

Deno.test("whoever deletes a release is told that another one takes its devices over", async () => {
  const fleet = await openFleet();
  const error = await assertRejects(() => remove(fleet, "AgentRelease", "newest", { answer: false }), FleetError);
  assertEquals([error.code, (await fleet.store.list("AgentRelease")).length], ["E_NOT_CONFIRMED", 2]);
  const { questions } = await remove(fleet, "AgentRelease", "newest", { answer: true });
  assertEquals(questions, ["Delete agentrelease/newest? This would start an upgrade on 2 devices."]);
  assertEquals((await fleet.store.list("AgentRelease")).map(({ metadata }) => metadata.name), ["earlier"]);
});

Deno.test("nobody is asked without a terminal, with --yes, or where no device changes", async () => {
  const fleet = await openFleet();
  assertEquals((await remove(fleet, "AgentRelease", "earlier", { answer: false })).questions, []);
  assertEquals((await remove(fleet, "FleetDeployment", "web", { answer: false, yes: true })).questions, []);
  assertEquals((await remove(fleet, "AgentRelease", "newest")).questions, []);
  assertEquals([await fleet.store.list("AgentRelease"), await fleet.store.list("FleetDeployment")], [[], []]);
});

Deno.test("a dry run says what a deletion would do, and deletes nothing", async () => {
  const fleet = await openFleet();
  const said = async (kind: FleetctlKind, name: string) => (await remove(fleet, kind, name, { dryRun: true })).stdout;
  const groups = "(dry run): by the groups of Device.spec.groups, this would start";
  assertEquals(
    [await said("FleetDeployment", "web"), await said("Device", "d1"), await said("AgentRelease", "newest")],
    [
      `Delete fleetdeployment/web ${groups} no upgrade, and change containers on 1 device\n`,
      `Delete device/d1 ${groups} no upgrade, and change containers on 1 device\n`,
      `Delete agentrelease/newest ${groups} an upgrade on 2 devices\n`,
    ],
  );
  assertEquals([(await fleet.store.list("Device")).length, (await fleet.store.list("AgentRelease")).length], [2, 2]);
});

Deno.test("a release that is resumed or retried says on how many devices it begins", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("r", { paused: true });
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  const change = async (what: ReleaseChange) => {
    const terminal = terminalOf({ answer: true });
    const invocation: Extract<Invocation, { command: "change-release" }> = {
      command: "change-release",
      change: what,
      names: ["r"],
      dryRun: false,
      yes: false,
    };
    await changeReleaseCommand(invocation, { fleet: fleet.access, terminal });
    return terminal.questions;
  };
  assertEquals(await change("retry"), []);
  assertEquals(await change("resume"), ["Resume agentrelease/r? This would start an upgrade on 1 device."]);
  assertEquals(await change("pause"), []);
});
