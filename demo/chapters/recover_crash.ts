/**
 * Third chapter: the updater is killed in the middle of a switch.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { FleetDevice } from "../../testing/fleet/fleet_device.ts";
import { COMPLETES, expectEnd, expectEqual, ROLLED_BACK } from "../expectation.ts";
import type { Story } from "../story.ts";

const DEVICE = "device-2";
const VERSION = "1.3.0";
const PREVIOUS = "1.1.0";
const PRIORITY = 20;
const NAME = "agent-1-3";

/** Holds a good agent's start until a file exists, so that even a busy machine has a switch to be killed in. */
function slowStart(file: string): string {
  return 'if (!Deno.args.includes("--self-test") && !Deno.args.includes("--version")) ' +
    `while (!await Deno.stat(${
      JSON.stringify(file)
    }).catch(() => null)) await new Promise((go) => setTimeout(go, 100));`;
}

export async function recoverCrash(story: Story): Promise<void> {
  const { screen, world } = story;
  const device = world.fleet.device(DEVICE);
  screen.heading("3. The updater is killed in the middle of a switch");
  screen.say(
    `${DEVICE} gets a good release that is slow to start. We kill the updater during that start, after it has ` +
      "stopped the old agent and switched the link. A power cut would leave the same journal.",
  );
  const mayStart = `${world.directory}/may-start`;
  const build = { version: VERSION, prelude: slowStart(mayStart) };
  const release = await world.publish({ name: NAME, build, deviceId: DEVICE, priority: PRIORITY });
  const before = await selectedBinary(device);
  await story.fleetctl("apply", "-f", release.file);
  const failed = await killInSwitch(story, device);
  await Deno.writeTextFile(mayStart, "");
  story.check(expectEqual(`${DEVICE}, selected binary and its SHA-256`, before, await selectedBinary(device)));
  await story.deviceStatus(
    DEVICE,
    "counted as RolledBack",
    ({ desiredReason }) => desiredReason === "RolledBack",
  );
  screen.say(
    'The journal said "activating", so the restarted updater first restored the previous agent. The binary was ' +
      "not at fault, but the operator retries only when you ask:",
  );
  await story.fleetctl("release", "retry", NAME);
  const again = await story.endOf(DEVICE, VERSION, failed);
  story.check(expectEnd(`${DEVICE}, ${VERSION} again`, { phases: COMPLETES, runs: VERSION }, again));
}

/** Kills the updater while the candidate starts, starts it again, and checks the end. @returns the attempt */
async function killInSwitch(story: Story, device: FleetDevice): Promise<string | undefined> {
  const { board } = story;
  const starting = await story.wait(`${DEVICE}, the start of ${VERSION}`, async () => {
    const status = (await device.state())?.transaction?.status;
    return status?.targetVersion === VERSION && status.phase === "starting" ? status : null;
  });
  await device.killUpdater();
  board.saw(DEVICE, starting);
  board.note(DEVICE, "SIGKILL: the updater dies while the agent is starting");
  story.check(expectEqual(`${DEVICE}, journal phase after the kill`, "activating", await journalPhase(device)));
  board.note(DEVICE, "the updater restarts and reads its journal");
  device.startUpdater();
  await story.wait(`${DEVICE}, its updater`, async () => await device.state() !== null);
  board.note(DEVICE, null);
  const { status } = await story.checkEnd("recovery after the kill", DEVICE, VERSION, {
    phases: ROLLED_BACK,
    reason: "Interrupted",
    failureClass: "environment",
    runs: PREVIOUS,
  });
  story.rollbacks.push(status);
  return status.attemptId;
}

async function journalPhase({ paths }: FleetDevice): Promise<string> {
  const { body } = JSON.parse(await Deno.readTextFile(paths.journal));
  return body.transaction.phase;
}

async function selectedBinary({ paths, root }: FleetDevice): Promise<string> {
  const path = await Deno.readLink(paths.agentLink);
  return `${path.replace(root, "")} ${sha256Hex(await Deno.readFile(path)).slice(0, 12)}`;
}
