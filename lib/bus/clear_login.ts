/**
 * The warning about a login that others can read. With a `nats://` URL the server decides whether there is TLS, so that a
 * fleet may work for years without it, and nobody know.
 *
 * @module
 */
import type { Logger } from "../log.ts";
import type { Bus } from "./port.ts";

/** What is wrong, for a message about whose login it is. */
export const CLEAR_LOGIN = "login travels to NATS without encryption, and whoever listens on the way can use it";

/** What helps. */
export const CLEAR_LOGIN_HINT = "let the server offer TLS, and name it with tls://";

/**
 * Warns now and at each later connection, where the login of this program can be read.
 *
 * @param bus The connection
 * @param log Where it is told
 * @returns a function that ends it
 */
export function warnOfClearLogin(bus: Pick<Bus, "loginInClear" | "onStatus">, log: Pick<Logger, "warn">): () => void {
  const look = () => {
    if (bus.loginInClear) log.warn(`the ${CLEAR_LOGIN}`, { hint: CLEAR_LOGIN_HINT });
  };
  look();
  return bus.onStatus(({ kind }) => {
    if (kind === "connected") look();
  });
}

/**
 * Whether an address is the machine's own.
 *
 * @param address An IP address, as the runtime writes it
 */
export function isLoopback(address: string): boolean {
  return address === "::1" || /^(?:::ffff:)?127(?:\.\d{1,3}){3}$/i.test(address);
}
