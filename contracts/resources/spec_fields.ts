/**
 * Fields that the specs of several kinds share.
 *
 * @module
 */
import { type Decoder, flag, optional, type OptionalDecoder, refined, text } from "../core/codec.ts";
import { instant } from "../core/formats.ts";
import { described, withSchema } from "../core/schema.ts";

const WRITTEN_TIME =
  /^([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.[0-9]{1,9})?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])$/;

/** Decodes a time in a spec, in any form of RFC 3339 that people and their tools write, to an {@link instant}. */
export const writtenTime: Decoder<string> = withSchema(
  { format: "date-time" },
  refined(
    text({ what: "a time with its zone, such as 2026-01-31T12:00:00Z", maxChars: 35, pattern: WRITTEN_TIME }),
    (value, path) => {
      // The runtime would roll 30 February over into March.
      instant(`${WRITTEN_TIME.exec(value)?.[1]}.000Z`, path);
      return instant(new Date(value).toISOString(), path);
    },
  ),
);

/** Decodes `spec.waitForOffline`. */
export const waitForOffline: OptionalDecoder<boolean> = described(
  "If false, fleetctl, Helm, Flux and Argo CD do not wait for targets that are offline or on hold. By default they do.",
  optional(flag),
);
