/**
 * `fleetctl token create|list|extend|revoke|confirm`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { existsSync } from "node:fs";
import { basename, dirname } from "node:path";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { accepts, integer } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { groups as groupsFormat } from "../../../contracts/core/formats.ts";
import { JOIN_FILE_MAX_BYTES, joinFile, tokenId } from "../../../contracts/membership/joining.ts";
import { FLEET_SIZE_MAX } from "../../../contracts/core/limits.ts";
import { serverUrl } from "../../../contracts/devices/server_url.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import type { Column } from "../../../fleet/display/blocks.ts";
import { ageOf, counted, joined, someNames } from "../../../fleet/display/format.ts";
import { labelPairs, type Labels } from "../../../fleet/resources/kind.ts";
import {
  CALLOUT_FILTER,
  idPrefix,
  KEYS,
  REFUSALS,
  type TokenRecord,
  tokenRefusal,
  TOKENS,
} from "../../../fleet/logins/records.ts";
import { refusedCount } from "../../../fleet/logins/refusals.ts";
import { confirmToken, createToken, extendToken, revokeToken } from "../../../fleet/logins/tokens.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { busError } from "../../../lib/bus/bus_error.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { decodeWrittenText } from "../../../lib/config/written_text.ts";
import { certificatesIn } from "../../../lib/http/trusted_authorities.ts";
import { printableJson } from "../../../lib/printable.ts";
import { inputError } from "../../../lib/program.ts";
import { shell } from "../../../lib/shell_command.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import { collect, decodeArgument, outputOption, type OutputOptions, parseSelector } from "../../arguments.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { unusedGroupWarnings } from "../../changes/unused_groups.ts";
import { EXIT } from "../../errors.ts";
import { ownFolder, readPlan } from "../../nats/folder/control_files.ts";
import { Folder } from "../../nats/folder/folder.ts";
import { deviceUrls } from "../../nats/plan.ts";
import { renderTable } from "../../render/table.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner } from "../../runner.ts";
import { folderOption } from "../nats/nats_init.ts";
import { tableLayout } from "../listing.ts";
import { isLoopbackHost } from "../../../lib/ip_ranges.ts";

const HELP = `
Examples:
  fleetctl token create --group edge --uses 500
  fleetctl token create --group edge --label site=harbour --expires 90d --require-approval --out harbour.json
  fleetctl token extend 3fa85f64 --expires 90d --uses 800
  fleetctl token revoke 3fa85f64
  fleetctl token confirm --all

Run 'install.sh --join FILE --podman' on a device or an image. Whoever has the file can join, so keep it secret.
A device that was refused keeps asking, so it joins by itself once you extend its token. Revoking a token does not
affect devices that have joined. After a restore, a new device needs approval until you confirm its token.`;

/**
 * Largest `--expires`, in s: a century. There must be a limit, because dates after the year 9999 have another format.
 */
const EXPIRES_MAX_S = 36_500 * 86_400;

interface CreateOptions {
  readonly group?: string[];
  readonly label?: Labels;
  readonly uses: number;
  /** How long the token is valid, in s. */
  readonly expires?: number;
  readonly prefix?: string;
  readonly requireApproval?: boolean;
  readonly deviceServer?: string[];
  readonly dir: string;
  readonly isDirGiven: boolean;
  readonly out: string;
}

interface ExtendOptions {
  /** How long the token is valid from now on, in s. `Infinity` means no limit. */
  readonly expires?: number;
  readonly uses?: number;
}

/** Adds the options `--group` and `--label`, which set the groups and labels of devices. */
export function addPlacementOptions(command: Command): Command {
  const group = (name: string, previous?: string[]) =>
    decodeArgument(command, () => groupsFormat([...new Set(collect(name, previous))], "--group"));
  return command.option("--group <group>", "put the devices in this group; repeatable", group)
    .option(
      "--label <label=value>",
      "give the devices this label; repeatable",
      (text, previous: Labels = {}) => parseSelector(text, previous, "--label"),
    );
}

function parseUses(command: Command, text: string): number {
  return decodeArgument(command, () => integer(1, FLEET_SIZE_MAX)(/^\d+$/.test(text) ? Number(text) : text, "--uses"));
}

/** Parses `--expires`, which needs a unit, into seconds. */
function parseExpires(command: Command, text: string): number {
  const seconds = /\D$/.test(text) ? parseSpanSeconds(text) ?? 0 : 0;
  if (seconds < 1 || seconds > EXPIRES_MAX_S) {
    command.error("--expires: must be a time such as 12h or 90d, of at most 36500d");
  }
  return seconds;
}

export function addToken(root: Command, runner: CommandRunner): void {
  const token = root.command("token").description("manage the join tokens with which new devices enroll themselves")
    .addHelpText("after", HELP);
  const add = (name: string, description: string) =>
    token.command(name).description(description).addHelpText("after", HELP);
  const create = add("create", "create a join token, and write the file for install.sh");
  const server = (url: string, previous?: string[]) =>
    collect(decodeArgument(create, () => serverUrl(url, "--device-server")), previous);
  addPlacementOptions(create)
    .addOption(
      new Option("--uses <count>", "how many devices may join").default(1).argParser((text) => parseUses(create, text)),
    )
    .option(
      "--expires <time>",
      "how long the token is valid, such as 12h or 90d (default: no limit)",
      (text) => parseExpires(create, text),
    )
    .option(
      "--prefix <text>",
      "the prefix of the devices' generated ids (default: the first group, or 'device')",
      (text) => decodeArgument(create, () => idPrefix(text, "--prefix")),
    )
    .option("--require-approval", "make each device wait for 'fleetctl device approve'")
    .option(
      "--device-server <url>",
      "where devices reach NATS; repeatable (default: the addresses in --dir, or else the servers that fleetctl uses)",
      server,
    )
    .addOption(folderOption())
    .option("--out <file>", "the file to write, or - for standard output", "join.json")
    .action((options) => {
      const isDirGiven = create.getOptionValueSource("dir") === "cli";
      return runner.runOnServer((core) => createCommand(core, { ...options, isDirGiven }, runner));
    });
  add("list", "list the join tokens").addOption(outputOption(["table", "json", "wide"]))
    .action((options) => runner.runOnServer((core) => listCommand(core, options, runner)));
  const parseTokenIds = (ids: string[]) =>
    ids.map((given) => {
      const id = given.replace(/^token\//, "");
      // The message does not repeat the argument, because the user may have pasted the token's secret.
      if (!accepts(tokenId, id)) {
        token.error("token: must be an id of 8 hexadecimal digits, as in 'fleetctl token list'");
      }
      return id;
    });
  const extend = add("extend", "extend a token's lifetime, or raise its number of uses");
  extend.argument("<ids...>", "token ids")
    .option(
      "--expires <time>",
      "how long the token is valid from now on, such as 90d, or never",
      (text) => text === "never" ? Infinity : parseExpires(extend, text),
    )
    .option(
      "--uses <count>",
      "how many devices may join in total, including devices that have joined",
      (text) => parseUses(extend, text),
    )
    .action((given: string[], options: ExtendOptions) => {
      if ((options.expires ?? options.uses) === undefined) extend.error("give --expires, --uses or both");
      const ids = parseTokenIds(given);
      return runner.runOnServer((core) => extendCommand(core, ids, options, runner));
    });
  addChangeOptions(add("revoke", "stop any more devices from joining with a token")).argument("<ids...>", "token ids")
    .action((given: string[], options: ChangeOptions) => {
      const ids = parseTokenIds(given);
      return runner.runOnServer((core) => revokeCommand(core, ids, options, runner));
    });
  add("confirm", "trust tokens again after a restore").argument("[ids...]", "token ids")
    .option("--all", "confirm every unconfirmed token")
    .action((given: string[], { all = false }) => {
      if (all === given.length > 0) token.error("give either token ids or --all");
      const ids = parseTokenIds(given);
      return runner.runOnServer(async (core) => {
        const bucket = await openLoginsBucket(core);
        const unconfirmed = (await TOKENS.list(bucket)).flatMap(({ name, record }) => record.unconfirmed ? name : []);
        if (all && unconfirmed.length === 0) await note(runner.world.terminal, "no token is unconfirmed");
        const confirm = recorded(core, runner, "Confirmed", confirmToken);
        await changeTokens(bucket, all ? unconfirmed : ids, confirm, "confirmed", runner);
      });
    });
}

const RENEW = "run this version's 'install.sh --control-plane' or 'fleetctl nats init --join-tokens'";

export async function openLoginsBucket(core: BusCore): Promise<KvBucket> {
  try {
    return await new NatsBus(core).bucket(BUCKETS.logins);
  } catch (cause) {
    if (!isFleetError(cause, "E_BUS_NO_BUCKET")) throw cause;
    throw busError("E_BUS_NO_BUCKET", `Cannot open ${BUCKETS.logins}; after an upgrade, ${RENEW}`, cause);
  }
}

async function createCommand(core: BusCore, options: CreateOptions, runner: CommandRunner): Promise<void> {
  const { settings, world } = runner;
  const { expires, group: groups = [], label: labels = {}, out, requireApproval = false, uses } = options;
  const { terminal } = world;
  if (out !== "-" && existsSync(out)) throw inputError(`--out: ${out} exists; delete it, or name another file`);
  const bucket = await openLoginsBucket(core);
  // Prefer the addresses in the control plane's `plan.json`. It lists every address, not only those that fleetctl uses.
  const folder = ownFolder(options, core.options);
  const servers = options.deviceServer ?? (folder ? deviceUrls(readPlan(folder)) : core.options.servers);
  // Only the certificates are copied from the CA file. It may also contain a private key, which must not reach devices.
  const ca = settings?.caFile &&
    certificatesIn(decodeWrittenText(await world.readInput(settings.caFile, JOIN_FILE_MAX_BYTES / 2))).join("");
  const nowMs = Date.now();
  const { id, ...secret } = await createToken(bucket, {
    prefix: options.prefix ?? (accepts(idPrefix, groups[0]) ? groups[0] : "device"),
    groups,
    labels,
    uses,
    requiresApproval: requireApproval,
    createdAt: new Date(nowMs).toISOString(),
    ...expires !== undefined && { expiresAt: new Date(nowMs + 1_000 * expires).toISOString() },
  });
  try {
    const file = joinFile(defined({ schema: 1, servers, ca: ca || undefined, ...secret }), "");
    const text = `${JSON.stringify(file, null, 2)}\n`;
    if (out === "-") await terminal.out(text);
    else await saveSecret(out, text);
  } catch (error) {
    // The join file could not be written, so nobody has the new join token's secret. Delete the useless token.
    await bucket.delete(TOKENS.key(id));
    throw error;
  }
  const detail = joined([counted(uses, "device"), ...groups.map((group) => `group ${group}`)]);
  await runner.recordOn(core, { kind: "token", name: id, action: "Created", detail });
  const created = `token/${id} created for ${counted(uses, "device")}\n`;
  await (out === "-" ? terminal.err(created) : terminal.out(created));
  if (await lacksCallout(core)) {
    await note(terminal, `warning: no auth callout admits keys, so no device can join yet; start it, or ${RENEW}`);
  }
  if (groups.length === 0) await note(terminal, "warning: without --group, nothing will target its devices");
  const unused = await groupWarnings(core, groups, runner);
  for (const text of unused) await note(terminal, `warning: ${text}`);
  if (unused.length > 0) {
    const revoke = shell`fleetctl token revoke ${id}`;
    await note(terminal, `a token's groups cannot be edited; to correct one, run '${revoke}' and create another token`);
  }
  if (servers.every((url) => isLoopbackHost(URL.parse(url)?.hostname ?? ""))) {
    await note(terminal, `warning: only this machine reaches ${servers[0]}; --device-server names another address`);
  } else await note(terminal, `devices will connect to ${servers.join(", ")}; --device-server names other addresses`);
  if (out !== "-") {
    await terminal.err(
      `Copy ${out} to a device, and run as root: ${shell`install.sh --join ${basename(out)} --podman`}\n`,
    );
  }
}

/** Warns about groups that nothing in the fleet uses. Read errors are ignored, because the token works anyway. */
async function groupWarnings(core: BusCore, groups: readonly string[], runner: CommandRunner): Promise<string[]> {
  if (groups.length === 0) return [];
  try {
    using fleet = await runner.fleetOn(core);
    return fleet.isStoreUnused ? [] : await unusedGroupWarnings(groups, fleet.store);
  } catch (error) {
    if (isFleetError(error)) return [];
    throw error;
  }
}

/**
 * Returns true if the auth callout is not running.
 *
 * A running callout watches the logins bucket, so this function looks for its watch. Returns false if the watches
 * cannot be listed, for example for lack of permission.
 */
async function lacksCallout(core: BusCore): Promise<boolean> {
  const subject = `${API_PREFIX}.CONSUMER.LIST.${streamName(BUCKETS.logins)}`;
  const { consumers } = await core.apiCall(subject, null, "look for a callout").catch(() => ({ consumers: null }));
  const watched = keySubject(BUCKETS.logins, CALLOUT_FILTER);
  return Array.isArray(consumers) &&
    !consumers.some((each) => each.push_bound && each.config.filter_subject === watched);
}

async function saveSecret(path: string, text: string): Promise<void> {
  const folder = new Folder(dirname(path));
  folder.write(basename(path), text);
  await folder.save(0o600);
}

async function extendCommand(
  core: BusCore,
  ids: readonly string[],
  { expires, uses }: ExtendOptions,
  runner: CommandRunner,
): Promise<void> {
  const nowMs = Date.now();
  const endAfter = (seconds: number) => seconds === Infinity ? null : new Date(nowMs + 1_000 * seconds).toISOString();
  const extension = defined({ uses, expiresAt: expires === undefined ? undefined : endAfter(expires) });
  const extend = async (bucket: KvBucket, id: string) => {
    const token = await extendToken(bucket, id, extension, nowMs);
    const refusal = token && tokenRefusal(token, nowMs);
    if (refusal !== null) {
      const remedy = refusal === "TokenExpired" ? "has expired; give --expires too" : "is used up; raise --uses";
      await note(runner.world.terminal, `warning: token/${id} still admits no device, because it ${remedy}`);
    }
    return token;
  };
  await changeTokens(await openLoginsBucket(core), ids, recorded(core, runner, "Extended", extend), "extended", runner);
}

const STATES = { TokenRevoked: "Revoked", TokenExpired: "Expired", TokenUsedUp: "UsedUp" };

async function listCommand(
  core: BusCore,
  { output }: OutputOptions,
  { world: { terminal } }: CommandRunner,
): Promise<void> {
  const nowMs = Date.now();
  const bucket = await openLoginsBucket(core);
  const refusals = new Map((await REFUSALS.list(bucket)).map(({ name, record }) => [name, record]));
  const items = (await TOKENS.list(bucket)).map(({ name: id, record }) => {
    const { createdAt, expiresAt, groups, labels, prefix, requiresApproval, used, uses } = record;
    const refusal = tokenRefusal(record, nowMs);
    const state = refusal !== null ? STATES[refusal] : record.unconfirmed ? "Unconfirmed" : "Active";
    const refused = refusedCount(record, refusals.get(id), nowMs);
    return { id, state, used, uses, refused, groups, labels, prefix, requiresApproval, createdAt, expiresAt };
  }).sort((a, b) => a.createdAt.localeCompare(b.createdAt));
  if (output === "json") return await terminal.out(printableJson({ items }));
  if (items.length === 0) return await note(terminal, "no join tokens; 'fleetctl token create' makes one");
  const columns: Column<(typeof items)[number]>[] = [
    { title: "ID", cell: ({ id }) => id },
    { title: "STATE", cell: ({ state }) => state },
    { title: "USED", cell: ({ used, uses }) => `${used}/${uses}` },
    { title: "GROUPS", cell: ({ groups }) => groups.join() || undefined, cuttable: true },
    { title: "LABELS", optional: 3, cell: ({ labels }) => labelPairs(labels).join() || undefined, cuttable: true },
    { title: "APPROVAL", optional: 2, cell: ({ requiresApproval }) => requiresApproval ? "required" : undefined },
    { title: "EXPIRES", cell: ({ expiresAt }) => expiresAt },
    { title: "AGE", optional: 4, cell: ({ createdAt }) => ageOf(createdAt, nowMs) },
    { title: "REFUSED", cell: ({ refused }) => refused > 0 ? String(refused) : undefined },
  ];
  await terminal.out(renderTable(columns, items, tableLayout(output, terminal)));
}

async function revokeCommand(
  core: BusCore,
  ids: readonly string[],
  options: ChangeOptions,
  runner: CommandRunner,
): Promise<void> {
  const bucket = await openLoginsBucket(core);
  const read = async (bucket: KvBucket, id: string) => (await TOKENS.get(bucket, id))?.record ?? null;
  const found = await Promise.all(Array.from(new Set(ids), (id) => read(bucket, id)));
  const tokens = found.filter((token) => token !== null);
  const usesLeft = tokens.reduce((sum, { revokedAt, used, uses }) => sum + (revokedAt ? 0 : uses - used), 0);
  const waiting = (await KEYS.list(bucket))
    .filter(({ record }) => record.state === "waiting" && ids.includes(record.tokenId));
  const action = `Revoke ${someNames(ids.map((id) => `token/${id}`))}`;
  const effect = `lock out up to ${counted(usesLeft + waiting.length, "device")} that could still join`;
  if (tokens.length > 0) await reviewConsequence({ action, effect }, options, runner.world.terminal);
  if (options.dryRun) return await changeTokens(bucket, ids, read, "would be revoked", runner);
  const revoke = recorded(core, runner, "Revoked", (_, id) => revokeToken(bucket, id, new Date().toISOString()));
  await changeTokens(bucket, ids, revoke, "revoked", runner);
}

/** Changes a token, and returns it, or null if there is no such token. */
type TokenChange = (bucket: KvBucket, id: string) => Promise<TokenRecord | null>;

/** Makes a change of a token appear in the history. */
function recorded(core: BusCore, runner: CommandRunner, action: string, change: TokenChange): TokenChange {
  return async (bucket, id) => {
    const token = await change(bucket, id);
    if (token !== null) await runner.recordOn(core, { kind: "token", name: id, action });
    return token;
  };
}

async function changeTokens(
  bucket: KvBucket,
  ids: readonly string[],
  change: TokenChange,
  done: string,
  runner: CommandRunner,
): Promise<void> {
  const { terminal } = runner.world;
  for (const id of new Set(ids)) {
    try {
      if (await change(bucket, id) !== null) await terminal.out(`token/${id} ${done}\n`);
      else {
        await note(terminal, `token "${id}" not found`);
        runner.exitCode = EXIT.notFound;
      }
    } catch (error) {
      if (!isFleetError(error, "E_STATE")) throw error;
      await note(terminal, error.message);
      runner.exitCode = EXIT.conflict;
    }
  }
}
