/**
 * `fleetctl device reboot`
 *
 * @module
 */
import type { Command } from "commander";
import { type Device, DEVICE_ID_LABEL } from "../../../contracts/membership/device_resource.ts";
import { allowedGroups } from "../../../contracts/resources/placement.ts";
import type { TaskRunSpec } from "../../../contracts/tasks/task_run.ts";
import { counted, someNames } from "../../../fleet/display/format.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { REBOOT_DEADLINE_S, rebootObstacle } from "../../../fleet/tasks/reboot.ts";
import { printable } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { collect, decodeArgument, parseResourceName } from "../../arguments.ts";
import { runBatch } from "../../changes/batch.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { reportNotFound } from "../listing.ts";
import { createTask } from "../tasks/task.ts";
import { startingAs } from "../../../fleet/tasks/starter.ts";

const HELP = `
Examples:
  fleetctl device reboot till-7
  fleetctl device reboot till-7 till-8 --yes
  fleetctl task run reboot-lab --group production -l site=lab --reboot    a group, canaries first

Each device gets a task of its own, with a deadline of 15 minutes. A device reboots at most once, and waits
for an agent or system upgrade to end first. fleetctl refuses to reboot a device that is offline or on hold,
but still reboots the other devices that you name.`;

interface RebootOptions extends ChangeOptions {
  readonly names: readonly string[];
  readonly group?: string[];
}

export function addReboot(device: Command, runner: CommandRunner): void {
  const reboot = device.command("reboot").description("reboot devices now").argument("<names...>", "device names")
    .option(
      "--group <group>",
      "a group that the devices are in; needed only if the operator's groups.source is not device-spec; repeatable",
      collect,
    );
  addChangeOptions(reboot).addHelpText("after", HELP).action(
    (given: string[], options: Omit<RebootOptions, "names">) => {
      if (options.group !== undefined) decodeArgument(reboot, () => allowedGroups(options.group, "--group"));
      const names = given.map((name) => parseResourceName(device, "Device", name));
      return runner.runConnected(rebootCommand, { ...options, names });
    },
  );
}

async function rebootCommand(options: RebootOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const groupsOf = ({ spec }: Device) => options.group ?? spec.groups;
  const obstacleOf = (device: Device) =>
    rebootObstacle(device, fleet.nowMs()) ??
      (groupsOf(device).length === 0 ? "it is in no group, so no task can target it" : undefined);
  const devices: Device[] = [];
  let exitCode: ExitCode = EXIT.ok;
  await runBatch({
    what: "reading devices",
    items: [...new Set(options.names)],
    run: (name) => fleet.store.get("Device", name),
    done: async (name, device) => {
      if (device === null) return void (exitCode = await reportNotFound("Device", name, context));
      const obstacle = obstacleOf(device);
      if (obstacle === undefined) return void devices.push(device);
      await note(terminal, printable(`Cannot reboot ${name}: ${obstacle}`));
      exitCode = device.status?.liveness === "Online" ? EXIT.error : EXIT.unreachable;
    },
  }, context);
  if (devices.length === 0) return exitCode;

  // The random part gives different task names to two reboots that are requested in the same minute.
  const minute = new Date(fleet.nowMs()).toISOString().slice(0, 16).replaceAll(/\D/g, "");
  const suffix = `${minute}-${crypto.randomUUID().slice(0, 4)}`;
  const tasks = devices.map((device) => ({
    name: `reboot-${device.metadata.name}-${suffix}`,
    spec: rebootSpec(device.metadata.name, groupsOf(device)),
  }));
  const action = `Reboot ${someNames(devices.map(({ metadata }) => metadata.name))}`;
  const effect = `stop the containers of ${counted(devices.length, "device")} until the reboot is over`;
  await reviewConsequence({ action, effect }, options, terminal);
  if (options.dryRun) return exitCode;

  await runBatch({
    what: "starting reboots",
    items: tasks,
    run: ({ name, spec }) => createTask(startingAs(context.author, fleet.store), name, spec),
    done: ({ name }) => terminal.out(`${qualifiedName("TaskRun", name)} created\n`),
  }, context);
  const follow = tasks.length === 1
    ? shell`fleetctl wait task/${tasks[0]?.name} --for condition=Complete`
    : "fleetctl watch tasks";
  await note(terminal, `follow it with: ${follow}`);
  return exitCode;
}

function rebootSpec(deviceId: string, groups: readonly string[]): TaskRunSpec {
  return {
    allowedGroups: [...groups],
    targetSelector: { matchLabels: { [DEVICE_ID_LABEL]: deviceId } },
    deadlineSeconds: REBOOT_DEADLINE_S,
    rebootV1: {},
  };
}
