/**
 * The warning about an unencrypted login. With a `nats://` URL the server decides whether to use TLS, so a fleet could
 * run without it for years unnoticed.
 *
 * It is only a warning, so that fleets on `nats://` keep working.
 *
 * @module
 */
import type { Logger } from "../../log.ts";
import type { Bus } from "../port.ts";

/** The text of the warning. It follows "your" or "the device's" in a message. */
export const CLEAR_LOGIN = "login is sent to NATS unencrypted, so anyone on the network path can steal it";

export const CLEAR_LOGIN_HINT = "enable TLS on the server and use a URL that starts with tls://";

/**
 * Logs a warning if the login was sent unencrypted. It checks now and after each reconnect.
 *
 * @returns a function that stops checking
 */
export function warnOfClearLogin(bus: Pick<Bus, "loginInClear" | "onStatus">, log: Pick<Logger, "warn">): () => void {
  const check = () => {
    if (bus.loginInClear) log.warn(`the ${CLEAR_LOGIN}`, { hint: CLEAR_LOGIN_HINT });
  };
  check();
  return bus.onStatus(({ kind }) => {
    if (kind === "connected") check();
  });
}

/** Whether traffic to an IP address, as the runtime formats it, stays on this machine. */
export function isLoopbackAddress(address: string): boolean {
  return address === "::1" || /^(?:::ffff:)?127(?:\.\d{1,3}){3}$/i.test(address);
}
