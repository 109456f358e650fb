/**
 * Finds the sources that an upgrade can go on without, in the output of a failed `apt-get update`: those that are
 * gone, refuse the device, cannot be trusted or cannot be reached. Pure.
 *
 * @module
 */

/** Maps apt's closing messages about a source to that source's problem. Each pattern captures the source's address. */
const VERDICTS: readonly (readonly [pattern: RegExp, problem: SourceProblem])[] = [
  [/^E: The repository '(.+) Release' (?:does not have|no longer has) a Release file/, "gone"],
  [/^E: The repository '(.+) (?:In)?Release' is (?:not|no longer) signed/, "signature or key not valid"],
  [
    /^W: An error occurred during .*(?:GPG error|OpenPGP signature verification failed): (.+?) (?:In)?Release: /,
    "signature or key not valid",
  ],
  [/^E: Release file for (\S+)\/(?:In)?Release is expired/, "Release file expired"],
  [/^E: Repository '(.+) (?:In)?Release' changed its '\w+' value/, "origin, label or suite changed"],
];

/** Matches apt's `Err:` line and the indented line after it. Captures the failed file and the cause. */
const FAILED_FILE = /^Err:\d+ (.+)\n +(.*)/gm;
const RELEASE_FILE = / (?:InRelease|Release|Release\.gpg)$/;
/** An index file, such as `URI SUITE/COMPONENT ARCHITECTURE Packages` or `URI FOLDER Packages`. */
const INDEX_FILE = /^(\S+ \S*?)(?:\/[^/ ]+(?: \S+)?)? (?:Packages|Sources|Translation-\S+)$/;
const REFUSED = /^40[123] /;
const NOT_FOUND = /^(?:404|410) |^File not found/;
const NOT_VERIFIED =
  /^The following signatures |^At least one invalid signature|^Sub-process \S*sqv returned an error code/;

/** apt's closing errors that only repeat its earlier `Err:` lines about single files. */
const REPEATED = /^E: (?:Failed to fetch |Some index files failed to download)/;

type SourceProblem =
  | "gone"
  | "access refused"
  | "signature or key not valid"
  | "Release file expired"
  | "origin, label or suite changed"
  /** The only problem that a retry may solve. */
  | "unreachable";

export interface SkippedSource {
  /** The source's URI and suite, without credentials. */
  readonly name: string;
  readonly problem: SourceProblem;
  /** The paths of the source's index files, without a compression suffix such as `.lz4`. */
  readonly indexFiles: readonly string[];
}

interface FailedFile {
  readonly file: string;
  readonly cause: string;
  /** The address from which apt tried to fetch the file. */
  readonly source: string;
  readonly problem: SourceProblem;
}

function failedFiles(output: string): FailedFile[] {
  // A source with `trusted=yes` needs no Release file, so apt ignores its absence and fails only on the package lists.
  const withoutRelease = Array.from(output.matchAll(/^Ign:\d+ (.+) Release$/gm), ([, address]) => address);
  return Array.from(output.matchAll(FAILED_FILE), ([, file = "", cause = ""]) => {
    const source = INDEX_FILE.exec(file)?.[1] ?? file.replace(RELEASE_FILE, "");
    // A mirror that has its Release file but lacks an index file might just be syncing. Classify it as `unreachable`,
    // so that it is retried.
    const lacksRelease = RELEASE_FILE.test(file) || withoutRelease.includes(source);
    return { file, cause, source, problem: lacksRelease ? problemOf(cause) : "unreachable" };
  });
}

function problemOf(cause: string): SourceProblem {
  if (NOT_FOUND.test(cause)) return "gone";
  if (REFUSED.test(cause)) return "access refused";
  return NOT_VERIFIED.test(cause) ? "signature or key not valid" : "unreachable";
}

/** Whether the source itself is at fault, so that no retry helps. */
function isLasting({ problem }: FailedFile): boolean {
  return problem !== "unreachable";
}

/** Whether the source's server has answered, but has given the device no index. */
function isWithheld({ problem }: { readonly problem: SourceProblem }): boolean {
  return problem === "access refused" || problem === "gone";
}

/** apt names a source either as `URI SUITE` or by the URL of its folder. This gives both the same form. */
function folderOf(address: string): string {
  const [uri = "", suite = "/"] = address.replace(/\/\/[^/]*@/, "//").split(" ");
  const isFlat = suite === "" || suite.endsWith("/");
  const folder = isFlat ? `${uri}/${suite}` : `${uri}/dists/${suite}`;
  return folder.replace(/[./]*\/$|\/\.$/, "");
}

function verdictOf(line: string): [folder: string, problem: SourceProblem] | undefined {
  for (const [pattern, problem] of VERDICTS) {
    const address = pattern.exec(line)?.[1];
    if (address !== undefined) return [folderOf(address), problem];
  }
  return undefined;
}

/**
 * Maps the folder URL of each unusable source to its problem. The map is empty if anything else has failed too.
 *
 * The cause that apt prints for a failed file overrides apt's closing message. That message can say "no longer has a
 * Release file" when only the connection broke.
 */
export function unusableSources(output: string): Map<string, SourceProblem> {
  const lines = output.split("\n");
  const hasOtherError = lines.some((line) => line.startsWith("E:") && !REPEATED.test(line) && !verdictOf(line));
  if (hasOtherError) return new Map();
  const problems = new Map(lines.map(verdictOf).filter((verdict) => verdict !== undefined));
  const hasMirrorList = problems.keys().some((folder) => folder.startsWith("mirror"));
  const files = failedFiles(output);
  for (const { source, problem } of files) {
    const folder = folderOf(source);
    // For a mirror list, apt's closing message names the list's URI, but each failed file names a mirror's URI. Do not
    // count that mirror as a second source.
    const isMirror = hasMirrorList && !problems.has(folder) && problem !== "unreachable";
    if (!isMirror) problems.set(folder, problem);
  }
  const isExplained = new Set(files.map(({ source }) => source)).size <= problems.size;
  return isExplained ? problems : new Map();
}

/**
 * Builds an error line for each file that apt could not fetch, if apt's own errors would mislead. Otherwise returns an
 * empty list. apt misleads in two cases:
 * - One source is unreachable and another is permanently unusable. apt names only the second.
 * - A source answers with an HTTP error, such as 401 or 503. apt calls it "not signed".
 */
export function hiddenFetchErrors(output: string): string[] {
  const files = failedFiles(output);
  const isCalledUnsigned = /^E: The repository .* is (?:not|no longer) signed/m.test(output);
  const isMisleading = isCalledUnsigned || files.some(isLasting) ||
    /^E: (?:Release file for .* is expired|Repository .* changed)/m.test(output);
  if (!isMisleading) return [];
  const unreachable = files.filter((one) => !isLasting(one));
  const hidden = unreachable.length === 0 && isCalledUnsigned ? files.filter(isWithheld) : unreachable;
  return hidden.map(({ file, cause }) => `E: Failed to fetch ${file}: ${cause}`);
}

/**
 * Returns the apt sources to skip. The list is empty if apt lists no index files for an unusable source, because the
 * caller must delete those files to skip the source.
 *
 * It is also empty if skipping would leave no source, unless the only source is the fleet's repository, and that is gone
 * or refuses access. The task then fails for its settings, as it does beside other sources.
 *
 * @param indexTargets The output of `indexFilesCommand`
 * @param repository The name of the fleet's repository, if the device is subscribed
 */
export function sourcesToSkip(
  problems: ReadonlyMap<string, SourceProblem>,
  indexTargets: string,
  repository?: string,
): SkippedSource[] {
  const targets = Array.from(
    indexTargets.matchAll(/^(\S+ \S*) (\/\S+)$/gm),
    ([, name = "", path = ""]) => ({ name, path }),
  );
  const byFolder = Map.groupBy(targets, ({ name }) => folderOf(name));
  const skipped = new Map<string, SkippedSource>();
  for (const [folder, problem] of problems) {
    const own = byFolder.get(folder) ?? byFolder.get(mirrorListOf(folder, targets)) ?? [];
    const name = own[0]?.name.trim();
    if (name === undefined) return [];
    skipped.set(name, { name, problem, indexFiles: own.map(({ path }) => path) });
  }
  const sources = [...skipped.values()];
  const isOnlyRepository = sources.every((source) => source.name === repository && isWithheld(source));
  return skipped.size < byFolder.size || isOnlyRepository ? sources : [];
}

/**
 * Finds the `mirror+file:` or similar source that a mirror's folder belongs to, and returns that source's folder. apt
 * does not always name the source of a failed mirror, so the two are matched by their suite. The result is empty unless
 * exactly one mirror list has that suite.
 */
function mirrorListOf(mirrorFolder: string, targets: readonly { readonly name: string }[]): string {
  const hasSuite = (name: string) => mirrorFolder.endsWith(folderOf(name.slice(name.indexOf(" "))));
  const lists = targets.filter(({ name }) => name.startsWith("mirror") && hasSuite(name));
  const [folder = "", ...others] = new Set(lists.map(({ name }) => folderOf(name)));
  return others.length === 0 ? folder : "";
}
