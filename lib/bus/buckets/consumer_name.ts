/**
 * Generates the names of JetStream consumers.
 *
 * @module
 */
import { randomBytes } from "node:crypto";

/**
 * The size of the random part of a consumer's name. The name must be unguessable, because permissions restrict a
 * consumer's filter and not its name. It should also be short: the server repeats it in the control line of every
 * message, which the NATS package parses byte by byte.
 */
const RANDOM_BYTES = 12;

export function newConsumerName(prefix: string): string {
  return prefix + randomBytes(RANDOM_BYTES).toString("base64url");
}
