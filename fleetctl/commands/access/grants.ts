/**
 * `fleetctl access add` and `rotate`, and what they and `set` say about a rule.
 *
 * @module
 */
import { type AccessRole, type AccessRule, coversDevice } from "../../../contracts/access/access_rule.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { newApiToken } from "../../../fleet/access_rules/api_tokens.ts";
import {
  addRule,
  finishRotation,
  rotateToken,
  type RuleScope,
  storedToken,
} from "../../../fleet/access_rules/rule_changes.ts";
import { counted } from "../../../fleet/display/format.ts";
import { labelPairs, type Labels } from "../../../fleet/resources/kind.ts";
import { note } from "../../render/terminal.ts";
import { requireActiveStore } from "../../runner.ts";
import { FREED, isPerson } from "./reviews.ts";
import { change, grantText, type Session, tell } from "./session.ts";

export const DAY_MS = 86_400_000;
const DEFAULT_LIFETIME_MS = 90 * DAY_MS;
const DEFAULT_OVERLAP_MS = DAY_MS;

export interface GrantFlags {
  readonly role?: AccessRole;
  /** One entry for each `-l`. */
  readonly selector?: Labels[];
  readonly or?: Labels[];
  readonly allDevices?: boolean;
}

export interface AddFlags extends GrantFlags {
  readonly role: AccessRole;
  readonly person?: boolean;
  /** The token's lifetime in ms. */
  readonly expires?: number;
}

export interface RotateFlags extends Pick<AddFlags, "expires"> {
  /** In ms. */
  readonly overlap?: number;
  readonly finish?: boolean;
  readonly replaceNew?: boolean;
}

export async function addCommand(name: string, scope: RuleScope, flags: AddFlags, session: Session): Promise<void> {
  const { expires = DEFAULT_LIFETIME_MS, person, role } = flags;
  const token = person ? undefined : newApiToken(name);
  const { after } = await change(name, "Added", (found, edit) => {
    const tokens = token === undefined ? [] : [storedToken(sha256Hex(token), edit.changedAt, expires)];
    return addRule(found, edit, { holder: person ? "person" : "program", role, ...scope, tokens });
  }, session);
  if (token !== undefined) await showToken(token, after, session);
  await sayGranted(after, `added for a ${after.holder}`, session);
  if (limitsPerson(after) && (await session.store.list()).rules.filter(limitsPerson).length === 1) {
    await note(session.runner.world.terminal, `a person without a rule gets ${FREED}`);
  }
}

function limitsPerson(rule: AccessRule): boolean {
  return isPerson(rule) && !rule.allDevices;
}

async function showToken(token: string, { tokens }: AccessRule, session: Session): Promise<void> {
  await session.runner.world.terminal.out(`${token}\n`);
  await tell(session, `Save the token now: it is not shown again. It expires at ${tokens.at(-1)?.expiresAt}.`);
}

/** Says what a rule grants, and how many devices it covers now. */
export async function sayGranted(rule: AccessRule, done: string, session: Session): Promise<void> {
  const { core, runner } = session;
  const warn = (text: string) => note(runner.world.terminal, `warning: ${text}`);
  await tell(session, `access/${rule.name} ${done}: ${grantText(rule)}`);
  if (rule.state === "suspended") await warn(STILL_SUSPENDED);
  try {
    using fleet = await runner.fleetOn(core);
    requireActiveStore(fleet, "read the devices");
    const devices = await fleet.store.list("Device");
    const count = (scope: RuleScope) =>
      devices.filter(({ metadata }) => coversDevice(scope, metadata.labels ?? {})).length;
    const coversNone = "covers no device now; 'fleetctl get devices --show-labels' shows the labels";
    const covered = count(rule);
    if (covered === 0) return await warn(`it ${coversNone}`);
    await tell(session, `It covers ${covered} of ${counted(devices.length, "device")} now.`);
    for (const selector of rule.selectors) {
      if (count({ selectors: [selector] }) === 0) await warn(`${labelPairs(selector).join()} ${coversNone}`);
    }
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await warn(`its devices were not counted: ${errorText(error)}`);
  }
}

const STILL_SUSPENDED = "the rule stays suspended until 'fleetctl access confirm'";

/** Says how long the old token of a rule lasts that has just been rotated. */
function oldTokenText({ changedAt, tokens }: AccessRule): string {
  const until = tokens.at(-2)?.expiresAt;
  return `the old token ${until && Date.parse(until) > Date.parse(changedAt) ? `works until ${until}` : "is refused"}`;
}

export async function rotateCommand(name: string, flags: RotateFlags, session: Session): Promise<void> {
  const token = newApiToken(name);
  const rotation = {
    sha256: sha256Hex(token),
    lifetimeMs: flags.expires,
    overlapMs: flags.overlap ?? DEFAULT_OVERLAP_MS,
    replaceNew: flags.replaceNew,
  };
  const action = flags.replaceNew ? "NewTokenReplaced" : "Rotated";
  const { after } = await change(
    name,
    action,
    (found, edit) => rotateToken(found, edit, rotation),
    session,
    oldTokenText,
  );
  await showToken(token, after, session);
  await tell(session, `access/${after.name} rotated: ${oldTokenText(after)}`);
  if (after.state === "suspended") await note(session.runner.world.terminal, `warning: ${STILL_SUSPENDED}`);
}

export async function finishCommand(name: string, session: Session): Promise<void> {
  const { after } = await change(name, "RotationFinished", finishRotation, session);
  await tell(session, `access/${after.name} accepts only its newest token`);
}
