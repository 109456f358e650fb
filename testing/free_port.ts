/**
 * Ports for servers that cannot choose their own.
 *
 * @module
 */

/** A port on loopback that is free now. @param except One that is spoken for, though nothing listens on it yet */
export function freePort(except?: number): number {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return listener.addr.port === except ? freePort() : listener.addr.port;
}
