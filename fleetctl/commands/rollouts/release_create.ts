/**
 * `fleetctl release create`
 *
 * @module
 */
import { relative } from "node:path";
import { type Command, InvalidArgumentError } from "commander";
import {
  type AgentRelease,
  RELEASE_SOAK_DEFAULT_S,
  type ReleaseArtifact,
} from "../../../contracts/releases/agent_release.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { SOAK_MAX_S } from "../../../contracts/core/limits.ts";
import { ociTag } from "../../../contracts/releases/oci_artifact.ts";
import { type OciReference, ociReferenceText, parseOciReference } from "../../../contracts/releases/oci_reference.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { counted } from "../../../fleet/display/format.ts";
import type { Labels } from "../../../fleet/resources/kind.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { inputError } from "../../../lib/program.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import { collectGroups, parseResourceName, parseSelector } from "../../arguments.ts";
import { checkPublished, pushAgents, type RegistryOptions } from "../../artifacts/publish.ts";
import { pinnedUrl, plannedArtifacts, type PushPlan } from "../../artifacts/push_plan.ts";
import { registryCaFile } from "../../artifacts/registry_access.ts";
import { readReleaseFolder, type ReleaseFolder } from "../../artifacts/release_folder.ts";
import { misspelledGroups } from "../../changes/misspelled_groups.ts";
import { impactText, releasePreviewLines } from "../../changes/preview.ts";
import { addChangeOptions, type ChangeOptions, confirmChange } from "../../changes/question.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { decodeManifest, type ManifestInput } from "../../manifest/decode_manifest.ts";
import { indentLines } from "../../render/description.ts";
import { yamlText } from "../../render/output.ts";
import { note, say, withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner, FleetctlWorld } from "../../runner.ts";
import { applyCommand, readPreview } from "../resources/apply.ts";
import { addPushOptions } from "./artifact.ts";
import { similarName } from "../listing.ts";

const HELP = `
Examples:
  fleetctl release create agent --from dist/release --to oci://registry.example/fleet/agent --group edge
  fleetctl release create agent --from dist/release --to https://artifacts.example/1.5.0 --dry-run
  fleetctl release create agent --from dist/release --to oci://registry.example/fleet/agent --group edge \\
    --print > release.yaml

The command shows the effect on devices, and asks for confirmation on a terminal. Then it pushes every agent build in
the folder, downloads each build as a device would, and applies the release. If --to is an HTTPS address, you must
have copied the folder there already. A dry run pushes nothing.

If the release exists, it gets the new version and keeps every field that you do not give.
The tags are VERSION and VERSION-script. The variables of 'fleetctl artifact push' work here too.`;

interface CreateOptions extends ChangeOptions, RegistryOptions {
  readonly from: string;
  readonly to: string;
  readonly group?: readonly string[];
  readonly selector?: Labels;
  readonly soak?: number;
  readonly print?: boolean;
}

/** A plan for publishing a release's agent builds, including the URLs that devices will download them from. */
interface Publication {
  readonly version: string;
  readonly artifacts: readonly ReleaseArtifact[];
  /** What to push to the registry. Empty for an HTTPS address. */
  readonly pushes: readonly { readonly reference: OciReference; readonly plan: PushPlan }[];
}

interface CreateRequest extends CreateOptions, Publication {
  readonly name: string;
}

export function addReleaseCreate(release: Command, runner: CommandRunner): void {
  const create = release.command("create");
  create.description("publish the agent builds of a release folder, and roll them out")
    .argument("<name>", "release name", (name) => parseResourceName(create, "AgentRelease", name))
    .requiredOption("--from <folder>", "the release folder, such as dist/release; required")
    .requiredOption(
      "--to <address>",
      "where devices download the agent: oci://HOST/REPOSITORY, or the folder's https:// address; required",
    )
    .option(
      "--group <group>",
      "group whose devices get the release; repeatable, and required for a new release",
      collectGroups(create),
    )
    .option(
      "-l, --selector <label=value>",
      "only devices with this label; repeatable",
      (text, previous: Labels = {}) => parseSelector(text, previous),
    )
    .option(
      "--soak <time>",
      "how long the first devices must run the new agent before others get it, such as 30s or 1h " +
        `(default: ${RELEASE_SOAK_DEFAULT_S / 60}m)`,
      parseSoak,
    )
    .option("--print", "print the manifest instead of applying it; needs no fleet");
  addPushOptions(addChangeOptions(create)).option("--registry-ca-file <file>", "also trust these CAs (PEM)")
    .addHelpText("after", HELP)
    .action(async (name: string, options: CreateOptions) => {
      const { world } = runner;
      const { from, group, print, to } = options;
      if (!/^(?:oci|https):\/\//.test(to)) create.error("--to must start with oci:// or https://");
      if (print && group === undefined) create.error("--print needs --group, because it reads no stored release");
      const read = () => withProgress(world.terminal, `reading ${from}`, () => readReleaseFolder(from));
      const folder = await runner.runInterruptibly(read);
      const request = {
        ...options,
        name,
        ...(to.startsWith("oci:") ? planRegistryPublication : planHostPublication)(folder, to),
      };
      if (print) return await runner.runStandalone(printCommand, request);
      await runner.runConnected((_, context) => {
        // The command checks that the published agents can be downloaded. By default, that check trusts the fleet's CA,
        // as joined devices do for their downloads.
        const caFile = registryCaFile(options.registryCaFile, world.environment) ?? runner.settings?.caFile;
        return createCommand({ ...request, ...defined({ registryCaFile: caFile }) }, context, world);
      }, request);
    });
}

function parseSoak(text: string): number {
  const seconds = parseSpanSeconds(text);
  if (seconds !== null && seconds <= SOAK_MAX_S) return seconds;
  throw new InvalidArgumentError(`Expected a time such as 30s, 10m or 1h, of at most ${SOAK_MAX_S / 3_600}h.`);
}

/**
 * Plans the publication of a release folder in an OCI registry. The tag is the version, unless the address has a tag. A
 * folder can hold the agent both as compiled binaries and as a script. The binaries then get the tag, such as `1.5.0`,
 * and the script gets `1.5.0-script`.
 */
function planRegistryPublication({ builds, version }: ReleaseFolder, address: string): Publication {
  const [, repository, tag] = /^(oci:\/\/[^/]*\/[^:@]+?)\/*(?::([^/]+))?$/.exec(address) ?? [];
  if (repository === undefined) {
    throw inputError("Cannot use --to: it must be oci://HOST/REPOSITORY, with or without a tag");
  }
  const pushes = builds.map(({ form, plan }) => {
    const reference = parseOciReference(
      `${repository}:${tag && builds.length === 1 ? tag : ociTag(tag ?? version, form)}`,
    );
    if ("problem" in reference) throw inputError(`Cannot use --to: it ${reference.problem}`);
    return { reference, plan };
  });
  const artifacts = pushes.flatMap(({ plan, reference }) => plannedArtifacts(plan, () => pinnedUrl(reference, plan)));
  return { version, artifacts, pushes };
}

function planHostPublication({ builds, path, version }: ReleaseFolder, address: string): Publication {
  // Split off the query string, which can hold an access token, so that each file's path is inserted before it.
  const [, base, query] = /^([^?]*?)\/*(\?.*|)$/s.exec(address) ?? [];
  const artifacts = builds.flatMap(({ plan }) =>
    plannedArtifacts(plan, (file) => `${base}/${relative(path, file.path)}${query}`)
  );
  return { version, artifacts, pushes: [] };
}

/** Builds the release's manifest from the new version and the given options. Other fields keep their stored values. */
function manifestOf({ artifacts, group, name, selector, soak, version }: CreateRequest, stored?: AgentRelease) {
  const spec = {
    ...stored?.spec,
    version,
    artifacts,
    allowedGroups: group ? [...new Set(group)] : stored?.spec.allowedGroups,
    targetSelector: selector ? { matchLabels: selector } : stored?.spec.targetSelector ?? {},
    soakSeconds: soak ?? stored?.spec.soakSeconds ?? RELEASE_SOAK_DEFAULT_S,
  };
  // The uid and generation make the apply fail with a conflict if somebody changes the release meanwhile.
  const metadata = { name, ...stored && { uid: stored.metadata.uid, generation: stored.metadata.generation } };
  const document = { apiVersion: API_VERSION, kind: "AgentRelease", metadata, spec };
  const decoded = decodeManifest(document);
  if (decoded.ok) return { document, input: decoded.input };
  throw inputError(`Cannot create ${qualifiedName("AgentRelease", name)}: ${decoded.problems[0]?.message}`);
}

async function printCommand(request: CreateRequest, world: FleetctlWorld): Promise<ExitCode> {
  const { document } = manifestOf(request);
  await publish(request, world);
  await world.terminal.out(yamlText(document));
  return EXIT.ok;
}

async function createCommand(request: CreateRequest, context: CommandContext, world: FleetctlWorld): Promise<ExitCode> {
  const { dryRun = false, group, name } = request;
  const stored = await context.fleet.store.get("AgentRelease", name) ?? undefined;
  if (stored === undefined && group === undefined) {
    const hint = await similarName("AgentRelease", name, context);
    throw inputError(`Cannot create ${qualifiedName("AgentRelease", name)}: a new release needs --group${hint}`);
  }
  const { input } = manifestOf(request, stored);
  // Validate and ask for confirmation before pushing. Otherwise a cancelled release would occupy its registry tag.
  if (!dryRun) await review(input, request, context);
  await publish(request, world);
  return await applyCommand({ inputs: [input], dryRun, output: "table" }, context);
}

/**
 * Previews the release's effect on devices, and asks for confirmation.
 *
 * @throws {FleetError} `E_CONFLICT` if the release cannot be applied; `E_NOT_CONFIRMED` if the user declines; `E_USAGE`
 * for a downgrade without a terminal or `--yes`
 */
async function review(
  input: ManifestInput,
  { group = [], version, yes }: CreateRequest,
  context: CommandContext,
): Promise<void> {
  const { terminal } = context;
  const { groups, impact, results: [result] } = await readPreview([input], context);
  if (result === undefined || result.action === "unchanged") return;
  const lines = releasePreviewLines(result, impact, terminal.paint);
  await say(terminal, `${qualifiedName(input.kind, input.name)}\n${indentLines(lines)}`);
  for (const text of misspelledGroups(group, groups)) await note(terminal, `warning: ${text}`);
  if (yes) return;
  // A downgrade needs confirmation, because it can come from a typo in `--group`. The release then no longer targets
  // its devices, and they fall back to an older release.
  if (impact.downgrades !== undefined && !terminal.canAsk) {
    throw inputError(
      `Cannot downgrade ${counted(impact.downgrades, "device")} without confirmation: use a terminal, or pass --yes`,
    );
  }
  await confirmChange(`Release ${version}? This would ${impactText(impact)}.`, [], terminal);
}

async function publish(request: CreateRequest, world: FleetctlWorld): Promise<void> {
  const { artifacts, dryRun, pushes } = request;
  for (const { plan, reference } of pushes) {
    if (!dryRun) await pushAgents(reference, plan, request, world);
    await note(world.terminal, `${dryRun ? "would push" : "pushed"} ${ociReferenceText(reference)}`);
  }
  if (!dryRun || pushes.length === 0) await checkPublished(artifacts, request, world);
}
