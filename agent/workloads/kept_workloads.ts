/**
 * `workloads.json`: what the agent must still know of containers after its own end. What is desired and what is there never
 * stands in it; where it is lost, a replacement is tried once more, and an image stays on the disk.
 *
 * @module
 */
import { type Decoded, integer, list, object, oneOfOr, text } from "../../contracts/codec.ts";
import { DEPLOYMENT_REASONS } from "../../contracts/fleet_deployment.ts";
import { detail } from "../../contracts/formats.ts";
import {
  DEVICE_CONTAINERS_MAX,
  FETCHED_IMAGES_MAX,
  IMAGE_MAX_CHARS,
  PLACE_TEXT_MAX_CHARS,
} from "../../contracts/limits.ts";

/** Schema version of the file. */
export const KEPT_WORKLOADS_SCHEMA = 1;

const placeText = text({ what: "text", maxChars: PLACE_TEXT_MAX_CHARS });

/** Decodes a container that was tried in the place of one that serves, and taken back. */
const keptRefusal = object({
  place: placeText,
  /** What was wanted, as digests. */
  wish: placeText,
  /** Of the deployment. */
  generation: integer(1),
  tries: integer(1),
  reason: oneOfOr(DEPLOYMENT_REASONS, "StartFailed"),
  error: detail,
});
/** A container that was tried in the place of one that serves, and taken back. */
export type KeptRefusal = Decoded<typeof keptRefusal>;

/** Decodes an image that the agent has fetched. */
const fetchedImage = object({
  id: text({ what: "the id of an image", maxChars: 128 }),
  /** The reference that it was fetched by; empty when another image has it since. */
  image: text({ what: "an image", maxChars: IMAGE_MAX_CHARS, minChars: 0 }),
});
/** An image that the agent has fetched. */
export type FetchedImage = Decoded<typeof fetchedImage>;

/** Decodes the file. */
export const keptWorkloads = object({
  schema: integer(1, KEPT_WORKLOADS_SCHEMA),
  refusals: list(keptRefusal, DEVICE_CONTAINERS_MAX),
  /** Those that were used last come last. */
  images: list(fetchedImage, FETCHED_IMAGES_MAX),
});
/** The file. */
export type KeptWorkloads = Decoded<typeof keptWorkloads>;

/** Nothing is known. */
export const NOTHING_KEPT: KeptWorkloads = { schema: KEPT_WORKLOADS_SCHEMA, refusals: [], images: [] };
