/**
 * `fleetctl deployment from-compose`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import { counted } from "../../../fleet/display/format.ts";
import { printable } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { collect, collectGroups, parseResourceName } from "../../arguments.ts";
import { convertCompose, type ConvertOptions } from "../../compose/convert.ts";
import { isWaived, pathText, type Problem, waiversOf } from "../../compose/findings.ts";
import { EXTENSION_KEY } from "../../compose/manifest_fields.ts";
import { noteLines } from "../../compose/notes.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { yamlText } from "../../render/output.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

const HELP = `
The command needs no fleet. It names each Compose key that it cannot convert on standard error. If dropping a key
would change what the stack does, the command prints no manifest until you pass --waive for that key.
Variables come from .env and --env, never from your shell.
A password that is not in Git stays out of the manifest: its variable gets a secret, or the command refuses it.

The Compose file can say which devices get it, and when. Each of these keys is optional:
  ${EXTENSION_KEY}:
    groups: [edge]
    selector: {site: lab}
    window: {days: [Sat, Sun], start: "02:00", end: "04:00", timeZone: UTC}
    soak: 10m
    maxInFlight: 20

The key also takes the other fields of 'fleetctl explain deployment.spec'. Inside a service, it takes the fields
of a container:
  ${EXTENSION_KEY}:
    deviceEnv: {SHOP: {from: label, label: site}}

Examples:
  fleetctl deployment from-compose compose.yaml --name shop --group edge > shop.yaml
  fleetctl deployment from-compose compose.yaml --name shop --group edge --env TAG=1.4 --waive web.privileged
  fleetctl deployment from-compose compose.yaml --name shop --group edge --secret DB_PASSWORD=shop-db`;

const LEVELS = { warning: "warning", loss: "error", error: "error" } as const;

export function addFromCompose(deployment: Command, runner: CommandRunner): void {
  const command = deployment.command("from-compose");
  command.description("print a deployment's manifest, converted from a Compose file")
    .argument("<file...>", "Compose files; a later file overrides earlier files")
    .requiredOption(
      "--name <name>",
      "the deployment's name; required",
      (name) => parseResourceName(command, "FleetDeployment", name),
    )
    .option(
      "--group <group>",
      `group whose devices run the deployment; repeatable (default: the file's ${EXTENSION_KEY}.groups)`,
      collectGroups(command),
    )
    .option("--env <variable=value>", "set a variable, overriding .env; repeatable", collectPair)
    .option("--env-file <file>", "read variables from this file instead of .env; repeatable", collect)
    .option("--profile <profile>", "include the services of this profile; repeatable", collect)
    .option(
      "--secret <variable=secret>",
      "take the value of [SERVICE.]VARIABLE from this secret; repeatable",
      collectPair,
    )
    .option(
      "--waive <key>",
      "drop the unsupported key [SERVICE.]KEY, although the stack then behaves differently, or ship the refused file or variable of this name; repeatable",
      collect,
    )
    .addHelpText("after", HELP)
    .action((files: string[], options: Omit<ConvertOptions, "files">) =>
      runner.runStandalone(fromComposeCommand, { ...options, files })
    );
}

function collectPair(text: string, previous?: ReadonlyMap<string, string>): Map<string, string> {
  const [, name, value = ""] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  if (name === undefined) throw new InvalidArgumentError("Expected a name, an equals sign and a value.");
  return new Map(previous).set(name, value);
}

/**
 * Converts Compose files. Prints any notes, warnings and errors, and then the manifest if there is no error.
 *
 * @throws {FleetError} `E_MANIFEST`, after printing the errors
 */
async function fromComposeCommand(
  options: ConvertOptions,
  { environment, terminal }: FleetctlWorld,
): Promise<ExitCode> {
  const { findings, manifest } = await convertCompose({ ...options, home: environment("HOME") });
  findings.sort((one, other) => one.place.localeCompare(other.place, "en", { numeric: true }));
  const { waive = [] } = options;
  const problems = findings.filter((finding) => finding.kind !== "note");
  const isAccepted = (problem: Problem) => problem.kind === "loss" && isWaived(problem, waive);
  const isFatal = (problem: Problem) => LEVELS[problem.kind] === "error" && !isAccepted(problem);
  const linesOf = (some: Problem[]) => [...new Set(some.map((problem) => problemLine(problem, isAccepted(problem))))];
  const warnings = linesOf(problems.filter((problem) => !isFatal(problem)));
  const notes = noteLines(findings.filter((finding) => finding.kind === "note"));
  const errors = linesOf(problems.filter(isFatal));
  // Print errors last, so that notes do not scroll them out of view.
  const blocks = [warnings, notes, errors].filter((lines) => lines.length > 0);
  await terminal.err(blocks.map((lines) => lines.map((line) => `${printable(line)}\n`).join("")).join("\n"));
  const used = problems.filter(isAccepted).flatMap(waiversOf);
  for (const key of waive.filter((key) => !used.includes(key))) {
    await note(terminal, `warning: --waive ${key} waives nothing`);
  }
  if (errors.length > 0) {
    const message = `Cannot convert ${options.files.join(", ")}: ${counted(errors.length, "error")}`;
    throw new FleetError(message, { code: "E_MANIFEST", failureClass: "policy" });
  }
  await terminal.out(yamlText(manifest));
  return EXIT.ok;
}

function problemLine(problem: Problem, isAccepted: boolean): string {
  const { kind, message, path, place } = problem;
  const level = isAccepted ? "waived" : LEVELS[kind];
  const way = kind === "loss" && !isAccepted ? ` (or pass ${shell`--waive ${waiversOf(problem)[0]}`})` : "";
  return [place, level, pathText(path), message + way].filter(Boolean).join(": ");
}
