/**
 * `fleetctl version`
 *
 * @module
 */
import type { Command } from "commander";
import { BUILD_FORM, BUILD_VERSION } from "../../../contracts/core/build_info.ts";
import type { OperatorInfo } from "../../../contracts/resources/operator_info.ts";
import { printable } from "../../../lib/printable.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { JSONPATH, jsonPrinter, yamlText } from "../../render/output.ts";
import { note } from "../../render/terminal.ts";
import { outputOption, type OutputOptions } from "../../arguments.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";

const HELP = `
The operator's version comes from the operator that started last, which may have stopped since.

Examples:
  fleetctl version
  fleetctl version -o jsonpath='{.operator.version}'`;

const NOT_RECORDED = "it has never run, or has not restarted since NATS lost its data";

interface VersionOptions extends OutputOptions {
  readonly client?: boolean;
}

interface Versions {
  readonly client: OperatorInfo;
  /**
   * The version of `fleet-operator`. Null if it is unknown. Absent with `--client`, or if the fleet was not reached.
   */
  operator?: OperatorInfo & { readonly since: string } | null;
}

export function addVersion(root: Command, runner: CommandRunner): void {
  root.command("version").description("show the versions of fleetctl and the operator")
    .option("--client", "show only fleetctl's version, without connecting")
    .addOption(outputOption(["table", "json", "yaml", JSONPATH]))
    .addHelpText("after", HELP)
    .action(async ({ client, output }: VersionOptions) => {
      const versions: Versions = { client: { version: BUILD_VERSION, form: BUILD_FORM } };
      const print = jsonPrinter(output) ?? (output === "yaml" ? yamlText : versionLines);
      try {
        if (!client) await runner.runConnected(addOperatorVersion, versions);
      } finally {
        // fleetctl's own version is printed even if the connection fails, because a bug report about that failure needs
        // it.
        await runner.world.terminal.out(print(versions));
      }
    });
}

async function addOperatorVersion(versions: Versions, { fleet, terminal }: CommandContext): Promise<ExitCode> {
  const info = await fleet.operatorInfo();
  if (info.kind === "value") {
    const { form, version } = info.value;
    versions.operator = { version, form, since: new Date(info.receivedAtMs).toISOString() };
  } else {
    versions.operator = null;
    await note(terminal, `the operator's version is unknown: ${info.kind === "absent" ? NOT_RECORDED : info.problem}`);
  }
  return EXIT.ok;
}

function versionLines({ client, operator }: Versions): string {
  const own = `Client:    ${client.version} (${client.form})\n`;
  if (operator === undefined) return own;
  const text = operator === null ? "unknown" : `${operator.version} (${operator.form}), since ${operator.since}`;
  return `${own}Operator:  ${printable(text)}\n`;
}
