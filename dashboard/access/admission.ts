/**
 * Decides whom a team's dashboard admits, and to what. `gate.ts` gathers the facts, and acts on the decision.
 *
 * @module
 */
import type { AccessRule } from "../../contracts/access/access_rule.ts";
import { findApiToken } from "../../fleet/access_rules/api_tokens.ts";

/** What is stored under a rule's key. */
export type RuleLookup =
  | { readonly kind: "found"; readonly rule: AccessRule }
  /** `lost` means that the key had a rule, which is gone although nobody has deleted it. */
  | { readonly kind: "none" | "unreadable" | "lost" }
  /** The rules cannot be read now. The last listing may still show that the key has none. */
  | { readonly kind: "failed"; readonly hadNone: boolean };

export interface Refusal {
  readonly status: 401 | 403 | 503;
  readonly code: string;
  readonly message: string;
}

/** The states in which rules or labels may be out of date, so that no rule admits anybody. */
const OUTAGES = {
  disconnected: ["E_BUS_UNREACHABLE", "the dashboard has no contact with NATS, or with the store of the resources"],
  loading: ["E_NOT_READY", "the dashboard is still reading it"],
  wrongStore: ["E_NOT_READY", "the dashboard reads a store or namespace that the operator does not use"],
  restore: ["E_RESTORING", "a backup is being restored, until an administrator runs 'fleetctl nats resume'"],
  rewound: ["E_RESTORING", "its server has gone back in time, and waits for 'fleetctl nats resume'"],
  noRules: [
    "E_BUS_UNREACHABLE",
    "the dashboard cannot read the access rules from NATS; after an upgrade, run 'install.sh --control-plane' again",
  ],
} as const;
export type Outage = keyof typeof OUTAGES;

export interface RuleFacts {
  readonly lookup: RuleLookup;
  readonly outage: Outage | undefined;
}

export type Admission =
  | { readonly kind: "refused"; readonly refusal: Refusal }
  | { readonly kind: "ruled"; readonly rule: AccessRule };

function refused(status: Refusal["status"], code: string, message: string): Admission {
  return { kind: "refused", refusal: { status, code, message } };
}

function unavailable(outage: Outage): Admission {
  const [code, cause] = OUTAGES[outage];
  return refused(503, code, `Cannot show the fleet now: ${cause}`);
}

function byState(rule: AccessRule, status: Refusal["status"]): Admission {
  if (rule.state === "active") return { kind: "ruled", rule };
  const subject = `The access rule ${rule.name} is ${rule.state}`;
  return rule.state === "revoked"
    ? refused(status, "E_RULE_REVOKED", `${subject}; ask an administrator`)
    : refused(status, "E_RULE_SUSPENDED", `${subject} after a restore, until an administrator confirms it`);
}

/**
 * Decides on a request to the API. Only the holder of a matching token learns the state of its rule.
 *
 * @param facts Undefined if the request has no text that could be a token
 */
export function admitProgram(token: string, facts: RuleFacts | undefined, nowMs: number): Admission {
  if (facts === undefined) {
    return refused(401, "E_TOKEN", "Authorization: must be 'Bearer' and an API token from 'fleetctl access add'");
  }
  const { lookup, outage } = facts;
  if (outage !== undefined || lookup.kind === "failed") return unavailable(outage ?? "noRules");
  const rule = lookup.kind === "found" && lookup.rule.holder === "program" ? lookup.rule : undefined;
  const matched = rule && findApiToken(rule, token);
  if (rule === undefined || matched === undefined) {
    return refused(401, "E_TOKEN", "The API token is unknown; if it was replaced, use the new one");
  }
  if (rule.state !== "active" || nowMs < Date.parse(matched.expiresAt)) return byState(rule, 401);
  const cure = "an administrator replaces it with 'fleetctl access rotate'";
  return refused(401, "E_TOKEN_EXPIRED", `The API token expired at ${matched.expiresAt}; ${cure}`);
}

export interface PageRequest {
  /** Whether the request has one of our API tokens. */
  readonly hasToken: boolean;
  /** Why the request does not prove a person's name, if it does not. */
  readonly unproven: string | undefined;
  /** Undefined if the request names nobody. */
  readonly facts: RuleFacts | undefined;
  readonly requireAccessRules: boolean;
}

/**
 * Decides on a request for a page. A name restricts even if nothing proves it, because leaving it out would gain more.
 * `unruled` admits to the whole fleet, and needs evidence that the name has no rule.
 */
export function admitPerson(request: PageRequest): Admission | { readonly kind: "unruled" } {
  const { facts, hasToken, requireAccessRules, unproven } = request;
  const forbidden = (message: string) => refused(403, "E_FORBIDDEN", message);
  if (hasToken) return forbidden("An API token opens no page; use it under /api/v1");
  if (requireAccessRules && unproven !== undefined) return forbidden(`Cannot tell who you are, because ${unproven}`);
  const { lookup, outage }: RuleFacts = facts ?? { lookup: { kind: "none" }, outage: undefined };
  const hasNone = lookup.kind === "none" || (lookup.kind === "failed" && lookup.hadNone);
  if (hasNone && !requireAccessRules) return { kind: "unruled" };
  if (outage !== undefined || lookup.kind === "failed") return unavailable(outage ?? "noRules");
  switch (lookup.kind) {
    case "none":
      return forbidden("You have no access rule; ask an administrator for one");
    case "lost":
      return forbidden("The server has lost your access rule; ask an administrator to add it again");
    case "unreadable":
      return forbidden("The dashboard cannot read your access rule; ask an administrator");
    case "found":
      return lookup.rule.holder === "person"
        ? byState(lookup.rule, 403)
        : forbidden("Your name belongs to a program's access rule; ask an administrator");
  }
}
