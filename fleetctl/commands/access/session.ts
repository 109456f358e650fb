/**
 * What the `access` commands share: their connection, and changing a rule with a record in the history.
 *
 * @module
 */
import type { AccessRule } from "../../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { FoundRule, RuleEdit, RuleScope } from "../../../fleet/access_rules/rule_changes.ts";
import { AccessRuleStore } from "../../../fleet/access_rules/rule_store.ts";
import { withDetail } from "../../../fleet/display/format.ts";
import { labelPairs } from "../../../fleet/resources/kind.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { printable } from "../../../lib/printable.ts";
import { HintedError } from "../../errors.ts";
import { sayAside } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";

export interface Session {
  readonly core: BusCore;
  readonly runner: CommandRunner;
  readonly store: AccessRuleStore;
  /** The broker's time, by which the dashboard judges a token's expiry too. */
  readonly nowMs: () => number;
  readonly editOf: (name: string) => RuleEdit;
}

export async function requireBucket(bus: NatsBus): Promise<void> {
  await bus.bucket(BUCKETS.accessRules).catch((error) => {
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    throw new HintedError(
      error,
      "run this version's 'install.sh --control-plane' or 'fleetctl nats init', and restart the operator",
    );
  });
}

/** Changes a rule, and records in the history that it has changed. */
export async function change<T extends AccessRule | null>(
  name: string,
  action: string,
  decide: (found: FoundRule, edit: RuleEdit) => T,
  { core, editOf, runner, store }: Session,
  detailOf: (rule: AccessRule, before: FoundRule) => string = (rule) => `${rule.holder}, ${briefGrantText(rule)}`,
): Promise<{ after: T; hasChanged: boolean }> {
  const { after, before } = await store.change(name, (found) => decide(found, editOf(name)));
  const rule = after ?? before;
  if (after !== before && rule !== null && rule !== "unreadable") {
    const detail = detailOf(rule, before);
    await runner.recordOn(core, { kind: "access-rule", name: rule.name, action, detail });
  }
  return { after, hasChanged: after !== before };
}

/** Prints a result to standard error, because standard output is for the token alone. */
export function tell({ runner }: Session, text: string): Promise<void> {
  return sayAside(runner.world.terminal, `${printable(text)}\n`);
}

/** Says what a rule grants, such as `reader on the devices with region=north and type=till, or with region=south`. */
export function grantText({ allDevices, role, selectors }: AccessRule): string {
  const alternatives = selectors.map((selector) => `with ${labelPairs(selector).join(" and ")}`).join(", or ");
  return `${role} on ${allDevices ? "all devices" : alternatives === "" ? "no device" : `the devices ${alternatives}`}`;
}

export function devicesText({ allDevices, selectors }: RuleScope): string {
  return allDevices ? "all" : selectors.map((one) => labelPairs(one)).join(" or ");
}

/** Says what a rule grants in few enough words for a table, such as `reader on region=north or region=south`. */
function briefGrantText(rule: AccessRule): string {
  return `${rule.role} on ${rule.allDevices ? "all devices" : devicesText(rule) || "no device"}`;
}

export function changeText(rule: AccessRule, before: FoundRule): string {
  const was = before === null || before === "unreadable" ? undefined : `was ${briefGrantText(before)}`;
  return withDetail(briefGrantText(rule), was);
}
