/**
 * Enforces that a version identifies one binary. A device never reinstalls the version it runs, so a rebuilt binary
 * released under the same version would show as complete without reaching any device.
 *
 * @module
 */
import type { AgentRelease, ReleaseArtifact } from "../../contracts/agent_release.ts";
import { defined } from "../../contracts/defined.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { ManifestInput, ReleaseInput } from "../manifest/decode_manifest.ts";
import { conflictError } from "./plan.ts";

/** A stored release, or one that is about to be applied and has no status yet. */
type Released = Pick<AgentRelease, "status"> & {
  readonly name: string;
  readonly spec: Pick<AgentRelease["spec"], "version" | "artifacts">;
};

/** The release documents that are new, or that change their version or a SHA-256. */
export function newBinaries(inputs: readonly ManifestInput[], releases: readonly AgentRelease[]): ReleaseInput[] {
  return inputs.flatMap((input) => {
    if (input.kind !== "AgentRelease") return [];
    const stored = releases.find(({ metadata }) => metadata.name === input.name)?.spec;
    const isSame = stored !== undefined && stored.version === input.spec.version &&
      input.spec.artifacts.every((artifact) => !stored.artifacts.some((known) => isRebuilt(artifact, known)));
    return isSame ? [] : [input];
  });
}

/** @throws {FleetError} `E_CONFLICT` if an input's version is already released or running with another SHA-256 */
export function refuseRebuiltVersions(
  inputs: readonly ReleaseInput[],
  releases: readonly AgentRelease[],
  devices: readonly Device[],
): void {
  const released: Released[] = releases.map(({ metadata, spec, status }) =>
    defined({ name: metadata.name, spec, status })
  );
  for (const input of inputs) {
    const why = rebuiltVersion(input, released, devices);
    if (why !== undefined) throw conflictError("apply", "AgentRelease", input.name, why);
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
      "or, if no device has that binary, delete that release first";
  }
  for (const { metadata, status } of devices) {
    const { agentVersion, arch, binarySha256, form, upgrade } = status ?? {};
    if (agentVersion !== version) continue;
    // An older agent does not report its own SHA-256, but its last upgrade does.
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

/** No target managed to install it, so a wrong SHA-256 can safely be corrected. */
function reachedNobody({ status }: Released): boolean {
  if (status === undefined) return false;
  const { current, failed, ineligible, rollout, targets } = status;
  // The other targets get no attempt until the canaries have passed.
  const failedOnCanaries = rollout?.hold?.reason === "CanaryFailed" && failed >= rollout.canaries && current === 0;
  return failedOnCanaries || (targets > 0 && failed + ineligible === targets);
}
