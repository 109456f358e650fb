/**
 * `AgentRelease`: an agent version that part of the fleet should run, its identities, and the checks made when it is
 * applied.
 *
 * @module
 */
import { artifactUrl } from "./agent_upgrade.ts";
import { decodeError, type Decoder, flag, integer, list, object, optional, refined } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import {
  type Architecture,
  architecture,
  type BinaryForm,
  binaryForm,
  detail,
  sha256Hex,
  shortText,
  version,
} from "../core/formats.ts";
import {
  ARTIFACT_MAX_BYTES,
  IN_FLIGHT_MAX,
  RELEASE_ARTIFACTS_MAX,
  RELEASE_PRIORITY_MAX,
  SOAK_MAX_S,
  UPDATER_VERSIONS_MAX,
} from "../core/limits.ts";
import { parseOciReference } from "./oci_reference.ts";
import { allowedGroups, type TargetSelector, targetSelector } from "../resources/placement.ts";
import { type Condition, conditions, observedGeneration, type StoredResource } from "../resources/resource.ts";
import { type RolloutStatus, rolloutStatus } from "../rollouts/rollout_record.ts";
import { described, withRules } from "../core/schema.ts";
import { waitForOffline } from "../resources/spec_fields.ts";

/**
 * The default soak of a release, in s. An agent that takes devices offline can need minutes to do so, and its silence
 * takes minutes more to show.
 */
export const RELEASE_SOAK_DEFAULT_S = 600;

/** Decodes one artifact of a release. */
export const releaseArtifact: Decoder<ReleaseArtifact> = object({
  arch: described("The architecture that it runs on.", architecture),
  form: described("The build type. A release never changes a device's build type.", binaryForm),
  url: described("Where devices download it. Ports of other protocols, such as 6000, are refused.", artifactUrl),
  sha256: described("The digest that the download must have.", sha256Hex),
  maxBytes: described("Devices abort a download that is larger than this.", integer(1, ARTIFACT_MAX_BYTES)),
});
/** One artifact of a release. */
export type ReleaseArtifact = {
  readonly arch: Architecture;
  readonly form: BinaryForm;
  readonly url: string;
  readonly sha256: string;
  readonly maxBytes: number;
};

const artifactList = withRules(list(releaseArtifact, RELEASE_ARTIFACTS_MAX, 1), {
  rule: "self.all(a, self.exists_one(b, a.arch == b.arch && a.form == b.form))",
  message: "must not have two artifacts with the same arch and form",
});

/** Decodes a release's spec as written, without defaults or cross-field checks. */
const releaseSpecShape: Decoder<ReleaseSpecShape> = object({
  version: described("The agent version that the artifacts contain.", version),
  artifacts: described("The agent binaries. 'fleetctl artifact inspect URL' prints these entries.", artifactList),
  revision: described("Raise it to start the rollout over, so that failed devices try again.", optional(integer(1)), {
    default: 1,
  }),
  paused: described("While true, no new upgrade starts.", optional(flag), { default: false }),
  allowedGroups,
  targetSelector,
  priority: described(
    "If several releases target a device, the highest priority wins. In a tie, none does.",
    optional(integer(-RELEASE_PRIORITY_MAX, RELEASE_PRIORITY_MAX)),
    { default: 0 },
  ),
  soakSeconds: described(
    `How long the canaries and the first wave must run the version without a restart. By default ${RELEASE_SOAK_DEFAULT_S}.`,
    optional(integer(0, SOAK_MAX_S)),
  ),
  maxInFlight: described(
    "How many online devices may upgrade at once. By default only the waves limit that.",
    optional(integer(1, IN_FLIGHT_MAX)),
  ),
  waitForOffline,
  acknowledgedHold: described(
    "Set it to status.rollout.hold.id to proceed past that hold, as 'fleetctl release proceed' does.",
    optional(shortText),
  ),
});
/** A release's spec as written, without defaults. */
export type ReleaseSpecShape = {
  readonly version: string;
  readonly artifacts: ReleaseArtifact[];
  readonly revision?: number;
  readonly paused?: boolean;
  readonly allowedGroups: string[];
  readonly targetSelector: TargetSelector;
  readonly priority?: number;
  readonly soakSeconds?: number;
  readonly maxInFlight?: number;
  readonly waitForOffline?: boolean;
  readonly acknowledgedHold?: string;
};

/** The spec of a release with its defaults filled in. */
export type AgentReleaseSpec =
  & ReleaseSpecShape
  & Required<Pick<ReleaseSpecShape, "revision" | "paused" | "priority">>;

/** Decodes the spec of a release and fills its defaults in. It ignores unknown fields; `validateManifest` finds typos. */
export const agentReleaseSpec: Decoder<AgentReleaseSpec> = refined(releaseSpecShape, (spec, path) => {
  const seen = new Set<string>();
  spec.artifacts.forEach(({ arch, form }, index) => {
    const key = `${arch}/${form}`;
    if (seen.has(key)) {
      throw decodeError(`${path === "" ? "" : `${path}.`}artifacts[${index}]`, `is a second artifact for ${key}`);
    }
    seen.add(key);
  });
  return { ...spec, revision: spec.revision ?? 1, paused: spec.paused ?? false, priority: spec.priority ?? 0 };
});

/** Decodes the status of a release: counts and one bounded error, never a list of devices. */
export const agentReleaseStatus: Decoder<AgentReleaseStatus> = object({
  targets: described("Devices for which this is the desired release.", integer(0)),
  current: described("Targets that run its version.", integer(0)),
  upgrading: described("Targets with an upgrade in progress.", integer(0)),
  failed: described("Targets where it failed before the agent was replaced.", integer(0)),
  rolledBack: described("Targets where it was started and rolled back.", integer(0)),
  quarantined: described("Targets that refuse every attempt until root repairs them.", integer(0)),
  lost: described("Targets that fell silent during an attempt.", integer(0)),
  ineligible: described(
    "Targets without a matching artifact or capability, or with deployments that need a newer agent.",
    integer(0),
  ),
  updaterTooOld: described("Ineligible targets that need a newer updater.", optional(integer(0))),
  updaters: described(
    "The most common updater versions among the targets.",
    optional(list(
      object({
        version: described("A version of the updater.", version),
        devices: described("Targets that run it.", integer(0)),
      }),
      UPDATER_VERSIONS_MAX,
    )),
  ),
  downloadedBytes: described(
    "Bytes that the targets downloaded in their latest attempts at this version.",
    optional(integer(0)),
  ),
  lastError: described("Latest error of any target, with the device's id.", optional(detail)),
  rollout: described("The canaries' progress, and what holds the release.", optional(rolloutStatus)),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a release. */
export type AgentReleaseStatus = {
  readonly targets: number;
  readonly current: number;
  readonly upgrading: number;
  readonly failed: number;
  readonly rolledBack: number;
  readonly quarantined: number;
  readonly lost: number;
  readonly ineligible: number;
  readonly updaterTooOld?: number;
  readonly updaters?: { readonly version: string; readonly devices: number }[];
  readonly lastError?: string;
  readonly rollout?: RolloutStatus;
  readonly conditions?: Condition[];
  readonly observedGeneration?: number;
  readonly downloadedBytes?: number;
};

/** A stored release. */
export type AgentRelease = StoredResource<"AgentRelease", AgentReleaseSpec, AgentReleaseStatus>;

/** The inputs of {@link releaseIdentity}. */
export interface ReleaseIdentityInput extends Pick<AgentReleaseSpec, "version" | "revision"> {
  /** The artifact that matches the device. */
  readonly artifact: ReleaseArtifact;
}

/**
 * Identifies a release on a device: the canonical digest of its version, matching artifact and revision. A failed
 * identity is not retried on that device. Changing the selector, groups, priority or another device's artifact keeps
 * the identity; `fleetctl release retry` changes it by raising the revision.
 *
 * @param input Version, artifact and revision
 */
export function releaseIdentity(input: ReleaseIdentityInput): string {
  const { arch, form, url, sha256, maxBytes } = input.artifact;
  // The fields are listed explicitly, so that a field added later does not change the identities that devices remember.
  return canonicalDigest({
    version: input.version,
    revision: input.revision,
    artifact: { arch, form, url, sha256, maxBytes },
  });
}

/** The inputs of {@link candidateIdentity}. */
export interface CandidateIdentityInput extends Pick<AgentReleaseSpec, "version" | "revision"> {
  /** SHA-256 of the binary. */
  readonly sha256: string;
}

/**
 * Identifies a binary that a device has tried: the canonical digest of its version, SHA-256 and the release's revision.
 * A binary that was fetched and then failed is not retried from any URL: renewing a signed URL changes
 * {@link releaseIdentity} but not this identity.
 *
 * @param input Version, SHA-256 and revision
 */
export function candidateIdentity({ version, revision, sha256 }: CandidateIdentityInput): string {
  return canonicalDigest({ version, revision, sha256 });
}

/**
 * The artifact for a device, or undefined when the release has none (`NoArtifact`).
 *
 * @param artifacts The release's artifacts, at most one per architecture and build type
 * @param arch Architecture that the device reports
 * @param form Build type that the device reports; `source` matches nothing
 * @example
 * ```ts
 * import { assertEquals } from "@std/assert";
 *
 * const url = "https://artifacts.example/fleet-agent-v1.4.0";
 * const script = { arch: "x86_64", form: "script", url, sha256: "0".repeat(64), maxBytes: 1_048_576 } as const;
 * assertEquals(matchArtifact([script], "x86_64", "script"), script);
 * assertEquals(matchArtifact([script], "x86_64", "source"), undefined);
 * ```
 */
export function matchArtifact(
  artifacts: readonly ReleaseArtifact[],
  arch: string,
  form: string,
): ReleaseArtifact | undefined {
  return artifacts.find((artifact) => artifact.arch === arch && artifact.form === form);
}

/** Ports that fetch() refuses because they belong to other protocols (Fetch standard, "bad port"). */
const BLOCKED_PORTS: ReadonlySet<number> = new Set(
  [
    [0, 1, 7, 9, 11, 13, 15, 17, 19, 20, 21, 22, 23, 25, 37, 42, 43, 53, 69, 77, 79, 87, 95, 101, 102, 103, 104, 109],
    [110, 111, 113, 115, 117, 119, 123, 135, 137, 139, 143, 161, 179, 389, 427, 465, 512, 513, 514, 515, 526, 530],
    [531, 532, 540, 548, 554, 556, 563, 587, 601, 636, 989, 990, 993, 995, 1719, 1720, 1723, 2049, 3659, 4045, 4190],
    [5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080],
  ].flat(),
);

export interface ReleaseProblem {
  /** Dotted path of the field. */
  readonly field: string;
  /** A one-line message that starts with the field's path. */
  readonly message: string;
}

/**
 * Finds the artifact URLs whose port `fetch` refuses. This is checked when a release is applied, and not by the
 * decoder, so that stored releases stay readable.
 */
export function artifactProblems(artifacts: readonly Pick<ReleaseArtifact, "url">[], path: string): ReleaseProblem[] {
  return artifacts.flatMap(({ url }, index) => {
    const port = portOf(url);
    if (port === undefined || !BLOCKED_PORTS.has(port)) return [];
    const field = `${path}[${index}].url`;
    return [{ field, message: `${field}: no device can fetch from port ${port}, which belongs to another protocol` }];
  });
}

/** The port of an artifact's URL. Undefined for the scheme's default port. */
function portOf(url: string): number | undefined {
  if (!url.startsWith("oci:")) {
    const { port } = new URL(url);
    return port === "" ? undefined : Number(port);
  }
  const reference = parseOciReference(url);
  const port = "host" in reference ? /:(\d+)$/.exec(reference.host)?.[1] : undefined;
  return port === undefined ? undefined : Number(port);
}
