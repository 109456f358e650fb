/**
 * `fleetctl artifact push` and `inspect`. Neither needs NATS.
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { type Architecture, ARCHITECTURES, version } from "../../../contracts/core/formats.ts";
import { type OciReference, ociReferenceText, parseOciReference } from "../../../contracts/releases/oci_reference.ts";
import { printable, printableJson } from "../../../lib/printable.ts";
import { inspectAsDevice, pushAgents, type RegistryOptions } from "../../artifacts/publish.ts";
import { pinnedUrl, plannedArtifacts, planPush, readPushFile } from "../../artifacts/push_plan.ts";
import {
  inspectionProblem,
  type PushedRelease,
  releaseArtifacts,
  renderInspection,
  renderPushed,
} from "../../artifacts/render_artifact.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note, withProgress } from "../../render/terminal.ts";
import { decodeArgument, outputOption, type OutputOptions } from "../../arguments.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

/** Maximum number of files per push: one for each architecture. */
export const PUSH_FILES_MAX = 2;

const HELP = `
Examples:
  fleetctl artifact push fleet-agent oci://registry.example/fleet/agent:1.5.0 --agent-version 1.5.0
  fleetctl artifact inspect oci://registry.example/fleet/agent:1.5.0`;

const PUSH_HELP = `
Examples:
  fleetctl artifact push bin/x86_64/fleet-agent bin/aarch64/fleet-agent \\
    oci://registry.example/fleet/agent:1.5.0 --agent-version 1.5.0
  fleetctl artifact push bin/script/fleet-agent oci://registry.example/fleet/agent:1.5.0-script \\
    --agent-version 1.5.0 --arch x86_64
  FLEETCTL_REGISTRY_PASSWORD=… fleetctl artifact push --registry-user ci …

The build type and architecture are detected from each file. Several architectures are pushed as one index.
Files that the registry already has are skipped, so you can safely repeat an interrupted push. Moving an
existing tag requires --force, because it breaks every release that refers to that tag.

The output ends with the artifacts list for a release, pinned by digest. Devices pull anonymously over HTTPS,
so the repository must allow that. For a release folder, 'fleetctl release create' does all of this in one step.

Variables: FLEETCTL_REGISTRY_USER, FLEETCTL_REGISTRY_PASSWORD or FLEETCTL_REGISTRY_PASSWORD_FILE,
FLEETCTL_REGISTRY_AUTH_FILE, FLEETCTL_REGISTRY_CA_FILE, HTTPS_PROXY, NO_PROXY.`;

const INSPECT_HELP = `
Examples:
  fleetctl artifact inspect oci://registry.example/fleet/agent:1.5.0
  fleetctl artifact inspect https://artifacts.example/fleet-agent-1.5.0 -o json | jq .artifacts
  fleetctl artifact inspect oci://registry.example/fleet/agent@sha256:… || echo "do not release it"

Downloads the whole artifact anonymously, with the code that devices use, and checks media types, digests,
sizes, redirects and architecture. If a device would reject it, the output says why and the exit code is 8.`;

interface InspectOptions extends OutputOptions {
  readonly reference: string;
  readonly registryCaFile?: string;
}

interface PushOptions extends OutputOptions, RegistryOptions {
  readonly files: readonly string[];
  readonly reference: OciReference;
  readonly agentVersion: string;
  readonly arch?: readonly Architecture[];
}

export function addArtifact(root: Command, runner: CommandRunner): void {
  const artifact = root.command("artifact").description("push or check agent artifacts").addHelpText("after", HELP);
  addPush(artifact, runner);
  addCommonOptions(artifact.command("inspect")).description("check whether a device would accept an artifact")
    .argument("<reference>", "oci://HOST/REPOSITORY:TAG, …@sha256:DIGEST, or https://…")
    .addHelpText("after", INSPECT_HELP)
    .action((reference: string, options: InspectOptions) => {
      if (!/^(?:oci|https):\/\//.test(reference)) artifact.error("the reference must start with oci:// or https://");
      return runner.runStandalone(inspectCommand, { ...options, reference });
    });
}

function addPush(artifact: Command, runner: CommandRunner): void {
  const push = artifact.command("push").description("push agent builds to an OCI registry")
    .usage("[options] FILE... oci://HOST[:PORT]/REPOSITORY:TAG")
    .argument("<files...>", "one binary per architecture, or one script; then the destination")
    .requiredOption("--agent-version <version>", "the version built into the files; required")
    .option("--arch <arch>", "limit a script to this architecture; repeatable", collectArch);
  addPushOptions(push);
  addCommonOptions(push).addHelpText("after", PUSH_HELP).action((args: string[], options: PushOptions) => {
    const reference = destination(push, args.at(-1) ?? "");
    const files = args.slice(0, -1);
    if (files.length === 0 || files.length > PUSH_FILES_MAX) {
      push.error(`expected 1 to ${PUSH_FILES_MAX} files, one per architecture, but got ${files.length}`);
    }
    const agentVersion = decodeArgument(push, () => version(options.agentVersion, "--agent-version"));
    return runner.runStandalone(pushCommand, { ...options, files, reference, agentVersion });
  });
}

/** Adds the command-line flags for {@link RegistryOptions}, except for `--registry-ca-file`. */
export function addPushOptions(command: Command): Command {
  return addLoginOptions(command.option("--force", "move the tag if it points to another artifact"));
}

export function addLoginOptions(command: Command): Command {
  return command.option("--registry-user <name>", "log in as this user")
    .option("--registry-password-file <file>", "read the user's password from this file")
    .option("--registry-auth-file <file>", "use the login saved by 'docker login' or 'podman login'");
}

export function addCommonOptions(command: Command): Command {
  return command.option("--registry-ca-file <file>", "also trust these CAs (PEM)")
    .addOption(outputOption(["table", "json"]));
}

function collectArch(value: string, previous: readonly Architecture[] = []): Architecture[] {
  const arch = ARCHITECTURES.find((known) => known === value);
  if (arch === undefined) throw new InvalidArgumentError(`Expected one of ${ARCHITECTURES.join(", ")}.`);
  return [...new Set([...previous, arch])];
}

function destination(push: Command, text: string): OciReference {
  if (!text.startsWith("oci://")) push.error("the last argument must be oci://HOST/REPOSITORY:TAG");
  const reference = parseOciReference(text);
  if ("problem" in reference) push.error(printable(`Cannot push to ${text}: it ${reference.problem}`));
  if (reference.target.kind === "digest") push.error(`Cannot push to ${text}: it names a digest; use a tag`);
  return reference;
}

async function pushCommand(options: PushOptions, world: FleetctlWorld): Promise<ExitCode> {
  const { terminal } = world;
  const { reference, agentVersion: version, arch = [], output } = options;
  const files = await withProgress(terminal, "reading", () => Promise.all(options.files.map(readPushFile)));
  const plan = planPush(files, version, arch);
  const result = await pushAgents(reference, plan, options, world);
  const artifacts = plannedArtifacts(plan, () => pinnedUrl(reference, plan));
  const pushed: PushedRelease = { reference: ociReferenceText(reference), version, plan, result, artifacts };
  await terminal.out(output === "json" ? printableJson(pushedJson(pushed)) : renderPushed(pushed, terminal));
  return EXIT.ok;
}

function pushedJson(
  { reference, version, plan, result: { digest, unchanged, sent }, artifacts }: PushedRelease,
): unknown {
  const paths = new Set(plan.agents.filter(({ file }) => sent.has(file.sha256)).map(({ file }) => file.path));
  return { reference, digest, mediaType: plan.top.mediaType, version, unchanged, sent: [...paths], artifacts };
}

async function inspectCommand(options: InspectOptions, world: FleetctlWorld): Promise<ExitCode> {
  const { terminal } = world;
  const { reference, output } = options;
  const inspection = await inspectAsDevice(reference, options, world);
  const problem = inspectionProblem(inspection);
  if (output === "json") {
    const artifacts = releaseArtifacts(inspection.agents);
    await terminal.out(printableJson({ reference, accepted: problem === undefined, ...inspection, artifacts }));
  } else await terminal.out(renderInspection(reference, inspection, terminal));
  if (problem === undefined) return EXIT.ok;
  await note(terminal, problem);
  return EXIT.artifactRefused;
}
