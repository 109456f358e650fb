/**
 * The address of a NATS server, as configurations and documents hold it.
 *
 * @module
 */
import { type Decoder, text } from "../core/codec.ts";

const HOST_AND_PORT = "(?:\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9._-]+)(?::[0-9]{1,5})?";

/** Decodes `tls://host:port`, `nats://host:port` or `wss://host:port/path`. Port and path are optional. */
export const serverUrl: Decoder<string> = text({
  // The message omits the value, which may contain a password.
  what: "a NATS URL such as tls://host:4222 or wss://host/path, without a user",
  maxChars: 512,
  pattern: new RegExp(`^(?:(?:nats|tls)://${HOST_AND_PORT}/?|wss://${HOST_AND_PORT}(?:/[A-Za-z0-9._~/-]*)?)$`),
  check: (url) => URL.canParse(url) ? undefined : "has an invalid address, or a port above 65535",
});

export function isWebSocketUrl(url: string): boolean {
  return url.startsWith("wss://");
}
