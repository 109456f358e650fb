/**
 * Decides what to do about a stalled pull: when its tag is read again, and when Podman gets a try. Podman may have a
 * route to the registry that the agent lacks, but it starts every layer from its first byte.
 *
 * @module
 */
import type { PullRecord } from "./download_folder.ts";

/** How long a pull may make no progress before the agent rereads the manifest and lets Podman try, in ms. */
export const PULL_DOUBT_MS = 60 * 60_000;
/** The pause after Podman's first try at a registry that sends no blobs, in ms. It grows fourfold with each try. */
const PODMAN_RETRY_MIN_MS = 60_000;

/**
 * Whether to read an image's tag again although its manifest is stored.
 *
 * @param idleMs Time since the last byte of a layer, or the last read of the tag
 */
export function isManifestStale(
  record: Pick<PullRecord, "generation" | "isUnpacked">,
  generation: number | undefined,
  idleMs: number,
): boolean {
  // Only Podman's own pull remains, and Podman reads the tag itself. Under a rate limit, the agent must not use up the
  // next allowed pull.
  if (record.isUnpacked) return false;
  return record.generation !== generation || idleMs >= PULL_DOUBT_MS;
}

/** A try that the link or a server has interrupted. */
interface Interruption {
  /** Whether the agent has ever read this image's manifest. */
  readonly isReached: boolean;
  /** Whether part of a layer has arrived, which Podman would download again. */
  readonly hasLayerBytes: boolean;
  /** How often in a row the registry has just answered, and has then failed to send a blob. */
  readonly answeredTries: number;
  /** Time since the first interruption without progress, or since Podman's last try, in ms. */
  readonly outageMs: number;
  /** Podman's tries since the last progress. */
  readonly podmanTries: number;
}

export function afterInterruption(facts: Interruption): "try-again" | "ask-podman" | "report" {
  const { answeredTries, hasLayerBytes, isReached, outageMs, podmanTries } = facts;
  if (!isReached || outageMs >= PULL_DOUBT_MS) return "ask-podman";
  if (hasLayerBytes || answeredTries === 0) return "report";
  // Blobs often come from another host, which perhaps only Podman can reach or trusts. A firewall may also block that
  // host for both, and then each of Podman's tries costs several pulls.
  if (podmanTries > 0 && outageMs < PODMAN_RETRY_MIN_MS * 4 ** (podmanTries - 1)) return "report";
  // The link may have failed just after the registry's answer, and a second try shows that.
  return answeredTries === 1 ? "try-again" : "ask-podman";
}
