/**
 * Rules on names and on what the text of a file may use.
 *
 * @module
 */

import { dirname, join } from "node:path/posix";
import { codeOnly } from "./code_only.ts";
import { type ArchitectureRule, isProduct, isTest, type SourceGraph, type Violation } from "./source_graph.ts";

/** The product's only places that print for a person or write the log. */
const CONSOLE_FILES = ["lib/log.ts"];

const EMPTY_NAME_REGEXP = /(?:^|\/)(?:utils?|helpers?|common|misc|shared)(?:\/|(?:_test)?\.ts$)/;
const CONSOLE_REGEXP = /\bconsole\s*(?:\.|\?\.|\[)/;
const IMPURE_REGEXP =
  /\bDeno\b|\bDate\.now\b|\bnew\s+Date\s*(?:\(\s*\)|(?![\s(\w.]))|\bMath\.random\b|\bcrypto\.(?:randomUUID|getRandomValues|subtle)\b|\bperformance\.|\b(?:setTimeout|setInterval|fetch)\s*\(|\bprocess\.(?:env|argv|pid|cwd|hrtime)\b/;

/** One violation for every line of code, without comments and texts, that matches. */
function forEachLine(
  graph: SourceGraph,
  applies: (path: string) => boolean,
  pattern: RegExp,
  message: string,
): Violation[] {
  return graph.filter((file) => applies(file.path)).flatMap((file) =>
    codeOnly(file.text).split("\n").flatMap((line, index) => {
      const found = pattern.exec(line)?.[0];
      return found === undefined
        ? []
        : [{ path: file.path, message: `line ${index + 1}: ${message}: ${found.trim()}` }];
    })
  );
}

/** Files are named for what they hold. */
export const tellingNames: ArchitectureRule = {
  name: "no file or folder has a vague name like utils or helpers",
  check: (graph) =>
    graph.filter(({ path }) => EMPTY_NAME_REGEXP.test(path)).map(({ path }) => ({
      path,
      message: "a name that says nothing about what is inside",
    })),
};

/** Output goes through the log and the output module of the command line. */
export const noConsole: ArchitectureRule = {
  name: "product code uses console only for the log and command output",
  check: (graph) =>
    forEachLine(
      graph,
      (path) => isProduct(path) && !CONSOLE_FILES.includes(path),
      CONSOLE_REGEXP,
      "console outside the named files",
    ),
};

/** One mechanism for all questions, so that `--yes` and a missing terminal mean the same to every command. */
export const oneWayToAsk: ArchitectureRule = {
  name: "fleetctl asks only through changes/question.ts",
  check: (graph) =>
    forEachLine(
      graph,
      (path) => isProduct(path) && path !== "fleetctl/changes/question.ts",
      /\bterminal\.confirm\(/,
      "a question outside changes/question.ts",
    ),
};

/** Contracts are values and pure functions. */
export const pureContracts: ArchitectureRule = {
  name: "contracts use no clock, randomness, network or runtime",
  check: (graph) =>
    forEachLine(
      graph,
      (path) => path.startsWith("contracts/") && !isTest(path),
      IMPURE_REGEXP,
      "a contract is not pure",
    ),
};

/** The programs whose command lines the product suggests. */
const SUGGESTED_PROGRAMS = "fleetctl|fleet-(?:agent|operator|updater)|install\\.sh|(?:journal|system|kube|login)ctl|" +
  "podman|apt-get|dpkg|nats-server|sudo|ssh|du|df|chmod|chown";
/** A program where a command can begin, at least one literal word, and then a value that is spliced in. */
const SPLICED_COMMAND_REGEXP = new RegExp(
  `(?<=[\`'"]|(?::|\\b(?:run|runs|with|then|try)) )(?:${SUGGESTED_PROGRAMS}) [-\\w][^\`'",;:()]*?(?:\\$\\{|" \\+ \\w)`,
  "g",
);

/** A value in a command for pasting must not be able to add words to it. */
export const quotedCommands: ArchitectureRule = {
  name: "a suggested command takes its values through the shell tag of lib/shell_command.ts",
  check: (graph) =>
    graph.filter(({ path }) => isProduct(path) && path !== "lib/shell_command.ts").flatMap(({ path, text }) =>
      text.split("\n").flatMap((line, index) => {
        if (/^\s*(?:\/?\*|\/\/)/.test(line)) return [];
        const untagged = line.replace(/\bshell`[^`]*`/g, "");
        const found = untagged.match(SPLICED_COMMAND_REGEXP) ?? untagged.match(/\bas ShellCommand\b/) ?? [];
        return found.map((command) => ({ path, message: `line ${index + 1}: not built with shell\`…\`: ${command}` }));
      })
    ),
};

/** A command for which the dashboard has a button or a page, written without its action. */
const BARE_ACTION_REGEXP =
  /shell`fleetctl (?:(?:release|deployment|task|schedule|\$\{\S+\}) (?:pause|resume|proceed|retry|undo|devices)|(?:describe|delete) [^\s`]+|logs) /g;

/** The dashboard reads only a finding's actions, so a command that is mere text would get no button. */
export const findingsWithActions: ArchitectureRule = {
  name: "a finding takes a command that has a button or a page from fleet/display/suggestions.ts",
  check: (graph) =>
    graph.filter(({ path }) => path.startsWith("fleet/status/") && !isTest(path)).flatMap(({ path, text }) =>
      Array.from(text.matchAll(BARE_ACTION_REGEXP), ([command]) => ({ path, message: `has no action: ${command}…` }))
    ),
};

/** Users' programs rely on the library's exports, so a name that a module gains must not become one by itself. */
export const publicExportsByName: ArchitectureRule = {
  name: "mod.ts and lib/public/ list what they export from other folders by name",
  check: (graph) =>
    graph.filter(({ path }) => path === "mod.ts" || path.startsWith("lib/public/")).flatMap(
      ({ imports, path, text }) => {
        const whole = [...text.matchAll(/^export (?:type )?\*.* from "(.+)"/gm)].map(([, specifier]) => specifier);
        return imports
          .filter(({ specifier, target }) => whole.includes(specifier) && !target.startsWith("lib/public/"))
          .map(({ target }) => ({ path, message: `exports all of ${target}` }));
      },
    ),
};

const FROM_ROOT_REGEXP = /\$\{REPOSITORY_ROOT\}\/([\w/-]+\.ts)\b/g;
const FROM_FILE_REGEXP = /(?:new URL|import\.meta\.resolve)\(\s*"([\w./-]+\.ts)"/g;

/** The type checker notices a moved import, but not a moved program that is started by its path. */
export const namedProgramsExist: ArchitectureRule = {
  name: "a source file that code names by its path exists",
  check(graph) {
    const paths = new Set(graph.map(({ path }) => path));
    // The tests of these rules name files that they make up.
    return graph.filter(({ path }) => !path.startsWith("tests/architecture/")).flatMap(({ path, text }) => {
      const fromRoot = [...text.matchAll(FROM_ROOT_REGEXP)].map(([, named = ""]) => named);
      const fromFile = [...text.matchAll(FROM_FILE_REGEXP)].map(([, named = ""]) => join(dirname(path), named));
      const missing = [...fromRoot, ...fromFile].filter((named) => !paths.has(named));
      return missing.map((named) => ({ path, message: `names ${named}, which does not exist` }));
    });
  },
};

/** All rules on texts and names. */
export const TEXT_RULES: readonly ArchitectureRule[] = [
  tellingNames,
  noConsole,
  oneWayToAsk,
  publicExportsByName,
  pureContracts,
  quotedCommands,
  findingsWithActions,
  namedProgramsExist,
];
