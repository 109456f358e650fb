/**
 * Every reason that the agent or the updater writes into the status of an agent upgrade. Decoders accept other reasons
 * too, because a newer device may report one that this release does not know.
 *
 * @module
 */

/** The reasons in an agent upgrade's status, in the order in which an attempt can run into them. */
export const UPGRADE_REASONS = [
  // Reasons that the agent writes.
  "InvalidIntent",
  "InvalidUuid",
  "SchemaUnsupported",
  "WrongDevice",
  "WrongArchitecture",
  "UuidReused",
  "UnsupportedScheme",
  "VersionSelected",
  "LinkUnusable",
  "UpdaterRefused",
  "Withdrawn",
  "TransactionLost",
  "Updater",
  // Reasons from the download.
  "DiskSpace",
  "FsEnospc",
  "FsEdquot",
  "FetchPage",
  "FetchDns",
  "FetchConnect",
  "FetchTls",
  "FetchTimeout",
  "FetchTruncated",
  "FetchRange",
  "FetchCaFile",
  "FetchCanceled",
  "FetchStatus",
  "FetchUrl",
  "FetchRedirect",
  "FetchEncoding",
  "FetchLogin",
  "FetchManifest",
  "FetchTooLarge",
  "ByteLimit",
  "DigestMismatch",
  // Reasons from the new agent's self-test.
  "NotExecutable",
  "VersionMismatch",
  "ArchMismatch",
  "ReportInvalid",
  "ProbeOutputTooLarge",
  "ProbeTimeout",
  "ProbeKilled",
  "ProbeCanceled",
  "SelfTestFailed",
  "ProbeUnavailable",
  // Reasons from the switch to the new agent.
  "StopTimedOut",
  "SwitchFailed",
  "RepairRequested",
  "ExitedBeforeReady",
  "KilledBeforeReady",
  "NeverReady",
  "WatchdogExpired",
  // A reason that arises after the upgrade was committed.
  "AgentDamaged",
  // Reasons that can arise in any step.
  "EnvironmentUnavailable",
  "OutOfMemory",
  "ResourcesExhausted",
  "Interrupted",
  "JournalUnwritable",
  "JournalCorrupt",
  "Internal",
] as const;

/** One of {@link UPGRADE_REASONS}, or a file system error: `Fsync`, or `Fs` and an errno, such as `FsEio`. */
export type UpgradeReason = (typeof UPGRADE_REASONS)[number] | `Fs${string}`;

/** The reason for an error code: `E_DIGEST_MISMATCH` is `DigestMismatch`. A code without a reason is `Internal`. */
export function reasonOfCode(code: string): UpgradeReason {
  const name = code.split("_").slice(1).map((word) => word.charAt(0) + word.slice(1).toLowerCase()).join("");
  if (name.startsWith("Fs")) return `Fs${name.slice(2)}`;
  return UPGRADE_REASONS.find((reason) => reason === name) ?? "Internal";
}
