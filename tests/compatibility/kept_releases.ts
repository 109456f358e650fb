/**
 * The earlier releases whose promises are kept, and tests that run for each of them.
 *
 * @module
 */
import { buildRelease, type EarlierRelease, missingHistory, nameOf } from "../../testing/builds/earlier_release.ts";

export const FIRST_RELEASE = "7da08101db5b4378b1e6a4a104b823c41be92293";

/** The first with a control plane's folder, backups, exports, schedules and custom resources. */
export const SECOND_RELEASE = "8843483531e575f64fe0fda716fb7c549c3f0119";

/** The first with join tokens, secrets, moves, and waves for deployments. */
export const THIRD_RELEASE = "437d2d72cc14fbfc2c370e78359e0688deff3a70";

/** The first with entries of schema 5, stable versions, reboot tasks and change windows. */
export const FOURTH_RELEASE = "e81a09f43153b90888276cc91ed54d6284258a8f";

/** The last whose reports say only in their error text that a device has rolled back. */
export const FIFTH_RELEASE = "28fc447c462006194e3aba424657c26a87469035";

/** Version 0.2.0, the first with package lists and with backups that hold the keys. */
export const SIXTH_RELEASE = "6ffc9c83f9c042de7cdbf65e4340b7b5df2177f0";

/** Version 0.3.0, the first with support sessions, layer deltas and settings packages. */
export const SEVENTH_RELEASE = "e847f62046c9509cd2c6eefad4939798c531a260";

/** Version 0.4.0, the first with entries of schema 6, the trial of settings, and nats-server 2.15. */
export const EIGHTH_RELEASE = "8ac029285d3814973a6ad1b658fc79305e68f37b";

/** Version 0.5.0, the release before today's. */
export const PREVIOUS_RELEASE = "20a0bbaedd180b7c628fdd66affb5dc20a746901";

export const LATER_RELEASES: readonly string[] = [
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
  SIXTH_RELEASE,
  SEVENTH_RELEASE,
  EIGHTH_RELEASE,
  PREVIOUS_RELEASE,
];

/**
 * The releases that differ most from today's. A test that takes many seconds runs only with these, and
 * `joined_fleet_test.ts` and `devices_test.ts` pair the programs of the newer ones with today's in less time.
 */
export const OLDEST_RELEASES: readonly string[] = [FIRST_RELEASE, SECOND_RELEASE];

/** The releases whose promises are kept: what they offered, wrote and sent goes on working. */
const EARLIER_RELEASES = [FIRST_RELEASE, ...LATER_RELEASES];

/** What releases offered and stored, a folder for each; it needs no history. */
export const FIXTURES: URL = new URL("fixtures/", import.meta.url);

const missing = new Map<string, string | null>();
for (const commit of EARLIER_RELEASES) missing.set(commit, await missingHistory(commit));

/** Every earlier release that can be built here. */
export function availableReleases(): Promise<EarlierRelease[]> {
  return Promise.all(EARLIER_RELEASES.filter((commit) => missing.get(commit) === null).map(buildRelease));
}

/**
 * Registers a test for each earlier release; it is skipped, with the reason in its name, where there is no history to
 * build the release from.
 *
 * @param name What the test shows
 * @param fn The test
 * @param options The releases that have what the test needs, and another reason to skip it
 */
export function testWithRelease(
  name: string,
  fn: (release: EarlierRelease) => Promise<void>,
  { only = EARLIER_RELEASES, skip = null }: { readonly only?: readonly string[]; readonly skip?: string | null } = {},
): void {
  for (const commit of only) {
    const reason = missing.get(commit) ?? skip;
    Deno.test({
      name: `${nameOf(commit)}: ${name}${reason === null ? "" : ` (skipped: ${reason})`}`,
      ignore: reason !== null,
      fn: async () => await fn(await buildRelease(commit)),
    });
  }
}
