/**
 * Decides what to do when the agent's download of an image stalls: look up the tag again, or let Podman pull it. Podman
 * can sometimes reach a registry that the agent cannot, but it cannot resume a partly downloaded layer.
 *
 * @module
 */
import type { PullRecord } from "./download_folder.ts";

/**
 * After this many ms without progress on an image, the agent fetches its manifest again and lets Podman try the pull.
 */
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
  // Once the layers are unpacked, only Podman's final pull remains, which fetches the manifest itself. If the agent
  // fetched it too, that could use up the one pull that the registry's rate limit still allows.
  if (record.isUnpacked) return false;
  return record.generation !== generation || idleMs >= PULL_DOUBT_MS;
}

/** A try that the link or a server has interrupted. */
interface Interruption {
  /** Whether the agent has ever read this image's manifest. */
  readonly isReached: boolean;
  /** Whether part of a layer has arrived, which Podman would download again. */
  readonly hasLayerBytes: boolean;
  /** The number of consecutive tries in which the registry answered, but the download of a blob then failed. */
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
  // The registry answers, but no layer arrives. Layers often come from another host, which perhaps only Podman can
  // reach or trusts, so Podman should try. Back off between its tries, because a firewall may block Podman too, and
  // each try counts as several pulls against the registry's rate limit.
  if (podmanTries > 0 && outageMs < PODMAN_RETRY_MIN_MS * 4 ** (podmanTries - 1)) return "report";
  // The agent retries once before asking Podman, because the link may simply have failed after the registry answered.
  return answeredTries === 1 ? "try-again" : "ask-podman";
}
