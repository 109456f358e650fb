/**
 * What a command or a page costs, and how a short measurement accounts for the dashboard's rare reads.
 *
 * @module
 */
import { IMAGES_REUSE } from "../../dashboard/model/visit.ts";
import { LISTING_AGE_MAX_MS } from "../../fleet/access/kept_listings.ts";

export interface Cost {
  readonly cpuS: number;
  readonly peakMib: number;
  readonly receivedMib: number;
  readonly roundTrips: number;
}

/** Turns the cost of so many seconds into that of a minute. The peak stays as it is. */
export function perMinute({ cpuS, peakMib, receivedMib, roundTrips }: Cost, seconds: number): Cost {
  const minutes = seconds / 60;
  return { cpuS: cpuS / minutes, peakMib, receivedMib: receivedMib / minutes, roundTrips: roundTrips / minutes };
}

/**
 * Adds the reads that are too rare to fall into a measurement to an open page's cost per minute. It assumes the worst:
 * that the page's whole first load is repeated as often as the most frequent of those reads.
 */
export function withRareReads(minute: Cost, firstLoad: Cost): Cost {
  const rare = perMinute(firstLoad, Math.min(IMAGES_REUSE.minMs, LISTING_AGE_MAX_MS) / 1_000);
  return {
    cpuS: minute.cpuS + rare.cpuS,
    peakMib: Math.max(minute.peakMib, rare.peakMib),
    receivedMib: minute.receivedMib + rare.receivedMib,
    roundTrips: minute.roundTrips + rare.roundTrips,
  };
}
