/**
 * Exports, restores and moves the data of a till, while a client outside the device judges it.
 *
 * `HARMONY_LAB_PARTS` chooses among these parts:
 *
 * - `restore`: The older export meets the migration and the new checkout. It is imported twice, and undone. The host's
 *   `tar` lists it.
 * - `failed-job`: The migration fails on imported data, and `--undo` brings the till back.
 * - `ctrl-c`: The administrator interrupts the copy, the download, the upload and the swap.
 * - `link`: The link falls silent during the copy and the swap, until the till runs again. An upload loses the link for
 *   good.
 * - `agent`: The agent is killed during the copy, and in each half of the swap.
 * - `full-disk`: The disk is too full to begin, or fills up during the copy, the unpacking and the swap.
 * - `power-cuts`: The power fails during the copy, the upload and the unpacking, and between the renames in each half
 *   of the swap.
 * - `syncs`: The power fails just after each `sync` of an import. The scenario `volumes-before-syncs` cuts it just
 *   before.
 * - `move`: The till moves to a second device. Switching the first off stands in for revoking it, so this part must
 *   come last.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertNotEquals, assertStringIncludes } from "@std/assert";
import { FAST_AGENT } from "../../../testing/fleet/fleet.ts";
import { type Link, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { trustRegistry } from "../lab_podman.ts";
import { runParts } from "../parts.ts";
import { STACK_TOOLS } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import type { Scenario } from "../scenario.ts";
import { SECOND_ID, startSecondDevice } from "../second_device.ts";
import { cutPower, cutPowerAtSyncs, fillDisks, killAgent, loseLink, pressCtrlC } from "../volumes/mishap_parts.ts";
import { Mishaps } from "../volumes/mishaps.ts";
import { untilServed } from "../volumes/sales.ts";
import {
  type Archive,
  dataFolder,
  exitCode,
  TILL,
  type Till,
  TILL_OPTIONS,
  VOLUME,
  withTill,
} from "../volumes/till.ts";
import { wrapPrograms } from "../volumes/transfer_steps.ts";

/** 40 Mbit/s, at which an archive takes about a second. */
const LINK: Link = { bytesPerMs: 5_000, roundTripMs: 10 };

/** Creates files with unusual owners, modes and types. */
const MAKE_ODD_FILES = `cd /app; mkdir odd; cd odd
  echo secret >secret; chown 70:71 secret; chmod 640 secret; ln secret hard; ln -s secret soft; ln -s /etc/passwd absolute
  echo >program; chmod 4755 program; mkdir -m 1777 shared; mkfifo pipe; sync -f .`;
/** How `tar` lists them, without sizes and times. Either name of the secret may be the link to the other. */
const ODD_MEMBERS = [
  /^-rw-r----- 70\/71 .*\/odd\/(secret|hard)$/m,
  /^hrw-r----- 70\/71 .*\/odd\/(secret|hard) link to /m,
  /^lrwxrwxrwx 0\/0 .*\/odd\/soft -> secret$/m,
  /^lrwxrwxrwx 0\/0 .*\/odd\/absolute -> \/etc\/passwd$/m,
  /^-rwsr-xr-x 0\/0 .*\/odd\/program$/m,
  /^drwxrwxrwt 0\/0 .*\/odd\/shared\/$/m,
  /^prw-r--r-- 0\/0 .*\/odd\/pipe$/m,
  /^drwx------ 999\/999 .* till_db\/_data\/data\/$/m,
];

/** Runs a script as root in one of the till's containers. */
function runIn({ deviceId, fleetctl }: Till, container: string, script: string): Promise<string> {
  return fleetctl("exec", "--user", "root", deviceId, `${TILL}/${container}`, "--", "sh", "-euc", script);
}

/** Lists the types, owners, modes and links of the odd files and of each volume's root. */
function attributes(device: Device): Promise<string> {
  const roots = Object.values(VOLUME).map(dataFolder).join(" ");
  return device.sh(`stat -c '%n %A %u:%g' ${roots}
    find ${dataFolder(VOLUME.checkout)}/odd -printf '%P %M %U:%G %n %l\\n' | sort`);
}

async function editFiles({ sales }: Till, text: string): Promise<void> {
  await sales.keptDuring(async (client) => {
    for (const name of ["greeting", "prices"]) {
      assertEquals(await client.ask("PUT", `/files/${name}`, { type: "text/plain", text }), "stored");
    }
  });
}

/** Returns a file of the checkout, and then its saved edits. */
async function readFile({ device }: Till, name: string): Promise<string[]> {
  const client = new StackClient(device);
  await client[Symbol.asyncDispose]();
  return JSON.parse(await client.ask("GET", `/files/${name}`) ?? "no answer");
}

/** Asserts that the checkout is that of the second release, with the edit that the first release had got. */
async function assertCheckout(till: Till, edit: string): Promise<void> {
  assertEquals(await readFile(till, "offers"), ["new"]);
  assertEquals(await readFile(till, "greeting"), [edit]);
}

interface Story {
  readonly till: Till;
  readonly mishaps: Mishaps;
  /** An export of the first release. */
  readonly older: Archive;
  /** Another one, with a sale that the second release's migration refuses. */
  readonly unfit: Archive;
}

/** Edits and exports the first release, and then releases the second. */
async function prepare(till: Till): Promise<Pick<Story, "older" | "unfit">> {
  await editFiles(till, "exported edit");
  await runIn(till, "api", MAKE_ODD_FILES);
  // Podman 4 resets the root of a volume at its first mount.
  await runIn(till, "redis", "chown 65534:71 /var/lib/redis; chmod 710 /var/lib/redis");
  assertMatch(
    await till.admin.run(`! fleetctl volume export ${DEVICE_ID} ${TILL} -o early.tgz`),
    /try again in \d+ min/,
  );
  const older = await till.export("older.tgz");
  await runIn(till, "db", "psql -U postgres -c 'insert into sales values (-1)'");
  const unfit = await till.export("unfit.tgz");
  await runIn(till, "db", "psql -U postgres -c 'delete from sales where id < 0'");
  await editFiles(till, "later edit");
  await till.release("2");
  return { older, unfit };
}

async function restore({ older, till }: Story): Promise<void> {
  const members = await till.admin.run(`tar --numeric-owner -tvzf ${older.file}`);
  for (const member of ODD_MEMBERS) assertMatch(members, member);

  const before = await attributes(till.device);
  // The API of the second release serves only if its migration has run on the imported database.
  const displaced = await till.import(older);
  assertEquals(await attributes(till.device), before);
  await assertCheckout(till, "exported edit");
  const [prices, ...saved] = await readFile(till, "prices");
  assertEquals(prices, "shipped in 2");
  assert(saved.includes("exported edit"), `the saved edits are: ${saved}`);

  // The same archive again must keep the content that the first import has displaced.
  await till.import(older);
  const displacedByUndo = await till.undo(displaced);
  await assertCheckout(till, "later edit");
  await till.undo(await till.undo(displacedByUndo));
}

async function failJob({ till, unfit }: Story): Promise<void> {
  await till.sales.keptDuring(async () => {
    await using command = till.startImport(unfit);
    assertNotEquals(await exitCode(command), 0, command.output);
    assertMatch(command.output, /migrate/);
    assertStringIncludes(command.output, "--undo");
    await till.succeeds(till.startImport("--undo"));
  });
  await assertCheckout(till, "later edit");
  await till.untilReady();
}

/** A client buys at the old device for as long as that answers. */
async function move({ till }: Story): Promise<void> {
  const { fleetctl, lab, sales } = till;
  await using second = await startSecondDevice(lab, TILL_OPTIONS);
  await trustRegistry(second, till.registry);
  await waitUntil("the successor to be known", () => fleetctl("get", "device", SECOND_ID).catch(() => null));
  await till.skipWatch();
  const before = await attributes(lab.device);

  const oldClient = new StackClient(lab.device);
  {
    await using _ = oldClient;
    await untilServed(oldClient);
    await fleetctl("device", "hold", SECOND_ID, "--reason", "waits for its data");
    await fleetctl("device", "replace", DEVICE_ID, SECOND_ID, "--yes");
    await till.succeeds(till.startExport("move.tgz"));
    await fleetctl("volume", "import", SECOND_ID, "-f", "move.tgz", "--yes");
    await fleetctl("device", "unhold", SECOND_ID);
    // This fleet has no control plane's folder, so it cannot revoke a password. A power cut ends the access just as well.
    await lab.device.cut();
  }
  sales.add(oldClient.record);
  sales.device = second;
  till.deviceId = SECOND_ID;
  await sales.keptDuring(() => till.untilReady()).catch(async (cause) => {
    throw new Error(`On the successor:\n${await till.log()}`, { cause });
  });
  assertEquals(await attributes(second), before);
  await assertCheckout(till, "later edit");
}

/** The move must come last, because it retires the first device. */
const PARTS: Readonly<Record<string, (story: Story) => Promise<void>>> = {
  "restore": restore,
  "failed-job": failJob,
  "ctrl-c": ({ mishaps }) => pressCtrlC(mishaps),
  "link": ({ mishaps }) => loseLink(mishaps),
  "agent": ({ mishaps }) => killAgent(mishaps),
  "full-disk": ({ mishaps }) => fillDisks(mishaps),
  "power-cuts": ({ mishaps }) => cutPower(mishaps),
  "syncs": ({ mishaps }) => cutPowerAtSyncs(mishaps, "after sync"),
  "move": move,
};

async function withStory(lab: LabFleet, play: (story: Story) => Promise<void>): Promise<void> {
  await using link = await startSlowLink(lab.fleet.server.port, LINK);
  const { code, stderr } = await lab.installAgain(`--nats-server nats://${lab.kind.hostAddress}:${link.port}`);
  assertEquals(code, 0, stderr);
  await wrapPrograms(lab.device);
  await withTill(lab, async (till) => {
    const archives = await prepare(till);
    await play({ ...archives, till, mishaps: new Mishaps(till, link, archives.older) });
  });
}

const NEEDS = {
  // An import ends only when the till has been ready for containerProvenMs.
  options: { ...TILL_OPTIONS, agentBounds: { ...FAST_AGENT, containerProvenMs: 2_000 } },
  tools: [...STACK_TOOLS, "gzip"],
};

export const VOLUMES: readonly Scenario[] = [
  {
    name: "volumes",
    title: "a database, Redis and an edited checkout are restored and moved, and no mishap loses a row",
    ...NEEDS,
    run: (lab, note) => withStory(lab, (story) => runParts(story, PARTS, note, () => story.till.log())),
  },
  {
    name: "volumes-before-syncs",
    title: "a power cut just before any sync of an import leaves the old data or the new",
    ...NEEDS,
    run: (lab) => withStory(lab, ({ mishaps }) => cutPowerAtSyncs(mishaps, "before sync")),
  },
];
