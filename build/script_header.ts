/**
 * The first lines of a program in script form: read by `/bin/sh` they start deno on the file itself; read by deno they
 * are a comment and an expression without effect.
 *
 * A plain `#!/usr/bin/env -S deno run …` line does not do: Linux cuts it off after 255 bytes (127 before 5.1) without
 * an error, which would drop permission flags, and gives the interpreter at most one argument. `exec` keeps the
 * process id, so that signals, `READY=1` and the service manager's main process are those of deno.
 *
 * @module
 */

import type { Program } from "./programs.ts";

/** What every program is started with, whatever it does: nothing is read, fetched or asked for besides the file. */
const COMMON_FLAGS = [
  "--quiet",
  "--no-config",
  "--no-lock",
  "--no-npm",
  "--no-remote",
  "--cached-only",
  "--no-prompt",
  "--unstable-net",
  // The name ends in a version, and `-v1.0.0-rc.ts` must not be read as another language.
  "--ext=js",
];

/** The arguments of deno that precede the script's path. */
export function denoArguments(program: Program): string[] {
  const words = ["run", ...COMMON_FLAGS, ...program.permissions];
  if (program.v8Flags.length > 0) words.push(`--v8-flags=${program.v8Flags.join(",")}`);
  return words;
}

/** Sets `$here` to the script's real folder. */
const LOCATE = 'here=$(readlink -f -- "$0"); here=${here%/*}';

/** Sets `$deno` to the first of these shell words that is a program, or else to the one in `PATH`. */
function search(...places: string[]): string {
  return `for deno in ${places.join(" ")} "$(command -v deno)"; do [ -f "$deno" ] && [ -x "$deno" ] && break; done`;
}

/**
 * The header of a release's program. Unless `FLEET_DENO` is set, it runs on the deno at `denoPath`, beside it, in its
 * release folder, or in `PATH`.
 */
export function scriptHeader(program: Program, denoPath: string): string {
  if (!denoPath.startsWith("/")) {
    throw new Error(`Cannot write the script header: "${denoPath}" is not an absolute path`);
  }
  const elsewhere = [
    LOCATE,
    // A device must not come to depend on a deno that its installer does not manage.
    `[ "$here" != "\${deno%/*}" ] || fail "$deno is missing; run install.sh --form script"`,
    // Anyone can put a file beside a script in /tmp.
    '[ ! -k "$here" ] || here=/dev/null',
    search('"$here/deno"', '"${here%/bin/script}/runtime/$(uname -m)/deno"'),
  ];
  return header(program, `deno=${shellWord(denoPath)}; [ -x "$deno" ] || { ${elsewhere.join("; ")}; }`);
}

/**
 * The header of a command in the npm package. It prefers the npm package `deno`, nested or hoisted. That package has no
 * program of its own unless its install script has run, so `@deno/PLATFORM` beside it is tried too.
 */
export function packageHeader(program: Program): string {
  const folders = ['"${here%/dist/*}/node_modules/deno"', '"${here%/node_modules/*}/node_modules/deno"'];
  const places = folders.flatMap((folder) => [`${folder}/deno`, `${folder}/../@deno/*/deno`]);
  return header(program, `${LOCATE}; ${search(...places)}`);
}

function header(program: Program, findDeno: string): string {
  const commands = [
    `fail() { echo ${shellWord(program.name)}": Cannot find deno: $1" >&2; exit 127; }`,
    `deno=$FLEET_DENO; [ -n "$deno" ] || { ${findDeno}; }`,
    '[ -n "$deno" ] || fail "install Deno 2.9 (npm install -g deno@2.9), or set FLEET_DENO to its path"',
    'command -v "$deno" >/dev/null || fail "FLEET_DENO is $deno, which does not exist"',
    // The runtime's command line asks its maker for updates; a compiled program's runtime does not have that.
    "export DENO_NO_UPDATE_CHECK=1",
    `exec "$deno" ${denoArguments(program).map(shellWord).join(" ")} "$0" "$@"`,
  ];
  return `#!/bin/sh\n":" //; ${commands.join("; ")}\n`;
}

function shellWord(word: string): string {
  // Any of the line ends of JavaScript would end the comment and run the rest of the line as code.
  if (/[\n\r\u2028\u2029\0]/.test(word)) {
    throw new Error(`Cannot write the script header: ${JSON.stringify(word)} has a line end`);
  }
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
