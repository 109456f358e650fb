/**
 * Pushes and inspects artifacts for the commands: applies the `--registry-*` options, and shows progress.
 *
 * @module
 */
import type { ReleaseArtifact } from "../../contracts/releases/agent_release.ts";
import { defined } from "../../contracts/core/defined.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { type OciReference, ociReferenceText } from "../../contracts/releases/oci_reference.ts";
import { note, type ProgressReporter, withProgress } from "../render/terminal.ts";
import type { FleetctlWorld } from "../runner.ts";
import { inspectArtifact, type Inspection } from "./inspect_artifact.ts";
import { fetchOptions, pushArtifact, type PushResult } from "./push_artifact.ts";
import type { PushPlan } from "./push_plan.ts";
import { type RegistryAccess, registryCaFile, type RegistryFlags, withRegistryAccess } from "./registry_access.ts";

export interface RegistryOptions extends RegistryFlags {
  readonly force?: boolean;
}

/**
 * Pushes the agent binaries listed in `plan` to a registry, and shows progress.
 *
 * @throws {FleetError} as {@link pushArtifact} and {@link withRegistryAccess}
 */
export async function pushAgents(
  reference: OciReference,
  plan: PushPlan,
  options: RegistryOptions,
  { environment, signal, terminal }: FleetctlWorld,
): Promise<PushResult> {
  const force = options.force ?? false;
  const what = `pushing to ${ociReferenceText(reference)}`;
  const push = (access: RegistryAccess) =>
    withProgress(terminal, what, (report) => pushArtifact(reference, plan, { access, force, report, signal }));
  const result = await withRegistryAccess(options, environment, reference.host, push);
  if (result.indexProblem !== undefined) {
    await note(
      terminal,
      `The block index was not stored, so devices will download whole files: ${result.indexProblem}`,
    );
  }
  return result;
}

/** Inspects an artifact without a login, because devices download it without one. */
export function inspectAsDevice(
  url: string,
  options: RegistryOptions,
  { environment, signal, terminal }: FleetctlWorld,
): Promise<Inspection> {
  const fetching = fetchOptions(defined({ caFile: registryCaFile(options.registryCaFile, environment) }));
  const inspect = (report: ProgressReporter) => inspectArtifact(url, { fetching, report, signal });
  return withProgress(terminal, `fetching ${withoutQuery(url)}`, inspect);
}

/**
 * Downloads a release's artifacts as a device would, and compares their digests.
 *
 * @throws {FleetError} `E_FETCH_*` unless a device would download exactly these artifacts
 */
export async function checkPublished(
  artifacts: readonly ReleaseArtifact[],
  options: RegistryOptions,
  world: FleetctlWorld,
): Promise<void> {
  for (const [url, expected] of Map.groupBy(artifacts, ({ url }) => url)) {
    const { agents } = await inspectAsDevice(url, options, world);
    for (const { arch, sha256 } of expected) {
      const found = agents.find((agent) => agent.arch === arch);
      const differs = found?.sha256 === sha256 ? undefined : "what is served there differs from the release folder";
      const problem = found?.problem ?? differs;
      if (problem === undefined) continue;
      const address = withoutQuery(url);
      const what = problem.includes(address) ? problem : `Cannot release ${address}: ${problem}`;
      const message = url.startsWith("https:") ? `${what}; --to must serve a copy of the folder in --from` : what;
      throw new FleetError(message, { code: "E_FETCH_REJECTED", failureClass: "policy" });
    }
    await note(world.terminal, `checked ${withoutQuery(url)}`);
  }
}

/** Removes a URL's query and fragment for display, because they may contain a token. */
function withoutQuery(url: string): string {
  return url.replace(/[?#].*$/s, "");
}
