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
/**
 * The first wait between two attempts to let Podman download an image, in ms. Each later wait is four times as long.
 * The agent makes these attempts, without waiting for `PULL_DOUBT_MS`, if it reaches a registry but gets no layers.
 */
const PODMAN_RETRY_MIN_MS = 60_000;

/**
 * Whether to ask the registry again which manifest an image's tag points to, instead of using the stored manifest.
 *
 * @param idleMs Time since the last byte of a layer, or the last lookup of the tag
 */
export function isManifestStale(
  record: Pick<PullRecord, "generation" | "isUnpacked">,
  generation: number | undefined,
  idleMs: number,
): boolean {
  // Keep the stored manifest once the layers are unpacked. Only Podman's final pull remains, and Podman looks up the
  // tag itself. Each lookup counts against the registry's rate limit, so an extra lookup by the agent could make the
  // registry refuse Podman.
  if (record.isUnpacked) return false;
  return record.generation !== generation || idleMs >= PULL_DOUBT_MS;
}

/** What the agent knows after a network or server fault has interrupted its download of an image. */
interface Interruption {
  /** Whether the agent has ever read this image's manifest. */
  readonly isReached: boolean;
  /** Whether part of a layer has arrived, which Podman would download again. */
  readonly hasLayerBytes: boolean;
  /** The number of consecutive tries in which the registry answered, but the download of a blob then failed. */
  readonly answeredTries: number;
  /** How long the download has been failing without progress, in ms. A try by Podman restarts the count. */
  readonly outageMs: number;
  /** How many times Podman has been asked to try instead, since the download last made progress. */
  readonly podmanTries: number;
}

export function afterInterruption(facts: Interruption): "try-again" | "ask-podman" | "report" {
  const { answeredTries, hasLayerBytes, isReached, outageMs, podmanTries } = facts;
  if (!isReached || outageMs >= PULL_DOUBT_MS) return "ask-podman";
  if (hasLayerBytes || answeredTries === 0) return "report";
  // The registry answers, but no layer arrives, so let Podman try. Layers often come from another host, and perhaps
  // only Podman can reach or trust that host.
  //
  // Wait longer after each of Podman's tries. A firewall might block Podman too, and each try counts as several pulls
  // against the registry's rate limit.
  if (podmanTries > 0 && outageMs < PODMAN_RETRY_MIN_MS * 4 ** (podmanTries - 1)) return "report";
  // Retry once before asking Podman. The whole link might have failed just after the registry answered, and a second
  // try reveals that.
  return answeredTries === 1 ? "try-again" : "ask-podman";
}
