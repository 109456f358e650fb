/**
 * Finds the sources that an upgrade can go on without, in the output of a failed `apt-get update`: those that have
 * answered, but are gone or cannot be trusted. Pure.
 *
 * @module
 */

/** What apt's closing messages say about a source, whose address is the first group. */
const VERDICTS: readonly (readonly [pattern: RegExp, problem: string])[] = [
  [/^E: The repository '(.+) Release' (?:does not have|no longer has) a Release file/, "gone"],
  [/^E: The repository '(.+) (?:In)?Release' is (?:not|no longer) signed/, "signature or key not valid"],
  [
    /^W: An error occurred during .*(?:GPG error|OpenPGP signature verification failed): (.+?) (?:In)?Release: /,
    "signature or key not valid",
  ],
  [/^E: Release file for (\S+)\/(?:In)?Release is expired/, "Release file expired"],
  [/^E: Repository '(.+) (?:In)?Release' changed its '\w+' value/, "origin, label or suite changed"],
];

/** A file that apt could not use, with the cause on the next line. */
const FAILED_FILE = /^Err:\d+ (.+)\n +(.*)/gm;
const RELEASE_FILE = / (?:InRelease|Release|Release\.gpg)$/;
/** A package list, as `URI SUITE/COMPONENT ARCHITECTURE Packages` or `URI FOLDER Packages`. */
const PACKAGE_LIST = /^(\S+ \S*?)(?:\/[^/ ]+(?: \S+)?)? (?:Packages|Sources)$/;
const NOT_FOUND = /^(?:404|410) |^File not found/;
const NOT_VERIFIED =
  /^The following signatures |^At least one invalid signature|^Sub-process \S*sqv returned an error code/;

/** Errors that only repeat what {@link FAILED_FILE} has said. */
const REPEATED = /^E: (?:Failed to fetch |Some index files failed to download)/;

export interface SkippedSource {
  /** Its URI and suite, without a login. */
  readonly name: string;
  readonly problem: string;
  /** The paths of its index files, without the suffix of a compression. */
  readonly indexFiles: readonly string[];
}

interface FailedFile {
  readonly file: string;
  readonly cause: string;
  /** Set for a missing package list of a source that has no Release file either. */
  readonly goneSource: string | undefined;
}

function failedFiles(output: string): FailedFile[] {
  // A source with `trusted=yes` needs no Release file, so apt ignores its absence and fails only on the package lists.
  const withoutRelease = Array.from(output.matchAll(/^Ign:\d+ (.+) Release$/gm), ([, address]) => address);
  return Array.from(output.matchAll(FAILED_FILE), ([, file = "", cause = ""]) => {
    const source = PACKAGE_LIST.exec(file)?.[1];
    const isGone = NOT_FOUND.test(cause) && withoutRelease.includes(source);
    return { file, cause, goneSource: isGone ? source : undefined };
  });
}

/** Whether the source itself is at fault, so that no retry helps. */
function isLasting({ file, cause, goneSource }: FailedFile): boolean {
  if (goneSource !== undefined) return true;
  return RELEASE_FILE.test(file) && (NOT_FOUND.test(cause) || NOT_VERIFIED.test(cause));
}

/** apt names a source either as `URI SUITE` or by the URL of its folder. This gives both the same form. */
function folderOf(address: string): string {
  const [uri = "", suite = "/"] = address.replace(/\/\/[^/]*@/, "//").split(" ");
  const isFlat = suite === "" || suite.endsWith("/");
  const folder = isFlat ? `${uri}/${suite}` : `${uri}/dists/${suite}`;
  return folder.replace(/[./]*\/$|\/\.$/, "");
}

function verdictOf(line: string): [folder: string, problem: string] | undefined {
  for (const [pattern, problem] of VERDICTS) {
    const address = pattern.exec(line)?.[1];
    if (address !== undefined) return [folderOf(address), problem];
  }
  return undefined;
}

/**
 * The problem of each unusable source, by its folder. Empty if anything else has failed too. The cause of each failed
 * file decides, because apt also says "no longer has a Release file" when the link breaks at the wrong moment.
 */
export function unusableSources(output: string): Map<string, string> {
  const lines = output.split("\n");
  const problems = new Map(lines.map(verdictOf).filter((verdict) => verdict !== undefined));
  const files = failedFiles(output);
  for (const { goneSource } of files) if (goneSource !== undefined) problems.set(folderOf(goneSource), "gone");
  const failedSources = new Set(files.map(({ file, goneSource }) => goneSource ?? file));
  const hasOtherError = lines.some((line) => line.startsWith("E:") && !REPEATED.test(line) && !verdictOf(line));
  const isExplained = files.every(isLasting) && failedSources.size <= problems.size;
  return isExplained && !hasOtherError ? problems : new Map();
}

/**
 * If one source is unusable and another unreachable, apt's errors name only the first. This returns errors for the
 * second, which is what fails the refresh and is worth a retry. It returns none in any other case.
 */
export function hiddenFetchErrors(output: string): string[] {
  const files = failedFiles(output);
  const hasUnusable = files.some(isLasting) ||
    /^E: (?:Release file for .* is expired|Repository .* changed)/m.test(output);
  if (!hasUnusable) return [];
  return files.filter((one) => !isLasting(one)).map(({ file, cause }) => `E: Failed to fetch ${file}: ${cause}`);
}

/**
 * The sources to skip. None if no source would be left, or if an unusable one is not among apt's sources: its index
 * files could then not be removed.
 *
 * @param indexTargets The output of `indexFilesCommand`
 */
export function sourcesToSkip(problems: ReadonlyMap<string, string>, indexTargets: string): SkippedSource[] {
  const targets = Array.from(
    indexTargets.matchAll(/^(\S+ \S*) (\/\S+)$/gm),
    ([, name = "", path = ""]) => ({ name, path }),
  );
  const byFolder = Map.groupBy(targets, ({ name }) => folderOf(name));
  const skipped: SkippedSource[] = [];
  for (const [folder, problem] of problems) {
    const own = byFolder.get(folder) ?? [];
    const name = own[0]?.name.trim();
    if (name === undefined) return [];
    skipped.push({ name, problem, indexFiles: own.map(({ path }) => path) });
  }
  return skipped.length < byFolder.size ? skipped : [];
}
