/**
 * Decides what each `fleetctl access` command makes of a rule. A decision that changes nothing returns the rule that it
 * was given.
 *
 * @module
 */
import { ACCESS_RULE_SCHEMA, type AccessRule } from "../../contracts/access/access_rule.ts";
import { defined } from "../../contracts/core/defined.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { shell } from "../../lib/shell_command.ts";

/** What is stored under a name. */
export type FoundRule = AccessRule | "unreadable" | null;
export type StoredToken = AccessRule["tokens"][number];
/** The devices that a rule covers. */
export type RuleScope = Pick<AccessRule, "allDevices" | "selectors">;
/** The name of the rule to change, and who changes it when. */
export type RuleEdit = Pick<AccessRule, "name" | "author" | "changedAt">;

function refusal(verb: string, name: string, why: string, code: "E_STATE" | "E_NOT_FOUND" = "E_STATE"): FleetError {
  return new FleetError(`Cannot ${verb} access/${name}: ${why}`, { code });
}

function existing(found: FoundRule, verb: string, name: string): NonNullable<FoundRule> {
  if (found !== null) return found;
  throw refusal(verb, name, "there is no such rule; 'fleetctl access list' shows the names", "E_NOT_FOUND");
}

function readable(found: FoundRule, verb: string, name: string): AccessRule {
  const rule = existing(found, verb, name);
  if (rule !== "unreadable") return rule;
  throw refusal(verb, name, "its rule is unreadable; use a newer fleetctl, or revoke it and add it again");
}

function unrevoked(found: FoundRule, verb: string, name: string): AccessRule {
  const rule = readable(found, verb, name);
  if (rule.state !== "revoked") return rule;
  throw refusal(verb, name, "it is revoked; 'fleetctl access add' gives the name a new rule");
}

function edited(rule: AccessRule, { author, changedAt }: RuleEdit, changes: Partial<AccessRule>): AccessRule {
  return { ...rule, ...changes, author, changedAt };
}

/** Makes a new rule. It may take the place of a revoked one, whose tokens it forgets. */
export function addRule(
  found: FoundRule,
  edit: RuleEdit,
  granted: RuleScope & Pick<AccessRule, "holder" | "role" | "tokens">,
): AccessRule {
  const { name } = edit;
  const earlier = found && readable(found, "add", name);
  if (earlier !== null && earlier.state !== "revoked") {
    throw refusal("add", name, "it exists; 'fleetctl access set' changes its role or devices");
  }
  // A program's rule would erase the record that shuts the person out.
  if (earlier?.holder === "person" && granted.holder === "program") {
    throw refusal("add", name, "it is a person's revoked rule; add --person, or choose another name");
  }
  return { schema: ACCESS_RULE_SCHEMA, ...edit, ...granted, state: "active" };
}

/** Changes a rule's role or devices, and keeps its tokens and its state. */
export function setRule(
  found: FoundRule,
  edit: RuleEdit,
  { role, scope }: { readonly role?: AccessRule["role"] | undefined; readonly scope?: RuleScope | undefined },
): AccessRule {
  const rule = unrevoked(found, "change", edit.name);
  const { allDevices, selectors } = scope ?? rule;
  return defined({ ...edited(rule, edit, { role: role ?? rule.role, selectors }), allDevices });
}

/** Makes the stored form of a token that is valid for `lifetimeMs` from `createdAt`. */
export function storedToken(sha256: string, createdAt: string, lifetimeMs: number): StoredToken {
  return { sha256, createdAt, expiresAt: new Date(Date.parse(createdAt) + lifetimeMs).toISOString() };
}

export function lifetimeMsOf({ createdAt, expiresAt }: StoredToken): number {
  return Date.parse(expiresAt) - Date.parse(createdAt);
}

function withToken(found: FoundRule, name: string): { rule: AccessRule; current: StoredToken } {
  const rule = unrevoked(found, "rotate", name);
  const current = rule.tokens.at(-1);
  if (current === undefined) throw refusal("rotate", name, "a person has no token");
  return { rule, current };
}

interface Rotation {
  /** The digest of the new token. */
  readonly sha256: string;
  /** Default: the lifetime of the current token. */
  readonly lifetimeMs?: number | undefined;
  /** How long the current token stays valid at most. */
  readonly overlapMs: number;
  /** Whether to replace the token that the last rotation has made, and leave the one before it as it is. */
  readonly replaceNew?: boolean | undefined;
}

/** Gives a program a new token. The current token never lives longer for it. */
export function rotateToken(found: FoundRule, edit: RuleEdit, rotation: Rotation): AccessRule {
  const { lifetimeMs, overlapMs, replaceNew, sha256 } = rotation;
  const { current, rule } = withToken(found, edit.name);
  const nowMs = Date.parse(edit.changedAt);
  const fresh = storedToken(sha256, edit.changedAt, lifetimeMs ?? lifetimeMsOf(current));
  const previous = rule.tokens.find((token) => token !== current && Date.parse(token.expiresAt) > nowMs);
  if (replaceNew) {
    if (previous !== undefined) return edited(rule, edit, { tokens: [previous, fresh] });
    throw refusal("rotate", edit.name, "it has no old token that is still valid; leave out --replace-new");
  }
  if (overlapMs === 0) return edited(rule, edit, { tokens: [fresh] });
  // There is no room for a third token, and the program may still be using the oldest.
  if (previous !== undefined) {
    const rotate = shell`fleetctl access rotate ${rule.name}`;
    const ways = `if the new token is lost, run '${rotate} --replace-new'; ` +
      `if the program already uses it, end the old one with '${rotate} --finish'`;
    throw refusal("rotate", edit.name, `its old token is still valid; ${ways}`);
  }
  const expiresAt = new Date(Math.min(Date.parse(current.expiresAt), nowMs + overlapMs)).toISOString();
  return edited(rule, edit, { tokens: [{ ...current, expiresAt }, fresh] });
}

/** Ends the token that the last rotation has replaced. */
export function finishRotation(found: FoundRule, edit: RuleEdit): AccessRule {
  const { current, rule } = withToken(found, edit.name);
  return rule.tokens.length === 1 ? rule : edited(rule, edit, { tokens: [current] });
}

/** Revokes a rule. An unreadable one becomes a person's, because that record shuts out both a person and a program. */
export function revokeRule(found: FoundRule, edit: RuleEdit): AccessRule {
  const rule = existing(found, "revoke", edit.name);
  if (rule !== "unreadable") return rule.state === "revoked" ? rule : edited(rule, edit, { state: "revoked" });
  const nothing = { holder: "person", role: "reader", state: "revoked" } as const;
  return { schema: ACCESS_RULE_SCHEMA, ...edit, ...nothing, selectors: [], tokens: [] };
}

/** Deletes a rule. It must be revoked, so that nobody who means to shut a person out frees them instead. */
export function deleteRule(found: FoundRule, { name }: RuleEdit): null {
  const rule = existing(found, "delete", name);
  if (rule !== "unreadable" && rule.state === "revoked") return null;
  throw refusal("delete", name, "only a revoked rule can be deleted; 'fleetctl access revoke' ends the access");
}

/** Suspends an active rule. Its author and time stay, because they help to decide whether to confirm it. */
export function suspendRule<T extends FoundRule>(found: T): T | AccessRule {
  const rule: FoundRule = found;
  return rule !== null && rule !== "unreadable" && rule.state === "active" ? { ...rule, state: "suspended" } : found;
}

export function confirmRule(found: FoundRule, edit: RuleEdit): AccessRule {
  const rule = unrevoked(found, "confirm", edit.name);
  return rule.state === "active" ? rule : edited(rule, edit, { state: "active" });
}
