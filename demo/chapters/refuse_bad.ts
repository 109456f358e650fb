/**
 * Second chapter: bad releases.
 *
 * @module
 */
import { type BadRelease, FIRST_BAD_RELEASES, SECOND_BAD_RELEASES } from "../bad_releases.ts";
import { expectEqual, ROLLED_BACK } from "../expectation.ts";
import { seconds } from "../figures.ts";
import type { Story } from "../story.ts";
import { START_TIMEOUT_MS } from "../fleet/demo_fleet.ts";

const PREVIOUS = "1.1.0";
/** The one whose post-mortem is shown. */
const SHOWN = "device-3";

/** @returns the attempt of {@link SHOWN} that failed, which must never be repeated */
export async function refuseBadReleases(story: Story): Promise<string | undefined> {
  const { screen } = story;
  screen.heading("2. Seven bad releases");
  screen.say(
    "Now each device gets a deliberately broken release, with a higher priority than the good one. Every device " +
      `must end up running 1.1.0. The READY timeout is ${seconds(START_TIMEOUT_MS)} here, and four minutes on a ` +
      "real device.",
  );
  await applyAll(story, FIRST_BAD_RELEASES);
  const first = new Map(FIRST_BAD_RELEASES.map((release) => [release.deviceId, checkBad(story, release)]));
  const second = async () => {
    // A device takes one attempt after the other.
    await Promise.all(SECOND_BAD_RELEASES.map(({ deviceId }) => first.get(deviceId)));
    screen.say("Two devices are already done. They get releases whose manifest does not match the artifact.");
    await applyAll(story, SECOND_BAD_RELEASES);
    await Promise.all(SECOND_BAD_RELEASES.map((release) => checkBad(story, release)));
  };
  await Promise.all([...first.values(), second()]);
  return await showPostMortem(story);
}

async function applyAll(story: Story, releases: readonly BadRelease[]): Promise<void> {
  const files: string[] = [];
  for (const release of releases) files.push("-f", (await story.world.publish(release)).file);
  await story.fleetctl("apply", ...files);
}

async function checkBad(story: Story, release: BadRelease): Promise<void> {
  const { deviceId, what, end, claims, build } = release;
  const expected = { ...end, runs: PREVIOUS };
  const { status } = await story.checkEnd(`a release that ${what}`, deviceId, claims ?? build.version, expected);
  if (end.phases === ROLLED_BACK) story.rollbacks.push(status);
}

async function showPostMortem(story: Story): Promise<string | undefined> {
  const { screen, world } = story;
  for (const { deviceId, end } of [...FIRST_BAD_RELEASES, ...SECOND_BAD_RELEASES]) {
    const wanted = end.phases === ROLLED_BACK ? "RolledBack" : "Failed";
    await story.deviceStatus(
      deviceId,
      `counted as ${wanted}`,
      ({ desiredReason, agentVersion, step }) =>
        desiredReason === wanted && agentVersion === PREVIOUS && step === undefined,
    );
  }
  await story.fleetctl("get", "devices");
  screen.say("Why did it fail? The device has sent a post-mortem:");
  await story.fleetctl("describe", "device", SHOWN);
  const status = await world.fleet.status(SHOWN);
  const { exitCode, lastLines = [] } = status?.postMortem ?? {};
  story.check(expectEqual(`${SHOWN}, exit code in the post-mortem`, "1", String(exitCode)));
  story.check(expectEqual(
    `${SHOWN}, last line in the post-mortem`,
    "broken on purpose: exits with 1",
    lastLines.at(-1) ?? "none",
  ));
  screen.say(
    "The operator remembers which release failed on which device, by version, artifact and revision. It does " +
      'not try again until one of those changes or you run "fleetctl release retry". Editing a selector or a ' +
      "label does not trigger a retry.",
  );
  for (const { deviceId } of FIRST_BAD_RELEASES) {
    const ended = await world.fleet.status(deviceId);
    const written = await world.intent(deviceId);
    story.check(expectEqual(
      `${deviceId}, retries of the failed release`,
      "none",
      written?.attemptId === ended?.attemptId ? "none" : `${written?.attemptId}`,
    ));
  }
  return status?.attemptId;
}

/** The check, some time later, that {@link SHOWN} was left alone. */
export async function checkNeverRetried(
  story: Story,
  failedAttempt: string | undefined,
  sinceMs: number,
): Promise<void> {
  const written = await story.world.intent(SHOWN);
  story.check(expectEqual(
    `${SHOWN}, ${seconds(performance.now() - sinceMs)} later`,
    "still not retried",
    written?.attemptId === failedAttempt ? "still not retried" : `attempt ${written?.attemptId}`,
  ));
}
