/**
 * Text of a server's configuration file.
 *
 * @module
 */
import { fleetAccounts, type FleetUsers, type ServerUser } from "../../../fleetctl/nats/accounts.ts";

export type { ServerUser };

/** Certificate that the server shows. */
export interface ServerTls {
  readonly certFile: string;
  readonly keyFile: string;
}

/**
 * The `authorization` block for a list of users. The server's format is a superset of JSON.
 *
 * @param users Who may connect
 */
export function usersConfig(users: readonly ServerUser[]): string {
  return `authorization: ${JSON.stringify({ users })}\n`;
}

/** The accounts of `fleetctl nats init` with a test's own users. `control_plane.ts` runs the whole configuration. */
export function fleetAccountsConfig(users: FleetUsers): string {
  return `accounts: ${JSON.stringify(fleetAccounts(users))}\n`;
}

/**
 * The `tls` block.
 *
 * @param tls Certificate and key
 */
export function tlsConfig(tls: ServerTls): string {
  return `tls: ${JSON.stringify({ cert_file: tls.certFile, key_file: tls.keyFile, timeout: 10 })}\n`;
}
