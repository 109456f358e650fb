/**
 * The mishaps of the scenario `volumes`, and how each transfer must end after them.
 *
 * @module
 */
import { assertEquals, assertMatch, assertNotEquals } from "@std/assert";
import type { Device } from "../device.ts";
import { AGENT } from "../lab_fleet.ts";
import { PODMAN_STORAGE } from "../lab_podman.ts";
import type { Mishap, Mishaps, Outcome } from "./mishaps.ts";
import { untilServed } from "./sales.ts";
import { exitCode } from "./till.ts";
import { followUntil, type Step } from "./transfer_steps.ts";

const MIB = 1_024 ** 2;
const FILLER = `${PODMAN_STORAGE}/filler`;
const NO_SPACE = /space|full/i;

/** The middle of an export's copy, or of an import's unpacking. */
const WITHIN_TAR: Step = { pattern: "within tar", nth: 1 };
/** One of the three volumes has lost its old data. */
const CLEARING: Step = { pattern: "after mv */clearing/content/*/_data", nth: 1 };
/** One of the three volumes has got its new data. */
const FILLING: Step = { pattern: "after mv */content/*/_data /file/*/_data", nth: 1 };
const NO_STEP: Step = { pattern: "none", nth: 1 };
const SWAPPED: Step = { pattern: "after mv */filling */previous", nth: 1 };

function assertFailed({ code, output }: Outcome, why = /^/): void {
  assertNotEquals(code, 0, output);
  assertMatch(output, why);
}

export async function pressCtrlC(mishaps: Mishaps): Promise<void> {
  const interrupt: Mishap = ({ command }) => command.end("SIGINT");
  assertFailed(await mishaps.duringExport(WITHIN_TAR, interrupt));
  assertFailed(await mishaps.duringExport("sending", interrupt));
  assertEquals((await mishaps.duringImport("sending", interrupt)).data, "old");
  assertEquals((await mishaps.duringImport(CLEARING, interrupt)).data, "new");
}

export async function loseLink(mishaps: Mishaps): Promise<void> {
  const { link } = mishaps;
  const untilTillRuns: Mishap = async ({ client, goOn }) => {
    using _ = link.fallSilent();
    await goOn();
    await untilServed(client);
  };
  const untilCommandEnds: Mishap = async ({ command }) => {
    using _ = link.fallSilent();
    await exitCode(command);
  };
  assertEquals((await mishaps.duringExport(WITHIN_TAR, untilTillRuns)).code, 0);
  assertEquals((await mishaps.duringImport(CLEARING, untilTillRuns)).data, "new");
  assertEquals((await mishaps.duringImport("sending", untilCommandEnds)).data, "old");
}

export async function killAgent(mishaps: Mishaps): Promise<void> {
  const kill: Mishap = async ({ client, command }) => {
    const { device } = mishaps.till;
    await device.sh(`kill -KILL ${await device.property(AGENT, "MainPID")}`);
    // The old transfer stays held, so the next agent must end it.
    await untilServed(client);
    // The command would wait two minutes for the dead agent.
    command.kill("SIGINT");
  };
  assertFailed(await mishaps.duringExport(WITHIN_TAR, kill));
  assertEquals((await mishaps.duringImport(CLEARING, kill)).data, "old");
  assertEquals((await mishaps.duringImport(FILLING, kill)).data, "new");
}

/** Takes the device's free space until the result is disposed of. It is only allocated, so that this machine has room. */
async function fillDisk(device: Device, leftBytes = 0): Promise<AsyncDisposable> {
  await device.sh(`free=$(df --output=avail -B1 ${PODMAN_STORAGE} | tail -1)
    fallocate -l $((free - ${leftBytes + MIB})) ${FILLER}
    [ ${leftBytes} != 0 ] || cat /dev/zero >>${FILLER} || :`);
  return { [Symbol.asyncDispose]: async () => void await device.sh(`rm ${FILLER}`) };
}

export async function fillDisks(mishaps: Mishaps): Promise<void> {
  const { archive, till } = mishaps;
  await till.skipWatch();
  const outagesMs = await till.sales.keptDuring(async () => {
    await using _ = await fillDisk(till.device, 20 * MIB);
    for (const start of [() => till.startExport("refused.tgz"), () => till.startImport(archive)]) {
      await using command = start();
      assertFailed({ code: await exitCode(command), output: command.output }, NO_SPACE);
    }
  });
  assertEquals(outagesMs, [], "a refusal has stopped the till");

  const untilCommandEnds: Mishap = async ({ client, command, goOn }) => {
    await using _ = await fillDisk(till.device);
    await goOn();
    await exitCode(command);
    // The till has room again only if the device has deleted the unfinished copy.
    await untilServed(client);
  };
  assertFailed(await mishaps.duringExport(WITHIN_TAR, untilCommandEnds), NO_SPACE);
  const unpacked = await mishaps.duringImport(WITHIN_TAR, untilCommandEnds);
  assertFailed(unpacked, NO_SPACE);
  assertEquals(unpacked.data, "old");

  // Renames may succeed on a full disk, so either data is right.
  await mishaps.duringImport(CLEARING, async ({ command, goOn }) => {
    await using _ = await fillDisk(till.device);
    await followUntil(till.device, SWAPPED, () => goOn().then(() => command.ended));
  });
}

function powerCut(device: Device): Mishap {
  return async ({ command }) => {
    await device.cut();
    // The command would wait two minutes for the device.
    command.kill("SIGINT");
    await device.boot();
  };
}

export async function cutPower(mishaps: Mishaps): Promise<void> {
  const { device } = mishaps.till;
  const cut = powerCut(device);
  assertFailed(await mishaps.duringExport(WITHIN_TAR, cut));
  assertEquals((await mishaps.duringImport("sending", cut)).data, "old");
  assertEquals((await mishaps.duringImport(WITHIN_TAR, cut)).data, "old");

  // A file system may write the first of several renames before anybody asks for that.
  const syncAndCut: Mishap = async (held) => {
    await device.sh(`sync -f ${PODMAN_STORAGE}`);
    await cut(held);
  };
  assertEquals((await mishaps.duringImport(CLEARING, syncAndCut)).data, "old");
  assertEquals((await mishaps.duringImport(FILLING, syncAndCut)).data, "new");
}

/** Counts the syncs of a whole import, and then cuts the power of one import at each of them. */
export async function cutPowerAtSyncs(mishaps: Mishaps, pattern: "before sync" | "after sync"): Promise<void> {
  const { archive, till, till: { device } } = mishaps;
  let syncs = 0;
  const { displaced } = await till.sales.swappedDuring(archive.rows, async () => {
    const { steps } = await followUntil(device, NO_STEP, () => till.succeeds(till.startImport(archive)));
    syncs = steps.filter((step) => step === pattern).length;
  });
  await till.undo(displaced);

  const ends: string[] = [];
  for (let nth = 1; nth <= syncs; nth++) {
    ends.push((await mishaps.duringImport({ pattern, nth }, powerCut(device))).data);
  }
  assertMatch(ends.join(" "), /^(old )+new( new)*$/);
}
