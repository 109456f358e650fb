/**
 * `fleetctl image push-deltas`, which does not need NATS.
 *
 * @module
 */
import type { Command } from "commander";
import { image as imageName } from "../../../contracts/containers/image_reference.ts";
import { registryOf } from "../../../contracts/containers/secrets.ts";
import type { Column } from "../../../fleet/display/blocks.ts";
import { byteSize } from "../../../fleet/display/format.ts";
import { fetchError } from "../../../lib/http/fetch_error.ts";
import { normalizeReference } from "../../../lib/oci/image_name.ts";
import { printable, printableJson } from "../../../lib/printable.ts";
import { collect, decodeArgument, type OutputOptions } from "../../arguments.ts";
import { type RegistryFlags, withRegistryAccess } from "../../artifacts/registry_access.ts";
import { EXIT, type ExitCode, HintedError } from "../../errors.ts";
import { costNotes, shortSource } from "../../images/cost_notes.ts";
import { publishDeltas, type UpdateCost } from "../../images/publish_deltas.ts";
import { RemoteImage } from "../../images/remote_image.ts";
import { renderTable } from "../../render/table.ts";
import { note, withProgress } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";
import { addCommonOptions, addLoginOptions } from "./artifact.ts";

const EXAMPLES = `
Examples:
  fleetctl image push-deltas registry.example/shop/api:43 --from 42 --from 41`;

const CONDITIONS = "A device uses deltas only if its deployment names the image by tag, without a digest,\n" +
  "and its signature policy accepts the image without conditions.";

const PUSH_HELP = `${EXAMPLES}

Run it after you push an image, and before you deploy it. You can safely repeat it.
The registry must use HTTPS. A --from that it does not have is skipped. If none is left,
the exit code is 8, unless you pass --allow-missing-from.
${CONDITIONS}

It reads the same variables as 'fleetctl artifact push'.`;

interface PushDeltasOptions extends OutputOptions, RegistryFlags {
  readonly image: string;
  readonly from: readonly string[];
  readonly allowMissingFrom?: boolean;
}

const COLUMNS: readonly Column<UpdateCost>[] = [
  { title: "FROM", cell: ({ from }) => shortSource(from) },
  { title: "ARCH", cell: ({ architecture }) => architecture },
  { title: "DELTAS", cell: ({ deltas, layers }) => `${deltas}/${layers}` },
  { title: "PLAIN", align: "right", cell: ({ plainBytes }) => byteSize(plainBytes) },
  { title: "NOW", align: "right", cell: ({ deltaBytes }) => byteSize(deltaBytes) },
  { title: "SAVED", align: "right", cell: ({ deltaBytes, plainBytes }) => byteSize(plainBytes - deltaBytes) },
];

export function addImage(root: Command, runner: CommandRunner): void {
  const group = root.command("image").description("make image updates smaller").addHelpText("after", EXAMPLES);
  const push = group.command("push-deltas")
    .description("publish deltas, so that devices download only what has changed")
    .argument("<image>", "the new image, with its registry")
    .requiredOption("--from <image>", "an older tag, or image in the same registry; required, repeatable", collect)
    .option("--allow-missing-from", "succeed even if the registry has none of the --from images")
    .addHelpText("after", PUSH_HELP);
  addCommonOptions(addLoginOptions(push)).action((name: string, options: PushDeltasOptions) => {
    const image = decodeArgument(push, () => imageName(name, "IMAGE"));
    const from = new Set(options.from.map((given) => olderImage(push, image, given)));
    return runner.runStandalone(pushDeltasCommand, { ...options, image, from: [...from] });
  });
}

/** The full name of the image that `--from` names. A bare tag or digest belongs to the new image's repository. */
function olderImage(command: Command, image: string, given: string): string {
  const repository = image.replace(/[:@][^/]*$/, "");
  const separator = given.startsWith("sha256:") ? "@" : ":";
  const name = given.includes("/") ? given : repository + separator + given;
  const isShortName = name !== given && separator === ":" && /[:@]/.test(given);
  const advice = `--from is ${
    printable(given)
  }; give the tag or digest alone, or the full name, as in ${repository}:TAG`;
  const older = decodeArgument(command, () => imageName(name, "--from"), (message) => isShortName ? advice : message);
  // The command has one login, which must not be sent to another registry.
  if (registryOf(normalizeReference(older)) !== registryOf(normalizeReference(image))) {
    command.error(`--from is in ${registryOf(older)}, must be in the new image's registry ${registryOf(image)}`);
  }
  return older;
}

async function pushDeltasCommand(options: PushDeltasOptions, world: FleetctlWorld): Promise<ExitCode> {
  const { environment, signal, terminal } = world;
  const { allowMissingFrom, from, image, output } = options;
  const { missing, updates } = await withRegistryAccess(options, environment, registryOf(image), async (access) => {
    using opened = new DisposableStack();
    const target = opened.use(new RemoteImage(image, access, "pull,push", signal));
    const sources = from.map((name) => opened.use(new RemoteImage(name, access, "pull", signal)));
    const tempDir = environment("TMPDIR");
    return await withProgress(terminal, "deltas", (report) => publishDeltas(target, sources, tempDir, report));
  });
  if (updates.length === 0 && !allowMissingFrom) throw noSourceError(image, missing);
  const result = { image, updates, missing };
  if (output === "json") await terminal.out(printableJson(result));
  else if (updates.length > 0) await terminal.out(renderTable(COLUMNS, updates, terminal));
  for (const name of missing) {
    await note(
      terminal,
      `warning: the registry does not have ${name}, so devices that run it will pull the whole image`,
    );
  }
  for (const line of costNotes(updates)) await note(terminal, line);
  if (updates.some(({ deltas }) => deltas > 0)) await note(terminal, CONDITIONS.replace("\n", " "));
  return EXIT.ok;
}

function noSourceError(image: string, missing: readonly string[]): HintedError {
  const problem = `the registry does not have ${missing.join(" or ")} (status 404), so no --from is left`;
  const error = fetchError({ shownUrl: image, action: "publish deltas for" }, "E_FETCH_STATUS", problem, "policy");
  const hint = "you can still deploy, and devices will pull the whole image; in a pipeline, pass --allow-missing-from";
  return new HintedError(error, hint);
}
