import { assertEquals } from "@std/assert";
import { hiddenFetchErrors, sourcesToSkip, unusableSources } from "./unusable_sources.ts";

// The messages are those of apt 2.6 with gpgv, and of apt 3.0 with sqv.

const SITE = "http://deb.example/debian";
const TARGETS = `${SITE} stable /lists/stable_Packages
${SITE} old /lists/old_Packages
${SITE} old /lists/old_Translation-en
${SITE}/flat ./ /lists/flat_._Packages
${SITE}/bare  /lists/bare_Packages
mirror+file:/etc/apt/mirrors.list old /lists/mirrors_Packages
`;
const NOT_UPDATED = "W: An error occurred during the signature verification. " +
  "The repository is not updated and the previous index files will be used.";
const SQV = "Sub-process /usr/bin/sqv returned an error code (1), error message is:";

function missing(source: string, cause = "404  Not Found [IP: 192.0.2.1 80]", fetchedFrom = source): string {
  return `Err:2 ${fetchedFrom} Release\n  ${cause}\nE: The repository '${source} Release' no longer has a Release file.\n`;
}

function unverified(verifier: string, cause: string): string {
  return `Err:2 ${SITE} old InRelease\n  ${cause}\n${NOT_UPDATED} ${verifier}: ${SITE} old InRelease: ${cause}
E: Failed to fetch ${SITE}/dists/old/InRelease  ${cause}
E: Some index files failed to download. They have been ignored, or old ones used instead.\n`;
}

function expired(folder: string): string {
  return `E: Release file for ${folder}/InRelease is expired (invalid since 5min 2s). Updates for this repository will not be applied.\n`;
}

function skipped(output: string, targets = TARGETS): string[] {
  return sourcesToSkip(unusableSources(output), targets).map(({ name, problem }) => `${name}: ${problem}`);
}

Deno.test("a source that is gone is skipped, with all of its index files and no others", () => {
  assertEquals(sourcesToSkip(unusableSources(missing(`${SITE} old`)), TARGETS), [
    { name: `${SITE} old`, problem: "gone", indexFiles: ["/lists/old_Packages", "/lists/old_Translation-en"] },
  ]);
  assertEquals(skipped(missing(`${SITE}/flat ./`, "410  Gone")), [`${SITE}/flat ./: gone`]);
  assertEquals(skipped(missing(`${SITE}/bare `)), [`${SITE}/bare: gone`]);
  const mirrors = "mirror+file:/etc/apt/mirrors.list old";
  assertEquals(skipped(missing(mirrors, undefined, `${SITE} old`)), [`${mirrors}: gone`]);
});

Deno.test("a source with trusted=yes is skipped if its lists are gone, but not for an unknown key", () => {
  const gone = (source: string, ...lists: string[]) =>
    `Ign:1 ${source} Release\n${lists.map((list) => `Err:2 ${source}${list}\n  404  File not found\n`).join("")}`;
  const unknownKey = `W: GPG error: ${SITE} stable InRelease: The following signatures couldn't be verified\n`;
  const output = gone(`${SITE} old`, "/main amd64 Packages", "/main Sources") + gone(`${SITE}/flat ./`, " Packages") +
    gone(`${SITE}/bare `, " Packages") + unknownKey;
  assertEquals(skipped(output), [`${SITE} old: gone`, `${SITE}/flat ./: gone`, `${SITE}/bare: gone`]);
});

Deno.test("a source whose key is missing or expired is skipped, with either verifier", () => {
  for (
    const output of [
      unverified("GPG error", "The following signatures were invalid: EXPKEYSIG 885A9680888C618A old"),
      unverified("GPG error", "The following signatures couldn't be verified because the public key is not available"),
      unverified("OpenPGP signature verification failed", `${SQV} Missing key 46FD58AA, which is needed to verify`),
      unverified("OpenPGP signature verification failed", `${SQV} Signing key on A1FEFB81 is not bound:`),
      `E: The repository '${SITE} old Release' is no longer signed.\n`,
    ]
  ) assertEquals(skipped(output), [`${SITE} old: signature or key not valid`], output);
});

Deno.test("a source that has expired or changed its origin is skipped, and named without its login", () => {
  const changed = `E: Repository '${SITE} old InRelease' changed its 'Origin' value from 'A' to 'B'\n`;
  assertEquals(skipped(changed + expired("http://site:s3cret@deb.example/debian/flat/.")), [
    `${SITE} old: origin, label or suite changed`,
    `${SITE}/flat ./: Release file expired`,
  ]);
  assertEquals(skipped(expired(`${SITE}/dists/old`)), [`${SITE} old: Release file expired`]);
});

Deno.test("a source's problem is the cause of its failure, although apt says that its Release file is gone", () => {
  for (const cause of ["Could not resolve 'deb.example'", "503  Service Unavailable", "407  Proxy Authentication"]) {
    assertEquals(skipped(missing(`${SITE} old`, cause)), [`${SITE} old: unreachable`], cause);
  }
  assertEquals(skipped(missing(`${SITE} old`, "403  Forbidden")), [`${SITE} old: access refused`]);
});

Deno.test("a source that fails beside one that is gone counts as unreachable, also if it lacks only an index file", () => {
  for (
    const other of [
      `Err:3 ${SITE} stable InRelease\n  Connection failed [IP: 192.0.2.1 80]\n`,
      `Err:3 ${SITE} stable/main amd64 Packages\n  404  Not Found\n`,
      `Err:3 ${SITE} stable/main Translation-en\n  Connection timed out\n`,
    ]
  ) assertEquals(skipped(other + missing(`${SITE} old`)), [`${SITE} old: gone`, `${SITE} stable: unreachable`], other);
});

Deno.test("a mirror list whose mirror is unreachable is skipped, unless another list has the same suite", () => {
  const down = "Err:3 http://mirror.example/debian old InRelease\n  Connection failed\n";
  const list = "mirror+file:/etc/apt/mirrors.list old: unreachable";
  assertEquals(skipped(down), [list]);
  assertEquals(skipped(down + missing(`${SITE} stable`)), [`${SITE} stable: gone`, list]);
  assertEquals(skipped(down, `${TARGETS}mirror+file:/etc/apt/other.list old /lists/other_Packages\n`), []);
});

Deno.test("nothing is skipped if anything else has failed too", () => {
  const early = `E: Release file for ${SITE}/dists/stable/InRelease is not valid yet (invalid for another 2d).\n`;
  assertEquals(skipped(early + missing(`${SITE} old`)), []);
});

Deno.test("nothing is skipped if no source would be left, or if the source's index files are unknown", () => {
  assertEquals(skipped(missing(`${SITE} old`), `${SITE} old /lists/old_Packages\n`), []);
  assertEquals(skipped(missing(`${SITE} old`) + missing(`${SITE} other`)), []);
});

Deno.test("an unreachable mirror gets an error of its own only beside an unusable source", () => {
  const down = `Err:3 ${SITE} stable InRelease\n  Connection failed\n`;
  const error = `E: Failed to fetch ${SITE} stable InRelease: Connection failed`;
  assertEquals(hiddenFetchErrors(down + missing(`${SITE} old`)), [error]);
  assertEquals(hiddenFetchErrors(down + expired(`${SITE}/dists/old`)), [error]);
  assertEquals([hiddenFetchErrors(down), hiddenFetchErrors(missing(`${SITE} old`))], [[], []]);
});
