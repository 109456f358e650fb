/**
 * The control plane's own CA, and the servers' certificates. ECDSA makes the cheapest handshake for a server that a
 * whole fleet reconnects to. All keys and certificates are PEM.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { isIP } from "node:net";
import { errorText } from "../../contracts/errors.ts";
import { AUTHORITY_VALID_DAYS, CERTIFICATE_RENEW_DAYS, CERTIFICATE_VALID_DAYS } from "../../contracts/limits.ts";
import { certificatesIn } from "../../lib/http/trusted_authorities.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;
const AUTHORITY_NAME = "CN=Harmony Fleet NATS CA";

export interface CertifiedKey {
  readonly cert: string;
  readonly key: string;
}

/** Loaded on demand, so that other commands start faster. */
async function library() {
  await import("reflect-metadata");
  return await import("@peculiar/x509");
}

function publicKey(privateKey: string) {
  // `openssl ecparam` puts another block first, which the runtime does not skip.
  const [pem = privateKey] = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]+-----END [A-Z ]+-----/.exec(privateKey) ?? [];
  return new Uint8Array(createPublicKey(pem).export({ type: "spki", format: "der" }));
}

export function newKey(): string {
  return String(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ type: "pkcs8", format: "pem" }));
}

/** Certifies a server's key for its host, or without `server` the CA's own key. */
export async function certify(
  authorityKey: string,
  nowMs: number,
  server?: { readonly host: string; readonly key: string },
): Promise<string> {
  const x509 = await library();
  const pkcs8 = x509.PemConverter.decodeFirst(authorityKey);
  const certificate = await x509.X509CertificateGenerator.create({
    issuer: AUTHORITY_NAME,
    subject: server === undefined ? AUTHORITY_NAME : "CN=Harmony Fleet NATS server",
    // For clocks that are a little behind.
    notBefore: new Date(nowMs - DAY_MS),
    notAfter: new Date(nowMs + DAY_MS * (server === undefined ? AUTHORITY_VALID_DAYS : CERTIFICATE_VALID_DAYS)),
    signingAlgorithm: ALGORITHM,
    publicKey: publicKey(server?.key ?? authorityKey),
    signingKey: await crypto.subtle.importKey("pkcs8", pkcs8, ALGORITHM, false, ["sign"]),
    extensions: server === undefined
      ? [
        new x509.BasicConstraintsExtension(true, 0, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
        await x509.SubjectKeyIdentifierExtension.create(publicKey(authorityKey)),
      ]
      : [
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        // On a route, a server is also a client.
        new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
        new x509.SubjectAlternativeNameExtension([{ type: isIP(server.host) ? "ip" : "dns", value: server.host }]),
        await x509.AuthorityKeyIdentifierExtension.create(publicKey(authorityKey)),
      ],
  });
  return `${certificate.toString("pem").trimEnd()}\n`;
}

/** Why a server cannot use a certificate for these hosts at that time; null if it can. */
export async function certificateProblem(
  { cert, key }: CertifiedKey,
  hosts: readonly string[],
  atMs: number,
): Promise<string | null> {
  const x509 = await library();
  try {
    const certificate = new x509.X509Certificate(certificatesIn(cert)[0] ?? "");
    if (!Buffer.from(certificate.publicKey.rawData).equals(publicKey(key))) return "it does not match the key";
    if (certificate.notAfter.getTime() < atMs) return `it expired at ${certificate.notAfter.toISOString()}`;
    const names = certificate.getExtension(x509.SubjectAlternativeNameExtension)?.names.items ?? [];
    const missing = hosts.find((host) => !names.some((name) => covers(name, host)));
    return missing === undefined ? null : `it is not valid for ${missing}`;
  } catch (error) {
    return `expected a certificate and an unencrypted key in PEM format (${errorText(error)})`;
  }
}

function covers({ type, value }: { readonly type: string; readonly value: string }, host: string): boolean {
  if (isIP(host) === 0) return type === "dns" && [host, host.replace(/^[^.]+/, "*")].includes(value.toLowerCase());
  // An IPv6 address has many spellings.
  const canonical = (address: string) => URL.parse(`http://[${address}]`)?.host ?? address;
  return type === "ip" && canonical(value) === canonical(host);
}

export async function needsRenewal(
  server: CertifiedKey,
  host: string,
  authorityCert: string,
  nowMs: number,
): Promise<boolean> {
  if (await certificateProblem(server, [host], nowMs + CERTIFICATE_RENEW_DAYS * DAY_MS) !== null) return true;
  const { X509Certificate } = await library();
  return !await new X509Certificate(server.cert).verify({
    publicKey: new X509Certificate(authorityCert),
    signatureOnly: true,
  });
}
