import { assertEquals, assertRejects } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { OPERATOR_INFO_KEY } from "../../contracts/resources/operator_info.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import { deleteCommand } from "../commands/resources/delete.ts";
import { changeRolloutCommand, type RolloutChange } from "../commands/rollouts/rollout_commands.ts";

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

async function remove(fleet: MemoryFleet, kind: ResourceKind, name: string, asked: Asked = {}) {
  const terminal = terminalOf(asked);
  const { dryRun = false, yes = false } = asked;
  const invocation = { kind, names: [name], ignoreNotFound: false, dryRun, yes } as const;
  await deleteCommand(invocation, { fleet: fleet.access, terminal });
  return terminal;
}

Deno.test("deleting a release asks first if another release would take over", async () => {
  const fleet = await openFleet();
  const error = await assertRejects(() => remove(fleet, "AgentRelease", "newest", { answer: false }), FleetError);
  assertEquals([error.code, (await fleet.store.list("AgentRelease")).length], ["E_NOT_CONFIRMED", 2]);
  const { questions } = await remove(fleet, "AgentRelease", "newest", { answer: true });
  assertEquals(questions, ["Delete agentrelease/newest? This would downgrade the agent on 2 devices."]);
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
  const said = async (kind: ResourceKind, name: string) => (await remove(fleet, kind, name, { dryRun: true })).stdout;
  assertEquals(
    [await said("FleetDeployment", "web"), await said("Device", "d1"), await said("AgentRelease", "newest")],
    [
      `Delete fleetdeployment/web (dry run): this would remove containers from 1 device\n`,
      `Delete device/d1 (dry run): this would remove containers from 1 device\n`,
      `Delete agentrelease/newest (dry run): this would downgrade the agent on 2 devices\n` +
      "  agentrelease/earlier: no canaries, so the first wave soaks: 2 devices\n",
    ],
  );
  assertEquals([(await fleet.store.list("Device")).length, (await fleet.store.list("AgentRelease")).length], [2, 2]);
});

Deno.test("a preview names its source of groups only if the operator may have another", async () => {
  const fleet = await openFleet();
  const warning = async (groupSource?: string) => {
    await fleet.reportAt(BUCKETS.resources, OPERATOR_INFO_KEY, { version: "0.2.0", form: "script", groupSource }, 0);
    const { stderr } = await remove(fleet, "Device", "d1", { dryRun: true });
    return /from Device.spec.groups, but (.*)/.exec(stderr)?.[1];
  };
  assertEquals(await warning("device-spec"), undefined);
  assertEquals(await warning("bucket"), "the operator reads them from a bucket");
  assertEquals(await warning(), "the operator may read them from a bucket");
});

Deno.test("resume and retry say how many devices would upgrade", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("r", { paused: true });
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  const change = async (what: RolloutChange) => {
    const terminal = terminalOf({ answer: true });
    const invocation = {
      kind: "AgentRelease" as const,
      change: what,
      names: ["r"],
      dryRun: false,
      yes: false,
    };
    await changeRolloutCommand(invocation, { fleet: fleet.access, terminal });
    return terminal.questions;
  };
  assertEquals(await change("retry"), []);
  assertEquals(await change("resume"), ["Resume agentrelease/r? This would start an upgrade on 1 device."]);
  assertEquals(await change("pause"), []);
});

Deno.test("a dry run reports a mistyped name, as the real command does", async () => {
  const fleet = await openFleet();
  for (const command of ["delete release", "release retry", "release resume"]) {
    const { code, err } = await runLine(fleet, `${command} mistyped --dry-run`);
    assertEquals([code, err], [3, 'fleetctl: release "mistyped" not found\n']);
  }
  assertEquals((await runLine(fleet, "delete release mistyped --dry-run --ignore-not-found")).code, 0);
});
