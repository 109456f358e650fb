/**
 * The record of an application's last outage, in the status of a device or a deployment.
 *
 * @module
 */
import { type Decoder, integer, object } from "../core/codec.ts";
import { instant } from "../core/formats.ts";
import { described } from "../core/schema.ts";

/** The periods of downtime that followed each other within 15 minutes, up to the latest recovery. */
export type LastOutage = {
  /** When the first period began. */
  readonly from: string;
  /** When the last period ended. */
  readonly until: string;
  /** The number of periods. */
  readonly periods: number;
  /** The total length of the periods, in ms. */
  readonly downMs: number;
};

export const lastOutage: Decoder<LastOutage> = object({
  from: described("When its first period of downtime began.", instant),
  until: described("When its last period of downtime ended.", instant),
  periods: described("How many periods of downtime it had, less than 15 minutes apart.", integer(1)),
  downMs: described("The total length of those periods.", integer(0)),
});
