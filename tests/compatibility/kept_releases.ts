/**
 * The earlier releases, and tests that run with their programs. Only the previous release must work fully with today's.
 * The others take part where they write data that must still open, or where their devices are upgraded.
 *
 * @module
 */
import { buildRelease, type EarlierRelease, missingHistory, nameOf } from "../../testing/builds/earlier_release.ts";

/** The oldest of all. It reports the version 0.1.0, and has no control plane's folder yet. */
export const FIRST_RELEASE = "7da08101db5b4378b1e6a4a104b823c41be92293";

/** The first with a control plane's folder, backups, exports, schedules and custom resources. */
export const RELEASE_0_1_0 = "8843483531e575f64fe0fda716fb7c549c3f0119";

/** A preview of 0.2.0, the first with entries of schema 5, stable versions, reboot tasks and change windows. */
export const STABLE_VERSIONS_PREVIEW = "e81a09f43153b90888276cc91ed54d6284258a8f";

/** The last whose containers have no fixed addresses. */
export const RELEASE_0_2_0 = "6ffc9c83f9c042de7cdbf65e4340b7b5df2177f0";

/** The first that publishes layer deltas, and the last that installs nats-server 2.10. */
export const RELEASE_0_3_0 = "e847f62046c9509cd2c6eefad4939798c531a260";

/** The first whose settings packages have a trial. */
export const RELEASE_0_4_0 = "8ac029285d3814973a6ad1b658fc79305e68f37b";

/** Version 0.5.0, the release before today's. */
export const PREVIOUS_RELEASE = "20a0bbaedd180b7c628fdd66affb5dc20a746901";

/** Every release after the first, in order. */
export const LATER_RELEASES: readonly string[] = [
  RELEASE_0_1_0,
  // A preview of 0.2.0, the first with join tokens, secrets, moves, and waves for deployments.
  "437d2d72cc14fbfc2c370e78359e0688deff3a70",
  STABLE_VERSIONS_PREVIEW,
  // The last preview of 0.2.0.
  "28fc447c462006194e3aba424657c26a87469035",
  RELEASE_0_2_0,
  RELEASE_0_3_0,
  RELEASE_0_4_0,
  PREVIOUS_RELEASE,
];

export const ALL_RELEASES: readonly string[] = [FIRST_RELEASE, ...LATER_RELEASES];

/** What releases offered and stored, a folder for each; it needs no history. */
export const FIXTURES: URL = new URL("fixtures/", import.meta.url);

const missing = new Map<string, string | null>();
for (const commit of ALL_RELEASES) missing.set(commit, await missingHistory(commit));

/**
 * Registers a test with the previous release, or one for each release in `only`; it is skipped, with the reason in its name, where there is no history to
 * build the release from.
 *
 * @param name What the test shows
 * @param fn The test
 * @param options The releases to run it with, and another reason to skip it
 */
export function testWithRelease(
  name: string,
  fn: (release: EarlierRelease) => Promise<void>,
  { only = [PREVIOUS_RELEASE], skip = null }: { readonly only?: readonly string[]; readonly skip?: string | null } = {},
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
