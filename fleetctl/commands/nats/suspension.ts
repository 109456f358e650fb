/**
 * Tells of the access rules that `fleetctl nats restore` or `fleetctl nats resume` has suspended.
 *
 * @module
 */
import { counted, someNames } from "../../../fleet/display/format.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { readRules } from "../../nats/backup/suspended_rules.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";

/** Names the suspended rules to the user and in the history. One record covers all, as there can be thousands. */
export async function reportSuspension(core: BusCore, runner: CommandRunner): Promise<void> {
  const names = (await readRules(core)).filter(({ state }) => state === "suspended").map(({ name }) => name);
  if (names.length === 0) return;
  const rules = counted(names.length, "access rule");
  await note(runner.world.terminal, `suspended ${rules} until 'fleetctl access confirm NAME': ${someNames(names)}`);
  await runner.recordOn(core, { kind: "access-rule", name: someNames(names), action: "Suspended" });
}
