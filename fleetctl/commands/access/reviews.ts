/**
 * `fleetctl access revoke|delete|confirm`, which ask before they act.
 *
 * @module
 */
import type { AccessRule } from "../../../contracts/access/access_rule.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import {
  confirmRule,
  deleteRule,
  type FoundRule,
  revokeRule,
  type RuleEdit,
} from "../../../fleet/access_rules/rule_changes.ts";
import { counted, someNames } from "../../../fleet/display/format.ts";
import { printable } from "../../../lib/printable.ts";
import { type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { EXIT } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import { change, grantText, type Session } from "./session.ts";

const REVOKE_HELP = `
The rule stays as a record, and its person or program gets nothing until you add the name again.

Examples:
  fleetctl access revoke stock-report`;

const DELETE_HELP = `
A person without a rule gets all pages and devices, unless dashboard.json has requireAccessRules.

Examples:
  fleetctl access revoke stock-report
  fleetctl access delete stock-report`;

const CONFIRM_HELP = `
A restore, and 'fleetctl nats resume' after a snapshot, suspend all rules. Unless the restore found the current
rules on the server, a rule is as it was then: confirming it brings back a token that was revoked or rotated since.
Revoke such a rule again, or rotate it with --overlap 0 before you confirm it.

Examples:
  fleetctl access confirm ana@example.com stock-report`;

/** A command that takes several names, and asks before it acts. */
interface Review {
  readonly description: string;
  readonly help: string;
  readonly verb: string;
  /** What the history calls the change. */
  readonly done: string;
  readonly decide: (found: FoundRule, edit: RuleEdit) => AccessRule | null;
  /** Completes "This would …". */
  readonly effect: (rules: readonly AccessRule[]) => string;
  /** What a script must learn too, although it is not asked. */
  readonly warning?: (rule: AccessRule) => string | undefined;
}

export const isPerson = ({ holder }: AccessRule) => holder === "person";
export const FREED = "all pages and devices, unless dashboard.json has requireAccessRules";

export const REVIEWED: Readonly<Record<string, Review>> = {
  revoke: {
    description: "end the access of a person or a program at once",
    help: REVOKE_HELP,
    verb: "Revoke",
    done: "Revoked",
    decide: revokeRule,
    effect: () => "lock them out of the team's dashboard and its API at once",
  },
  delete: {
    description: "forget a revoked rule",
    help: DELETE_HELP,
    verb: "Delete",
    done: "Deleted",
    decide: deleteRule,
    effect: (rules) =>
      rules.some(isPerson)
        ? `give ${someNames(rules.filter(isPerson).map(({ name }) => name))} ${FREED}`
        : `remove ${counted(rules.length, "revoked rule")}, whose tokens stay refused`,
    warning: (rule) => isPerson(rule) ? `${rule.name} now gets ${FREED}` : undefined,
  },
  confirm: {
    description: "trust rules again after a restore or a snapshot",
    help: CONFIRM_HELP,
    verb: "Confirm",
    done: "Confirmed",
    decide: confirmRule,
    effect: () => "bring back this access, even a token that was revoked or rotated after the backup or snapshot",
    warning: ({ name, tokens: [oldest] }) =>
      oldest && `${name}'s token of ${oldest.createdAt} counts again; if you had revoked or rotated it, do so again`,
  },
};

export async function reviewedCommand(
  names: readonly string[],
  { decide, done, effect, verb, warning }: Review,
  options: ChangeOptions,
  session: Session,
): Promise<void> {
  const { editOf, runner, store } = session;
  const { terminal } = runner.world;
  const print = (name: string, outcome: string) => terminal.out(`access/${printable(name)} ${outcome}\n`);
  const rules: AccessRule[] = [];
  for (const name of names) {
    const found = await store.find(name);
    try {
      const next = decide(found, editOf(name));
      const shown = found === "unreadable" ? next : found;
      if (next === found) await print(name, "unchanged");
      else if (shown !== null) rules.push(shown);
    } catch (error) {
      // A mistyped name must not keep the other rules from being revoked.
      if (!isFleetError(error)) throw error;
      await note(terminal, error.message);
      runner.exitCode = error.code === "E_NOT_FOUND" ? EXIT.notFound : EXIT.conflict;
    }
  }
  if (rules.length === 0) return;
  const action = `${verb} ${someNames(rules.map(({ name }) => `access/${printable(name)}`))}`;
  const details = rules.map((rule) => printable(`${rule.name}: ${grantText(rule)}; last changed ${rule.changedAt}`));
  await reviewConsequence({ action, details, effect: printable(effect(rules)) }, options, terminal);
  if (options.dryRun) return;
  for (const rule of rules) {
    const { hasChanged } = await change(rule.name, done, decide, session);
    await print(rule.name, hasChanged ? done.toLowerCase() : "unchanged");
    const text = warning?.(rule);
    if (text !== undefined) await note(terminal, `warning: ${text}`);
  }
}
