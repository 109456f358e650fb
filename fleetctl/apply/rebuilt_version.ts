/**
 * A version names one binary. A device that runs a version never gets other bytes under the same name, so that a release of
 * them would be complete without having reached anybody.
 *
 * @module
 */
import type { AgentRelease, ReleaseArtifact } from "../../contracts/agent_release.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { ManifestInput, ReleaseInput } from "../manifest/manifest_input.ts";
import { conflictError } from "./apply_inputs.ts";

/** What of a release counts here; what is about to be applied has no status. */
type Released = Pick<AgentRelease, "status"> & {
  readonly name: string;
  readonly spec: Pick<AgentRelease["spec"], "version" | "artifacts">;
};

/**
 * The releases among some documents that bring other binaries than they have brought so far.
 *
 * @param inputs The documents
 * @param releases The releases that there are
 */
export function newBinaries(inputs: readonly ManifestInput[], releases: readonly AgentRelease[]): ReleaseInput[] {
  return inputs.flatMap((input) => {
    if (input.kind !== "AgentRelease") return [];
    const stored = releases.find(({ metadata }) => metadata.name === input.name)?.spec;
    const isSame = stored !== undefined && stored.version === input.spec.version &&
      input.spec.artifacts.every((artifact) => !stored.artifacts.some((known) => isRebuilt(artifact, known)));
    return isSame ? [] : [input];
  });
}

/**
 * Refuses releases whose version is released, or runs, with other bytes.
 *
 * @param inputs Releases that bring other binaries, see {@link newBinaries}
 * @param releases The releases that there are
 * @param devices The devices
 * @throws {FleetError} `E_CONFLICT`
 */
export function refuseRebuiltVersions(
  inputs: readonly ReleaseInput[],
  releases: readonly AgentRelease[],
  devices: readonly Device[],
): void {
  const released: Released[] = releases.map(({ metadata, spec, status }) => ({
    name: metadata.name,
    spec,
    ...(status === undefined ? {} : { status }),
  }));
  for (const input of inputs) {
    const why = rebuiltVersion(input, released, devices);
    if (why !== undefined) throw conflictError("AgentRelease", input.name, why);
    released.push(input);
  }
}

function rebuiltVersion(
  { spec: { version, artifacts } }: ReleaseInput,
  releases: readonly Released[],
  devices: readonly Device[],
): string | undefined {
  const raise = `raise the version (${version.split("+")[0]}+build.2 is enough)`;
  for (const release of releases) {
    if (release.spec.version !== version || reachedNobody(release)) continue;
    const other = release.spec.artifacts.find((known) => artifacts.some((artifact) => isRebuilt(artifact, known)));
    if (other === undefined) continue;
    return `release ${release.name} has ${version} with another SHA-256 for ${other.arch}, ${other.form}: ${raise}; ` +
      "where no device has that binary, delete the release first";
  }
  for (const { metadata, status } of devices) {
    const { agentVersion, arch, binarySha256, form, upgrade } = status ?? {};
    if (agentVersion !== version) continue;
    // An agent that does not say which bytes it has may have been upgraded to them.
    const upgradedTo = upgrade?.phase === "complete" && upgrade.targetVersion === version
      ? upgrade.artifactSha256
      : undefined;
    const sha256 = binarySha256 ?? upgradedTo;
    if (sha256 === undefined || !artifacts.some((artifact) => isRebuilt(artifact, { arch, form, sha256 }))) continue;
    return `${metadata.name} runs ${version} with another SHA-256: ${raise}`;
  }
  return undefined;
}

function isRebuilt(
  { arch, form, sha256 }: ReleaseArtifact,
  known: { readonly arch: string | undefined; readonly form: string | undefined; readonly sha256: string },
): boolean {
  return known.arch === arch && known.form === form && known.sha256 !== sha256;
}

/** Every target has failed to take it: a wrong SHA-256 in the release may be corrected. */
function reachedNobody({ status }: Released): boolean {
  return status !== undefined && status.targets > 0 && status.failed + status.ineligible === status.targets;
}
