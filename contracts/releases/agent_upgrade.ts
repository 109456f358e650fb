/**
 * The documents of an agent upgrade: the operator's order to a device (the attempt), the device's status, and the
 * self-test report of the new agent (the candidate). `docs/reference/wire/documents.md` describes them for other
 * languages.
 *
 * An attempt's UUID is bound to a digest of its whole canonical JSON, because programs that are older than its writer
 * may parse and encode it again. A digest of the raw bytes would not survive that, and a digest of only the known
 * fields would leave the newer fields unprotected.
 *
 * @module
 */
import {
  boundedJson,
  decodeError,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOf,
  oneOfOr,
  optional,
  refined,
  text,
} from "../core/codec.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import {
  type Architecture,
  architecture,
  type BinaryForm,
  binaryForm,
  detail,
  deviceId,
  instant,
  reason,
  sha256Hex,
  shortText,
  uuid,
  version,
} from "../core/formats.ts";
import {
  ARTIFACT_MAX_BYTES,
  ARTIFACT_URL_MAX_CHARS,
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
  POST_MORTEM_MAX_BYTES,
  PROBE_CHECKS_MAX,
  STATUS_TEXT_MAX_CHARS,
  TRANSITIONS_MAX,
} from "../core/limits.ts";
import { OCI_REFERENCE_PATTERN, parseOciReference } from "./oci_reference.ts";
import { withRules } from "../core/schema.ts";

/** Schema version of the documents in this file. */
export const AGENT_UPGRADE_SCHEMA = 1;

function urlProblem(value: string): string | undefined {
  let url: URL;
  try {
    url = new URL(value);
  } catch {
    return "is not a URL";
  }
  if (url.protocol !== "https:" && url.protocol !== "oci:") {
    return `has the scheme ${url.protocol}, must be https or oci`;
  }
  if (url.protocol === "oci:") {
    const reference = parseOciReference(value);
    return "problem" in reference ? reference.problem : undefined;
  }
  // The URL parser also accepts https:host, https:\\host and HTTPS://host. Allowing only one spelling keeps digests
  // unique.
  const start = `${url.protocol}//`;
  if (!value.startsWith(start)) return `must begin with ${start}`;
  if (url.hostname === "" || value.startsWith("/", start.length)) return "names no host";
  const authority = value.slice(start.length).split(/[/?#\\]/, 1)[0] ?? "";
  // Credentials in a URL end up in logs and status fields.
  if (authority.includes("@")) return "must not contain credentials";
  return value.includes("#") ? "must not contain a fragment" : undefined;
}

const urlText = text({
  what: "an https or oci URL without spaces",
  maxChars: ARTIFACT_URL_MAX_CHARS,
  pattern: /^[\u0021-\u007e]+$/,
  check: urlProblem,
});
/** Decodes an artifact URL: `https://…`, or an anonymous `oci://` reference with a tag or a digest. */
export const artifactUrl: Decoder<string> = withRules(urlText, {
  rule: "self.startsWith('oci://') || self.matches('^https://[^/?#@]+([/?][^#]*)?$')",
  message: "must be an https or oci URL with a host, and without credentials or a fragment",
}, {
  rule: `!self.startsWith('oci://') || self.matches(r'${OCI_REFERENCE_PATTERN}')`,
  message: "must name a host, a repository, and either a tag or a digest if it is an oci URL",
});

/** Decodes the artifact of an upgrade attempt. */
const attemptArtifact: Decoder<AttemptArtifact> = object({
  url: artifactUrl,
  maxBytes: integer(1, ARTIFACT_MAX_BYTES),
  sha256: sha256Hex,
});
/** Where to download the agent binary of an upgrade attempt, and how to verify it. */
export type AttemptArtifact = {
  /** Where to download it. The updater follows no redirect of an `https` URL. */
  readonly url: string;
  /** The size limit of the download, in bytes. */
  readonly maxBytes: number;
  /** The digest that the download must have. */
  readonly sha256: string;
};

/**
 * Decodes an upgrade attempt. It has no source version and no expiry. Its digest covers the whole document as received,
 * including unknown members.
 */
export const agentUpgradeAttempt: Decoder<AgentUpgradeAttempt> = object({
  schema: integer(1),
  attemptId: uuid,
  deviceId,
  targetVersion: version,
  arch: architecture,
  artifact: attemptArtifact,
  releaseIdentity: optional(sha256Hex),
  releaseRevision: optional(integer(1)),
});
/** An upgrade attempt: the operator's order to one device to install an agent binary. */
export type AgentUpgradeAttempt = {
  readonly schema: number;
  /** Unique for each attempt. A device refuses a known id with different content. */
  readonly attemptId: string;
  /** The target device. */
  readonly deviceId: string;
  /** The version that the candidate must have compiled in. */
  readonly targetVersion: string;
  /** The device's architecture. */
  readonly arch: Architecture;
  /** The binary to install. */
  readonly artifact: AttemptArtifact;
  /** A digest that identifies the release. The device only repeats it in its status, for the operator. */
  readonly releaseIdentity?: string;
  /** The release's revision. Only the operator reads it. */
  readonly releaseRevision?: number;
};

/**
 * The public phases of an agent upgrade.
 *
 * - `preparing`: The updater downloads, verifies and tests the candidate. The current agent keeps running.
 * - `stopping`: The current agent is draining.
 * - `starting`: The candidate is selected and starting.
 * - `complete`: The candidate became ready and is committed. This phase is final.
 * - `rolling-back`: The updater restores and starts the previous agent. This lasts as long as an outage keeps that
 *   agent from READY.
 * - `failed`: The previous agent is running, and the attempt is not retried. This phase is final.
 * - `rollback-failed`: The device refuses every attempt until root repairs it.
 */
export const UPGRADE_PHASES = [
  "preparing",
  "stopping",
  "starting",
  "complete",
  "rolling-back",
  "failed",
  "rollback-failed",
] as const;
/** One of {@link UPGRADE_PHASES}. */
export type UpgradePhase = (typeof UPGRADE_PHASES)[number];

/** Phases that an attempt never leaves by itself. */
export const TERMINAL_UPGRADE_PHASES: ReadonlySet<UpgradePhase> = new Set(["complete", "failed", "rollback-failed"]);

/**
 * Whether a phase is terminal.
 *
 * @param phase A public phase
 */
export function isTerminalPhase(phase: UpgradePhase): boolean {
  return TERMINAL_UPGRADE_PHASES.has(phase);
}

/** Decodes one timestamped phase change. */
export const phaseTransition: Decoder<PhaseTransition> = object({
  phase: oneOf(UPGRADE_PHASES),
  at: instant,
  code: optional(reason),
});
/** One timestamped phase change. */
export type PhaseTransition = {
  /** The phase that began. */
  readonly phase: UpgradePhase;
  /** When it began. */
  readonly at: string;
  /** Why it began. */
  readonly code?: string;
};

const postMortemLine = text({ what: "a line", maxChars: POST_MORTEM_LINE_MAX_CHARS, minChars: 0 });

/** Decodes the members of a post-mortem, without the overall size limit. */
const postMortemShape: Decoder<PostMortem> = object({
  stage: oneOfOr(["probe", "start"], "start"),
  result: shortText,
  exitCode: optional(integer(0, 255)),
  signal: optional(shortText),
  statusText: optional(text({ what: "text", maxChars: STATUS_TEXT_MAX_CHARS, minChars: 0 })),
  failedCheck: optional(object({ name: shortText, reason: detail })),
  lastLines: optional(list(postMortemLine, POST_MORTEM_LINES_MAX)),
  durationMs: optional(integer(0)),
  unit: optional(shortText),
  invocationId: optional(shortText),
});
/** Diagnostics of a new agent binary (the candidate) that has failed. */
export type PostMortem = {
  /** `probe` if the candidate failed in its self-test, and `start` if it failed as a service. */
  readonly stage: "probe" | "start";
  /** systemd's result word: `exit-code`, `signal`, `timeout`, `protocol`, … */
  readonly result: string;
  /** The failed agent's exit code. */
  readonly exitCode?: number;
  /** The signal that killed the agent. */
  readonly signal?: string;
  /** The last `STATUS=` text of the process. */
  readonly statusText?: string;
  /** The self-test check that failed. */
  readonly failedCheck?: {
    /** The check's name. */
    readonly name: string;
    /** Why it failed. */
    readonly reason: string;
  };
  /** Last lines of output, oldest first. */
  readonly lastLines?: string[];
  /** How long the process ran, in ms. */
  readonly durationMs?: number;
  /** The systemd unit that ran the agent. */
  readonly unit?: string;
  /** systemd's invocation id for the failed process. */
  readonly invocationId?: string;
};

/** Decodes the diagnostics of a failed candidate; at most 8 KiB as JSON. */
export const postMortem: Decoder<PostMortem> = boundedJson(postMortemShape, POST_MORTEM_MAX_BYTES);

/** Decodes the members of an agent upgrade's status, without cross-field checks. */
const agentUpgradeStatusShape: Decoder<AgentUpgradeStatus> = object({
  schema: integer(1),
  attemptId: optional(uuid),
  rejectedRevision: optional(integer(1)),
  deviceId,
  attemptDigest: optional(sha256Hex),
  targetVersion: optional(version),
  artifactSha256: optional(sha256Hex),
  releaseIdentity: optional(sha256Hex),
  phase: oneOf(UPGRADE_PHASES),
  reason: optional(reason),
  failureClass: optional(oneOfOr(FAILURE_CLASSES, "internal")),
  detail: optional(detail),
  error: optional(detail),
  startedAt: instant,
  updatedAt: instant,
  drainMs: optional(integer(0)),
  downloadedBytes: optional(integer(0)),
  bootId: optional(shortText),
  invocationId: optional(shortText),
  journalUnit: optional(shortText),
  transitions: list(phaseTransition, TRANSITIONS_MAX),
  postMortem: optional(postMortem),
});
/** The status of an attempt to upgrade an agent. */
export type AgentUpgradeStatus = {
  readonly schema: number;
  /** The attempt's UUID. An attempt that was rejected without a valid UUID has `rejectedRevision` instead. */
  readonly attemptId?: string;
  /** The KV revision of an attempt that had no valid UUID. */
  readonly rejectedRevision?: number;
  /** The device that wrote it. */
  readonly deviceId: string;
  /** Digest of the attempt's canonical JSON; absent if the attempt could not be read as JSON. */
  readonly attemptDigest?: string;
  /** The attempt's target version. */
  readonly targetVersion?: string;
  /** The artifact's SHA-256. */
  readonly artifactSha256?: string;
  /** The attempt's `releaseIdentity`. */
  readonly releaseIdentity?: string;
  /** The current phase. */
  readonly phase: UpgradePhase;
  /** Why it is in that phase. */
  readonly reason?: string;
  /** Set on a failure. If you do not know the reason, act on its class. */
  readonly failureClass?: FailureClass;
  /** What the upgrade waits for, or why a rollback failed. */
  readonly detail?: string;
  /** The first cause of a failure. */
  readonly error?: string;
  /** When the attempt began. */
  readonly startedAt: string;
  /** When the status last changed. */
  readonly updatedAt: string;
  /** How long the previous agent drained before it stopped, in ms. */
  readonly drainMs?: number;
  /** The kernel's id of the boot, where known. */
  readonly bootId?: string;
  /** systemd's id of the service's run, where known. */
  readonly invocationId?: string;
  /** The systemd unit whose journal has the details. */
  readonly journalUnit?: string;
  /** The phases so far, oldest first. */
  readonly transitions: PhaseTransition[];
  /** How the candidate failed, in at most 8,192 bytes as JSON. */
  readonly postMortem?: PostMortem;
  /** Bytes that the attempt downloaded, without headers; known once its preparation has ended. */
  readonly downloadedBytes?: number;
};

/** Decodes the status of an attempt, as the updater reports it and the agent mirrors it into NATS. */
export const agentUpgradeStatus: Decoder<AgentUpgradeStatus> = refined(agentUpgradeStatusShape, (status, path) => {
  if (status.attemptId === undefined && status.rejectedRevision === undefined) {
    throw decodeError(path === "" ? "attemptId" : `${path}.attemptId`, "is missing, and so is rejectedRevision");
  }
  return status;
});

/** Results of a self-test check. A check that depends on a failed one is `skipped`. */
export const CHECK_RESULTS = ["ok", "failed", "skipped"] as const;

/** Decodes one self-test check. */
const selfTestCheck: Decoder<SelfTestCheck> = object({
  name: shortText,
  result: oneOfOr(CHECK_RESULTS, "skipped"),
  reason: optional(detail),
  failureClass: optional(oneOfOr(FAILURE_CLASSES, "internal")),
  durationMs: integer(0),
});
/** One self-test check. */
export type SelfTestCheck = {
  /** What was checked. */
  readonly name: string;
  /** `ok`, `failed` or `skipped`. */
  readonly result: (typeof CHECK_RESULTS)[number];
  /** Why it failed or was skipped. */
  readonly reason?: string;
  /**
   * The kind of failure: `environment` for an unreachable NATS or an unreadable file, and `version` for a file that
   * cannot be decoded.
   */
  readonly failureClass?: FailureClass;
  /** How long it took. */
  readonly durationMs: number;
};

/** Decodes the JSON document that `fleet-agent --self-test` prints on standard output. */
export const selfTestReport: Decoder<SelfTestReport> = object({
  schema: integer(1),
  version,
  arch: architecture,
  form: optional(binaryForm),
  passed: flag,
  checks: list(selfTestCheck, PROBE_CHECKS_MAX, 1),
});
/** The report of `fleet-agent --self-test`. */
export type SelfTestReport = {
  readonly schema: number;
  /** The version that is compiled into the candidate. It must be the target version. */
  readonly version: string;
  /** The architecture that the agent was built for. */
  readonly arch: Architecture;
  /** Its build type. */
  readonly form?: BinaryForm;
  /** Whether the updater may switch to this agent. */
  readonly passed: boolean;
  /** The checks, in the order in which they ran. */
  readonly checks: SelfTestCheck[];
};
