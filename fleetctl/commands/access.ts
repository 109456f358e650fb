/**
 * `fleetctl access add|list|set|rotate|revoke|delete|confirm`
 *
 * The commands need only NATS, so that a rule can be revoked while Kubernetes is down.
 *
 * @module
 */
import { type Command, Option } from "commander";
import {
  ACCESS_ROLES,
  ACCESS_RULE_SELECTORS_MAX,
  type AccessRole,
  type AccessRule,
  coversDevice,
} from "../../contracts/access/access_rule.ts";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { labels, resourceName, shortText } from "../../contracts/core/formats.ts";
import { brokerClock } from "../../fleet/access/broker_clock.ts";
import { newApiToken, ruleKeyOfToken } from "../../fleet/access_rules/api_tokens.ts";
import {
  addRule,
  confirmRule,
  deleteRule,
  finishRotation,
  type FoundRule,
  revokeRule,
  rotateToken,
  type RuleEdit,
  type RuleScope,
  setRule,
  storedToken,
} from "../../fleet/access_rules/rule_changes.ts";
import { AccessRuleStore } from "../../fleet/access_rules/rule_store.ts";
import type { Column } from "../../fleet/display/blocks.ts";
import { ageOf, counted, someNames, withDetail } from "../../fleet/display/format.ts";
import { labelPairs, type Labels } from "../../fleet/resources/kind.ts";
import { NatsBucketSpace } from "../../lib/bus/admin/bucket_space.ts";
import { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { printable, printableJson } from "../../lib/printable.ts";
import { parseSpanSeconds } from "../../lib/time_span.ts";
import { decodeArgument, outputOption, type OutputOptions, parseSelector } from "../arguments.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence } from "../changes/question.ts";
import { EXIT, HintedError } from "../errors.ts";
import { renderTable } from "../render/table.ts";
import { note, sayAside } from "../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../runner.ts";
import { tableLayout } from "./listing.ts";

const HELP = `
A rule gives a person or a program one role on some devices. A reader gets lists and devices. A help-desk also
gets logs, usage and restarts. Rules need a team's dashboard that was set up with --help-desk.
Backups include the rules, and 'fleetctl export' does not.

Examples:
  fleetctl access add ana@example.com --person --role help-desk -l region=north
  fleetctl access add stock-report --role reader --all-devices
  fleetctl access list`;

const SCOPE_HELP = `
A device must have all labels of a selector. Each --or adds another selector, which is complete by itself and
takes no label from -l. A rule follows the labels, so it also covers devices that get them later.`;

const ADD_HELP = `${SCOPE_HELP}
A person's name is the one that the login proxy sends, in any case. A program gets an API token, which is printed
once, alone on standard output. A revoked name can be added again, and its old tokens stay refused.

Examples:
  fleetctl access add ana@example.com --person --role help-desk -l region=north
  fleetctl access add till-monitor --role reader -l region=north,type=till --or region=south,type=till
  fleetctl access add stock-report --role reader --all-devices --expires 30d`;

const SET_HELP = `${SCOPE_HELP}
The given selectors replace all earlier ones. The change acts at once, and a program keeps its token.

Examples:
  fleetctl access set ana@example.com -l region=north --or region=east`;

const ROTATE_HELP = `
The new token is printed once, alone on standard output. If a token has leaked, use --overlap 0.
If you lose the new token while the old one is still valid, use --replace-new.

Examples:
  fleetctl access rotate stock-report --overlap 7d
  fleetctl access rotate stock-report --finish    end the old token, once the program has the new one`;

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

const DAY_MS = 86_400_000;
const DEFAULT_LIFETIME_MS = 90 * DAY_MS;
const LIFETIME_MAX_DAYS = 365;
const DEFAULT_OVERLAP_MS = DAY_MS;
const OVERLAP_MAX_DAYS = 30;
/** Selectors get half of a rule's size, so that no later author or token makes the rule too large to write. */
const SELECTORS_MAX_BYTES = documentMaxBytes(BUCKETS.accessRules) / 2;

interface GrantFlags {
  readonly role?: AccessRole;
  /** One entry for each `-l`. */
  readonly selector?: Labels[];
  readonly or?: Labels[];
  readonly allDevices?: boolean;
}

interface AddFlags extends GrantFlags {
  readonly role: AccessRole;
  readonly person?: boolean;
  /** The token's lifetime in ms. */
  readonly expires?: number;
}

interface RotateFlags extends Pick<AddFlags, "expires"> {
  /** In ms. */
  readonly overlap?: number;
  readonly finish?: boolean;
  readonly replaceNew?: boolean;
}

export function addAccess(root: Command, runner: CommandRunner): void {
  const access = root.command("access").description("let people and programs use a team's dashboard and its API")
    .addHelpText("after", HELP);
  const subcommand = (name: string, description: string, help: string) =>
    access.command(name).description(description).addHelpText("after", help);
  const run = (command: (session: Session) => Promise<void>) =>
    runner.runOnServer(async (core, settings) => {
      const bus = new NatsBus(core);
      await requireBucket(bus);
      const [nowMs, author] = [await brokerClock(bus), runner.author(settings)];
      const editOf = (name: string) => ({ name, author, changedAt: new Date(nowMs()).toISOString() });
      await command({ core, editOf, nowMs, runner, store: new AccessRuleStore(bus, new NatsBucketSpace(core)) });
    });
  const expiresOption = (command: Command, byDefault: string) =>
    new Option("--expires <time>", `how long the token is valid, at most ${LIFETIME_MAX_DAYS}d (default: ${byDefault})`)
      .argParser((text) => parseSpanMs(command, "--expires", text, 1, LIFETIME_MAX_DAYS));
  const roleOption = () => new Option("--role <role>", "what the person or program may do").choices(ACCESS_ROLES);

  const add = subcommand("add", "give a person or a program a role on some devices", ADD_HELP);
  add.argument("<name>", "the program's name, or the person's login name")
    .option("--person", "the rule is for a person, who needs no token").addOption(roleOption().makeOptionMandatory());
  addScopeOptions(add).addOption(expiresOption(add, "90d").conflicts("person")).action((given, flags: AddFlags) => {
    const name = parseName(add, given);
    if (!flags.person) {
      decodeArgument(add, () => resourceName(name, "a program's name"), (text) => `${text}${OR_PERSON}`);
    }
    const scope = scopeOf(add, flags) ?? add.error("give either --selector or --all-devices");
    return run((session) => addCommand(name, scope, flags, session));
  });

  subcommand("list", "list the access rules", HELP).addOption(outputOption(["table", "json", "wide"]))
    .action((options: OutputOptions) => run((session) => listCommand(options, session)));

  const set = subcommand("set", "change a rule's role or devices", SET_HELP);
  addScopeOptions(set.argument("<name>", "the rule's name").addOption(roleOption())).action(
    (given, flags: GrantFlags) => {
      const [name, scope, { role }] = [parseName(set, given), scopeOf(set, flags), flags];
      if ((scope ?? role) === undefined) set.error("give --role, --selector or --all-devices");
      return run(async (session) => {
        const { after } = await change(
          name,
          "Changed",
          (found, edit) => setRule(found, edit, { role, scope }),
          session,
          changeText,
        );
        await sayGranted(after, "changed", session);
      });
    },
  );

  const rotate = subcommand("rotate", "replace a program's API token without downtime", ROTATE_HELP);
  rotate.argument("<name>", "the program's name").addOption(expiresOption(rotate, "as long as the old one was"))
    .option(
      "--overlap <time>",
      `how long the old token stays valid, from 0 to ${OVERLAP_MAX_DAYS}d (default: 1d)`,
      (text) => parseSpanMs(rotate, "--overlap", text, 0, OVERLAP_MAX_DAYS),
    )
    .addOption(
      new Option("--replace-new", "replace a lost new token, and keep the old one").conflicts(["finish", "overlap"]),
    )
    .addOption(new Option("--finish", "end the old token now, and make no new one").conflicts(["expires", "overlap"]))
    .action((given, flags: RotateFlags) => {
      const name = parseName(rotate, given);
      return run((session) => flags.finish ? finishCommand(name, session) : rotateCommand(name, flags, session));
    });

  for (const [verb, review] of Object.entries(REVIEWED)) {
    const command = addChangeOptions(subcommand(verb, review.description, review.help));
    command.argument("<names...>", "the rules' names").action((given: string[], options: ChangeOptions) => {
      const names = [...new Set(given.map((name) => parseName(command, name)))];
      return run((session) => reviewedCommand(names, review, options, session));
    });
  }
}

const OR_PERSON = "; for a person, add --person";

function addScopeOptions(command: Command): Command {
  const another = (option: string) => (text: string, previous: Labels[] = []) => [
    ...previous,
    parseSelector(text, {}, option),
  ];
  return command
    .option(
      "-l, --selector <label=value>",
      "the devices with this label; repeatable, and all must match",
      another("-l"),
    )
    .option("--or <label=value,...>", "also the devices with all of these labels; repeatable", another("--or"))
    .addOption(new Option("--all-devices", "every device, now and later").conflicts(["selector", "or"]));
}

/** The devices that the options name, or undefined if they name none. */
function scopeOf(command: Command, { allDevices, or = [], selector = [] }: GrantFlags): RuleScope | undefined {
  if (allDevices) return { allDevices, selectors: [] };
  // With several -l, a reader could take one of them for a condition on every selector, and get a wider rule.
  if (or.length > 0 && selector.length !== 1) {
    command.error("with --or, give -l once, and every label in each selector: -l a=1,b=2 --or a=3,b=2");
  }
  if (selector.length === 0) return undefined;
  const pairs = selector.flatMap((one) => Object.entries(one));
  const first = Object.fromEntries(pairs);
  const twice = pairs.find(([label, value]) => first[label] !== value);
  if (twice !== undefined) command.error(`no device has two values of ${twice[0]}; --or adds another selector`);
  const selectors = [decodeArgument(command, () => labels(first, "-l")), ...or];
  if (selectors.length > ACCESS_RULE_SELECTORS_MAX || JSON.stringify(selectors).length > SELECTORS_MAX_BYTES) {
    command.error(`a rule has at most ${ACCESS_RULE_SELECTORS_MAX} selectors, of ${SELECTORS_MAX_BYTES} bytes in all`);
  }
  return { selectors };
}

/** Parses `NAME` or `access/NAME`. No message repeats the argument, because the user may have pasted a token. */
function parseName(command: Command, given: string): string {
  const name = given.replace(/^access\//, "").trim();
  if (ruleKeyOfToken(name) !== undefined) command.error("name: must be a rule's name, not its token");
  if (name === "" || printable(name) !== name) command.error("name: must be printable, and not empty");
  return decodeArgument(command, () => shortText(name, "name"));
}

/** Parses a time, which needs a unit unless it is 0. */
function parseSpanMs(command: Command, option: string, text: string, minMs: number, maxDays: number): number {
  const spanMs = 1_000 * (/\D$|^0$/.test(text) ? parseSpanSeconds(text) ?? -1 : -1);
  if (spanMs >= minMs && spanMs <= maxDays * DAY_MS) return spanMs;
  command.error(`${option}: must be a time such as 12h or 7d, of at most ${maxDays}d`);
}

interface Session {
  readonly core: BusCore;
  readonly runner: CommandRunner;
  readonly store: AccessRuleStore;
  /** The broker's time, by which the dashboard judges a token's expiry too. */
  readonly nowMs: () => number;
  readonly editOf: (name: string) => RuleEdit;
}

async function requireBucket(bus: NatsBus): Promise<void> {
  await bus.bucket(BUCKETS.accessRules).catch((error) => {
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    throw new HintedError(
      error,
      "run this version's 'install.sh --control-plane' or 'fleetctl nats init', and restart the operator",
    );
  });
}

/** Changes a rule, and records in the history that it has changed. */
async function change<T extends AccessRule | null>(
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

async function addCommand(name: string, scope: RuleScope, flags: AddFlags, session: Session): Promise<void> {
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

/** Prints a result to standard error, because standard output is for the token alone. */
function tell({ runner }: Session, text: string): Promise<void> {
  return sayAside(runner.world.terminal, `${printable(text)}\n`);
}

async function showToken(token: string, { tokens }: AccessRule, session: Session): Promise<void> {
  await session.runner.world.terminal.out(`${token}\n`);
  await tell(session, `Save the token now: it is not shown again. It expires at ${tokens.at(-1)?.expiresAt}.`);
}

/** Says what a rule grants, such as `reader on the devices with region=north and type=till, or with region=south`. */
function grantText({ allDevices, role, selectors }: AccessRule): string {
  const alternatives = selectors.map((selector) => `with ${labelPairs(selector).join(" and ")}`).join(", or ");
  return `${role} on ${allDevices ? "all devices" : alternatives === "" ? "no device" : `the devices ${alternatives}`}`;
}

function devicesText({ allDevices, selectors }: RuleScope): string {
  return allDevices ? "all" : selectors.map((one) => labelPairs(one)).join(" or ");
}

/** Says what a rule grants in few enough words for a table, such as `reader on region=north or region=south`. */
function briefGrantText(rule: AccessRule): string {
  return `${rule.role} on ${rule.allDevices ? "all devices" : devicesText(rule) || "no device"}`;
}

function changeText(rule: AccessRule, before: FoundRule): string {
  const was = before === null || before === "unreadable" ? undefined : `was ${briefGrantText(before)}`;
  return withDetail(briefGrantText(rule), was);
}

/** Says what a rule grants, and how many devices it covers now. */
async function sayGranted(rule: AccessRule, done: string, session: Session): Promise<void> {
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

async function rotateCommand(name: string, flags: RotateFlags, session: Session): Promise<void> {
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

async function finishCommand(name: string, session: Session): Promise<void> {
  const { after } = await change(name, "RotationFinished", finishRotation, session);
  await tell(session, `access/${after.name} accepts only its newest token`);
}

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

const isPerson = ({ holder }: AccessRule) => holder === "person";
const FREED = "all pages and devices, unless dashboard.json has requireAccessRules";

const REVIEWED: Readonly<Record<string, Review>> = {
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

async function reviewedCommand(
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

const STATES = { active: "Active", suspended: "Suspended", revoked: "Revoked" };

async function listCommand({ output }: OutputOptions, { nowMs, runner, store }: Session): Promise<void> {
  const { terminal } = runner.world;
  const { rules, unreadable } = await store.list();
  if (unreadable > 0) {
    await note(terminal, `warning: skipping ${counted(unreadable, "unreadable rule")}; a newer fleetctl may list more`);
  }
  const items = rules.map(({ allDevices = false, author, changedAt, holder, name, role, selectors, state, tokens }) => {
    const [expiresAt, previousExpiresAt] = state === "revoked" ? [] : tokens.map((one) => one.expiresAt).reverse();
    const isOver = (at?: string) => at !== undefined && Date.parse(at) <= nowMs();
    return {
      name,
      holder,
      role,
      state: state === "active" && isOver(expiresAt) ? "Expired" : STATES[state],
      allDevices,
      selectors,
      expiresAt,
      previousExpiresAt: isOver(previousExpiresAt) ? undefined : previousExpiresAt,
      changedAt,
      author,
    };
  });
  if (output === "json") return await terminal.out(printableJson({ items }));
  if (items.length === 0) return await note(terminal, "no access rules; 'fleetctl access add' makes one");
  const columns: Column<(typeof items)[number]>[] = [
    { title: "NAME", cell: ({ name }) => name },
    { title: "FOR", cell: ({ holder }) => holder },
    { title: "ROLE", cell: ({ role }) => role },
    { title: "STATE", cell: ({ state }) => state },
    { title: "DEVICES", cell: devicesText, cuttable: true },
    { title: "EXPIRES", cell: ({ expiresAt }) => expiresAt },
    { title: "OLD-TOKEN-UNTIL", optional: 2, cell: ({ previousExpiresAt }) => previousExpiresAt },
    { title: "CHANGED", optional: 3, cell: ({ changedAt }) => ageOf(changedAt, nowMs()) },
    { title: "BY", optional: 4, cell: ({ author }) => author.name ?? author.login },
  ];
  await terminal.out(renderTable(columns, items, tableLayout(output, terminal)));
}
