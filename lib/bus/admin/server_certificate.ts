/**
 * Reads a running server's certificate. Deno's sockets do not show the peer's certificate, and an open
 * connection would not show a renewed one, so this makes a handshake of its own. It sends no login.
 *
 * @module
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect as connectTcp, isIP, type Socket } from "node:net";
import { connect as connectTls, type DetailedPeerCertificate } from "node:tls";
import { errorText } from "../../../contracts/core/errors.ts";
import { isWebSocketUrl } from "../../../contracts/devices/server_url.ts";
import { environment, proxyFor } from "../../http/proxy.ts";
import { busError } from "../bus_error.ts";
import { hostOf, NATS_DEFAULT_PORT, NATS_INFO_MAX_BYTES } from "../transport/dial.ts";

/**
 * The earliest expiry in the certificate chain that a server presents, in ms since the epoch. See {@link readChain}.
 */
export async function certificateExpiryMs(serverUrl: string, signal: AbortSignal): Promise<number | undefined> {
  const chain = await readChain(serverUrl, signal) ?? [];
  const ends = chain.map(({ valid_to }) => Date.parse(valid_to)).filter(Number.isFinite);
  return ends.length === 0 ? undefined : Math.min(...ends);
}

/** The certificate chain that a server presents, as PEM. See {@link readChain}. */
export async function certificateChain(serverUrl: string, signal: AbortSignal): Promise<string | undefined> {
  return (await readChain(serverUrl, signal))?.map(({ raw }) => new X509Certificate(raw).toString()).join("");
}

/**
 * Reads the certificates that a server presents, its own first. They are not verified, so that an expired one can be
 * reported too.
 *
 * @param signal Must bound the call
 * @returns undefined if the server offers no TLS, or is reached through a proxy
 * @throws {FleetError} `E_BUS_UNREACHABLE`
 */
async function readChain(serverUrl: string, signal: AbortSignal): Promise<DetailedPeerCertificate[] | undefined> {
  const isWebSocket = isWebSocketUrl(serverUrl);
  if (isWebSocket && proxyFor(serverUrl, environment) !== undefined) return undefined;
  const host = hostOf(serverUrl);
  const socket = connectTcp(Number(new URL(serverUrl).port || (isWebSocket ? 443 : NATS_DEFAULT_PORT)), host);
  // The runtime may emit an error even after `destroy`, which ends the process unless someone listens.
  const sockets = [socket.on("error", () => {})];
  try {
    if (isWebSocket) await once(socket, "connect", { signal });
    else if (!await offersTls(socket, signal)) return undefined;
    const secure = connectTls({ socket, rejectUnauthorized: false, ...isIP(host) === 0 && { servername: host } });
    sockets.unshift(secure.on("error", () => {}));
    await once(secure, "secureConnect", { signal });
    return withIssuers(secure.getPeerCertificate(true));
  } catch (error) {
    throw busError("E_BUS_UNREACHABLE", `Cannot read the certificate of ${serverUrl}: ${errorText(error)}`, error);
  } finally {
    for (const each of sockets) each.destroy();
  }
}

async function offersTls(socket: Socket, signal: AbortSignal): Promise<boolean> {
  let greeting = "";
  while (!greeting.includes("\n") && greeting.length < NATS_INFO_MAX_BYTES) {
    greeting += (await once(socket, "data", { signal }))[0];
  }
  return /"tls_(?:required|available)"\s*:\s*true/.test(greeting);
}

function withIssuers(leaf: DetailedPeerCertificate): DetailedPeerCertificate[] {
  const chain = new Set([leaf]);
  // The loop ends at the root certificate, which is its own issuer and so adds nothing to the set.
  for (const { issuerCertificate } of chain) if (issuerCertificate) chain.add(issuerCertificate);
  return [...chain];
}
