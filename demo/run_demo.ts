/**
 * The demo from its first line to its last: start, chapters, figures, end.
 *
 * @module
 */
import { errorText } from "../contracts/core/errors.ts";
import { aborted } from "../lib/async.ts";
import { Board } from "./board.ts";
import { appearAndUpgrade } from "./chapters/appear.ts";
import { deployContainers } from "./chapters/deploy.ts";
import { showLogins } from "./chapters/log_in.ts";
import { recoverCrash } from "./chapters/recover_crash.ts";
import { checkNeverRetried, refuseBadReleases } from "./chapters/refuse_bad.ts";
import { setUpFleet } from "./chapters/set_up.ts";
import { stopAtCanary } from "./chapters/stop_at_canary.ts";
import { FINAL_RELEASE, uniteFleet } from "./chapters/unite.ts";
import { upgradeSystems } from "./chapters/upgrade_system.ts";
import { DEMO_COMMAND } from "./command_line.ts";
import { figureLines, runFigures } from "./figures.ts";
import { keepText } from "./keep_text.ts";
import type { Screen } from "./show/screen.ts";
import { Story, StoryEnded } from "./story.ts";
import { Stopped, throwIfStopping } from "./stopping.ts";
import { DemoFleet } from "./fleet/demo_fleet.ts";

const FIRST_AGENT_VERSION = "1.0.0";

/** How the demo is run. */
export interface DemoOptions {
  readonly directory: string;
  readonly screen: Screen;
  /** Whether the fleet runs on at the end, until the signal. */
  readonly keep: boolean;
  /** Whether the fleet is only set up, without the chapters. */
  readonly skipStory: boolean;
  /** Whether devices log in through the auth callout. */
  readonly auth: boolean;
  /** Whether the resources are in a Kubernetes API server. */
  readonly kubernetes: boolean;
  /** Ends the demo; everything is stopped, and its reason is thrown unless the story had been told to its end. */
  readonly signal: AbortSignal;
}

/**
 * Runs the demo. Nothing that it started runs when it returns or throws; the directory stays.
 *
 * @param options How
 * @returns whether every check passed
 */
export async function runDemo(options: DemoOptions): Promise<boolean> {
  const { directory, screen, keep, skipStory, auth, kubernetes, signal } = options;
  const startMs = performance.now();
  screen.lines(`Harmony Fleet: a whole fleet on this machine. See ${DEMO_COMMAND} --help for details.\n`);
  screen.lines("The operator, agents and updaters are real. Podman, apt and reboots are simulated.\n");
  const agentVersion = skipStory ? FINAL_RELEASE.build.version : FIRST_AGENT_VERSION;
  const world = await DemoFleet.start(directory, signal, (what) => screen.activity(what), {
    auth,
    kubernetes,
    agentVersion,
  });
  screen.activity(null);
  if (world.cluster) screen.lines(`Its resources are in the Kubernetes API server at ${world.cluster.server.url}.\n`);
  const board = new Board(world.fleet, screen);
  try {
    await using dashboard = await world.fleetctl.dashboard().catch(async (error) => {
      await throwIfStopping(signal);
      throw error;
    });
    const invitation = `Watch it in a browser${keep ? "" : " (--keep leaves it running)"}:\n  ${dashboard.url}\n`;
    screen.lines(invitation);
    const story = new Story(world, screen, board, signal);
    await runChapters(story, skipStory ? [() => setUpFleet(story)] : chaptersOf(story));
    if (!skipStory && story.passed) printFigures(story, performance.now() - startMs);
    if (!skipStory || !story.passed) printOutcome(story);
    if (keep) {
      screen.lines(`\n${invitation}`);
      await stayUp(story, skipStory);
    }
    return story.passed;
  } finally {
    screen.activity("stopping the fleet");
    try {
      await board.close();
    } finally {
      await world.close();
    }
    screen.activity(null);
  }
}

type Chapter = () => Promise<void>;

function chaptersOf(story: Story): Chapter[] {
  let failedAttempt: string | undefined;
  let failedAtMs = 0;
  return [
    () => showLogins(story),
    () => appearAndUpgrade(story),
    async () => {
      failedAttempt = await refuseBadReleases(story);
      failedAtMs = performance.now();
    },
    () => recoverCrash(story),
    async () => {
      await checkNeverRetried(story, failedAttempt, failedAtMs);
      await stopAtCanary(story);
    },
    () => uniteFleet(story),
    () => deployContainers(story),
    () => upgradeSystems(story),
  ];
}

/** Runs the chapters in order, and stops after the first that fails. */
async function runChapters(story: Story, chapters: readonly Chapter[]): Promise<void> {
  try {
    for (const chapter of chapters) {
      await chapter();
      if (!story.passed) return;
    }
  } catch (error) {
    await throwIfStopping(story.signal);
    if (error instanceof StoryEnded) return;
    story.check({ what: "the demo", met: false, expected: "no error", found: errorText(error) });
  } finally {
    story.end();
  }
}

function printFigures({ screen, upgrades, rollbacks, artifactBytes }: Story, totalMs: number): void {
  screen.heading("Measurements");
  screen.lines(figureLines(runFigures(upgrades, rollbacks), artifactBytes, totalMs));
}

function printOutcome({ results, screen, passed }: Story): void {
  const wrong = results.filter(({ met }) => !met).length;
  screen.lines(
    passed
      ? `\nAll ${results.length} checks passed.\n`
      : `\n${wrong} of ${results.length} checks failed; see the lines marked WRONG.\n`,
    passed ? "good" : "bad",
  );
}

async function stayUp({ screen, world, signal }: Story, skipStory: boolean): Promise<void> {
  await world.serveReleaseFolder({ version: "2.1.0" });
  await world.serveReleaseFolder({ version: "2.2.0", defect: "exits-1" });
  screen.lines(keepText({
    directory: world.directory,
    manifests: world.manifests,
    configFile: world.fleetctl.configFile,
    releasesUrl: world.fleet.host.origin,
    releasesCaFile: world.fleet.artifactCaFile,
    natsUrl: world.auth?.plane.url ?? world.fleet.server.url,
    kubeconfig: world.cluster?.kubeconfig,
    hasToldStory: !skipStory,
  }));
  if (signal.aborted) return;
  await aborted(signal);
  // Whoever presses Ctrl-C has seen enough; anything else is an error.
  if (!(signal.reason instanceof Stopped)) throw signal.reason;
}
