/**
 * `fleetctl access add|list|set|rotate|revoke|delete|confirm`
 *
 * The commands need only NATS, so that a rule can be revoked while Kubernetes is down.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { ACCESS_ROLES, ACCESS_RULE_SELECTORS_MAX } from "../../../contracts/access/access_rule.ts";
import { BUCKETS, documentMaxBytes } from "../../../contracts/buckets.ts";
import { labels, resourceName, shortText } from "../../../contracts/core/formats.ts";
import { brokerClock } from "../../../fleet/access/broker_clock.ts";
import { ruleKeyOfToken } from "../../../fleet/access_rules/api_tokens.ts";
import { type RuleScope, setRule } from "../../../fleet/access_rules/rule_changes.ts";
import { AccessRuleStore } from "../../../fleet/access_rules/rule_store.ts";
import type { Labels } from "../../../fleet/resources/kind.ts";
import { NatsBucketSpace } from "../../../lib/bus/admin/bucket_space.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import { printable } from "../../../lib/printable.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import { decodeArgument, outputOption, type OutputOptions, parseSelector } from "../../arguments.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import type { CommandRunner } from "../../runner.ts";
import {
  addCommand,
  type AddFlags,
  DAY_MS,
  finishCommand,
  type GrantFlags,
  rotateCommand,
  type RotateFlags,
  sayGranted,
} from "./grants.ts";
import { listCommand } from "./list.ts";
import { REVIEWED, reviewedCommand } from "./reviews.ts";
import { change, changeText, requireBucket, type Session } from "./session.ts";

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

const LIFETIME_MAX_DAYS = 365;
const OVERLAP_MAX_DAYS = 30;
/** Selectors get half of a rule's size, so that no later author or token makes the rule too large to write. */
const SELECTORS_MAX_BYTES = documentMaxBytes(BUCKETS.accessRules) / 2;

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
