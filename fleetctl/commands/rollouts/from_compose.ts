/**
 * `fleetctl deployment from-compose`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import { counted } from "../../../fleet/display/format.ts";
import { printable } from "../../../lib/printable.ts";
import { collect, collectGroups, parseResourceName } from "../../arguments.ts";
import { convertCompose, type ConvertOptions } from "../../compose/convert.ts";
import { type Finding, pathText, waiversOf } from "../../compose/findings.ts";
import { EXTENSION_KEY } from "../../compose/manifest_fields.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { yamlText } from "../../render/output.ts";
import { note } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

const HELP = `
The command needs no server. It names each Compose key that it cannot convert on standard error. If dropping a key
would change what the stack does, the command prints no manifest until you pass --waive for that key.
Variables come from .env and --env, never from your shell.

The Compose file can say which devices get it, and when. Each of these keys is optional:
  ${EXTENSION_KEY}:
    groups: [edge]
    selector: {site: lab}
    window: {days: [Sat, Sun], start: "02:00", end: "04:00", timeZone: UTC}
    soak: 10m
    maxInFlight: 20

That key also takes the other fields of 'fleetctl explain deployment.spec'. Inside a service, it takes the fields
of a container:
  ${EXTENSION_KEY}:
    deviceEnv: {SHOP: {from: label, label: site}}

Examples:
  fleetctl deployment from-compose compose.yaml --name shop --group edge > shop.yaml
  fleetctl deployment from-compose compose.yaml --name shop --group edge --env TAG=1.4 --waive web.privileged
  fleetctl deployment from-compose compose.yaml --name shop --group edge --secret DB_PASSWORD=shop-db`;

const LEVELS = { note: "note", warning: "warning", loss: "error", error: "error" } as const;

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
      "drop the unsupported key [SERVICE.]KEY, although the stack then behaves differently; repeatable",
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
async function fromComposeCommand(options: ConvertOptions, { terminal }: FleetctlWorld): Promise<ExitCode> {
  const { findings, manifest } = await convertCompose(options);
  findings.sort((one, other) => one.place.localeCompare(other.place, "en", { numeric: true }));
  const { waive = [] } = options;
  const isWaived = (finding: Finding) =>
    finding.kind === "loss" && waiversOf(finding).some((key) => waive.includes(key));
  const isFatal = (finding: Finding) => LEVELS[finding.kind] === "error" && !isWaived(finding);
  const linesOf = (some: Finding[]) => [...new Set(some.map((finding) => findingLine(finding, isWaived(finding))))];
  // Print errors last, so that warnings do not scroll them out of view.
  const errors = linesOf(findings.filter(isFatal));
  await terminal.err([...linesOf(findings.filter((finding) => !isFatal(finding))), ...errors].join(""));
  const used = findings.filter(isWaived).flatMap(waiversOf);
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

function findingLine(finding: Finding, isWaived: boolean): string {
  const { kind, message, path, place } = finding;
  const level = isWaived ? "waived" : LEVELS[kind];
  const way = kind === "loss" && !isWaived ? ` (or pass --waive ${waiversOf(finding)[0]})` : "";
  return `${printable([place, level, pathText(path), message + way].filter(Boolean).join(": "))}\n`;
}
