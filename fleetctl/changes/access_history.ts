/**
 * Puts changes of access rules into the fleet's history. No record has a token or its digest.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { brokerClock } from "../../fleet/access/broker_clock.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import { storeAction } from "../../fleet/history/actions.ts";
import type { Action } from "../../fleet/ports/fleet_access.ts";
import { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { readRules } from "../nats/backup/suspended_rules.ts";
import { note } from "../render/terminal.ts";
import type { CommandRunner } from "../runner.ts";

/** Records a change without opening the resource store, which may be unreachable. */
export async function recordRuleChange(
  core: BusCore,
  runner: CommandRunner,
  change: Omit<Action, "kind">,
): Promise<void> {
  const [bus, author] = [new NatsBus(core), runner.settings && runner.author(runner.settings)];
  try {
    if (author) await storeAction(bus, author, { ...change, kind: "access-rule" }, (await brokerClock(bus))());
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(runner.world.terminal, `warning: the history will not show this change: ${error.message}`);
  }
}

/** Names the suspended rules to the user and in the history. One record covers all, as there can be thousands. */
export async function reportSuspension(core: BusCore, runner: CommandRunner): Promise<void> {
  const names = (await readRules(core)).filter(({ state }) => state === "suspended").map(({ name }) => name);
  if (names.length === 0) return;
  const rules = counted(names.length, "access rule");
  await note(runner.world.terminal, `suspended ${rules} until 'fleetctl access confirm NAME': ${someNames(names)}`);
  await recordRuleChange(core, runner, { name: someNames(names), action: "Suspended" });
}
