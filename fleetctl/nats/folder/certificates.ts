/**
 * Creates and checks the control plane's own CA and the servers' certificates. Generated keys are ECDSA, because its
 * cheap handshake helps a server when the whole fleet reconnects. All keys and certificates are PEM.
 *
 * @module
 */
import type { X509Certificate } from "@peculiar/x509";
import { Buffer } from "node:buffer";
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { isIP } from "node:net";
import { errorText } from "../../../contracts/core/errors.ts";
import { certificatesIn } from "../../../lib/http/trusted_authorities.ts";

/** Lifetime of the generated CA, in days. Replacing it means visiting every device. */
const AUTHORITY_VALID_DAYS = 10_950;
/** Lifetime of a generated server certificate, in days. Its expiry locks out every device. */
export const CERTIFICATE_VALID_DAYS = 3_650;
/**
 * A generated certificate is renewed when it has fewer days left than this. The margin is wide, so that upgrading the
 * control plane once a year renews it in time.
 */
export const CERTIFICATE_RENEW_DAYS = 730;

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;
/** How many days before a certificate expires the warnings begin. This leaves time to get a new certificate. */
const WARNING_DAYS = 30;
const AUTHORITY_NAME = "CN=Harmony Fleet NATS CA";

export interface CertifiedKey {
  readonly cert: string;
  readonly key: string;
}

/** Loads the X.509 library on demand, so that other commands start faster. */
async function loadX509Library() {
  await import("reflect-metadata");
  return await import("@peculiar/x509");
}

function publicKey(privateKey: string) {
  // Extract the key's PEM block. `openssl ecparam` writes another block first, which `createPublicKey` does not skip.
  const [pem = privateKey] = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]+-----END [A-Z ]+-----/.exec(privateKey) ?? [];
  return new Uint8Array(createPublicKey(pem).export({ type: "spki", format: "der" }));
}

export function generatePrivateKey(): string {
  return String(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ type: "pkcs8", format: "pem" }));
}

/** Issues a certificate for `server`. If `server` is omitted, issues the CA's self-signed certificate. */
export async function certify(
  authorityKey: string,
  nowMs: number,
  server?: { readonly names: readonly string[]; readonly key: string },
): Promise<string> {
  const x509 = await loadX509Library();
  const pkcs8 = x509.PemConverter.decodeFirst(authorityKey);
  const certificate = await x509.X509CertificateGenerator.create({
    issuer: AUTHORITY_NAME,
    subject: server === undefined ? AUTHORITY_NAME : "CN=Harmony Fleet NATS server",
    // Valid from 1970, so that a device with a wrong clock accepts it. Without a clock battery, a device boots in 1970,
    // or on the day on which its image was built.
    notBefore: new Date(0),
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
        // When a server connects to another server of its cluster, it acts as a TLS client.
        new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
        new x509.SubjectAlternativeNameExtension(
          server.names.map((value) => ({ type: isIP(value) ? "ip" : "dns", value } as const)),
        ),
        await x509.AuthorityKeyIdentifierExtension.create(publicKey(authorityKey)),
      ],
  });
  return `${certificate.toString("pem").trimEnd()}\n`;
}

/**
 * Wraps a device's RSA key in a self-signed certificate, for identity providers that do not accept a bare public key.
 * The provider trusts the certificate because an administrator uploads it.
 */
export async function createSelfSigned(key: string, deviceId: string): Promise<string> {
  const x509 = await loadX509Library();
  const algorithm = { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" };
  const certificate = await x509.X509CertificateGenerator.create({
    issuer: `CN=${deviceId}`,
    subject: `CN=${deviceId}`,
    notBefore: new Date(0),
    // This is RFC 5280's date for "never". An expiry would lock the device out, and then nobody could reach it.
    notAfter: new Date("9999-12-31T23:59:59Z"),
    signingAlgorithm: algorithm,
    publicKey: publicKey(key),
    signingKey: await crypto.subtle.importKey("pkcs8", x509.PemConverter.decodeFirst(key), algorithm, false, ["sign"]),
  });
  return `${certificate.toString("pem").trimEnd()}\n`;
}

/** Why a server cannot use a certificate for `hosts` at the time `atMs`; null if it can. */
export async function certificateProblem(
  { cert, key }: CertifiedKey,
  hosts: readonly string[],
  atMs: number,
): Promise<string | null> {
  const x509 = await loadX509Library();
  try {
    const certificate = parse(x509, certificatesIn(cert)[0] ?? "");
    if (!Buffer.from(certificate.publicKey.rawData).equals(publicKey(key))) return "it does not match the key";
    if (certificate.notAfter.getTime() < atMs) return `it expired at ${certificate.notAfter.toISOString()}`;
    if (certificate.notBefore.getTime() > atMs) return `it is not valid before ${certificate.notBefore.toISOString()}`;
    const covered = await coveredHosts(cert, hosts);
    const missing = hosts.find((host) => !covered.includes(host));
    return missing === undefined ? null : `it is not valid for ${missing}`;
  } catch (error) {
    return `expected a certificate and an unencrypted key in PEM format (${errorText(error)})`;
  }
}

/**
 * Caches parsed certificates by their PEM text. Parsing is slow, and one command asks many questions about the same few
 * certificates.
 */
const PARSED = new Map<string, X509Certificate>();

function parse(x509: Awaited<ReturnType<typeof loadX509Library>>, pem: string): X509Certificate {
  const certificate = PARSED.get(pem) ?? new x509.X509Certificate(pem);
  PARSED.set(pem, certificate);
  return certificate;
}

/** Parses the certificates in a PEM text, and skips those that cannot be parsed. */
async function parseCertificates(pem: string): Promise<X509Certificate[]> {
  const x509 = await loadX509Library();
  return certificatesIn(pem).flatMap((text) => {
    try {
      return parse(x509, text);
    } catch {
      return [];
    }
  });
}

async function namesIn(chain: string) {
  const [certificate] = await parseCertificates(chain);
  return certificate?.getExtension((await loadX509Library()).SubjectAlternativeNameExtension)?.names.items ?? [];
}

/** Returns the hosts for which a chain's first certificate is valid. */
export async function coveredHosts(chain: string, hosts: readonly string[]): Promise<string[]> {
  const names = await namesIn(chain);
  return hosts.filter((host) => names.some((name) => covers(name, host)));
}

/** Returns the names in a chain's first certificate that match none of these hosts. */
export async function otherNames(chain: string, hosts: readonly string[]): Promise<string[]> {
  return (await namesIn(chain)).filter((name) => !hosts.some((host) => covers(name, host))).map(({ value }) => value);
}

function covers({ type, value }: { readonly type: string; readonly value: string }, host: string): boolean {
  if (isIP(host) === 0) return type === "dns" && [host, host.replace(/^[^.]+/, "*")].includes(value.toLowerCase());
  // Normalize addresses before comparing them, because one IPv6 address can be written in many ways.
  const normalizeAddress = (address: string) => URL.parse(`http://[${address}]`)?.host ?? address;
  return type === "ip" && normalizeAddress(value) === normalizeAddress(host);
}

/** Returns the validity period of a chain's first certificate, or null if the chain is empty. */
export async function validity(chain: string): Promise<{ readonly startMs: number; readonly endMs: number } | null> {
  const [first] = await parseCertificates(chain);
  return first === undefined ? null : { startMs: first.notBefore.getTime(), endMs: first.notAfter.getTime() };
}

/** Returns a warning if a server's certificate expires soon, or has expired. */
export function expiryWarnings(endMs: number | undefined, nowMs: number): string[] {
  if (endMs === undefined || endMs > nowMs + WARNING_DAYS * DAY_MS) return [];
  return [
    `warning: the server's certificate ${endMs < nowMs ? "expired" : "expires"} at ${new Date(endMs).toISOString()}, ` +
    "and no device can connect after that; renew it with 'fleetctl nats init', adding --tls-cert if it is your own, " +
    "and restart the server",
  ];
}

export async function needsRenewal(
  server: CertifiedKey,
  names: readonly string[],
  authorityCert: string,
  nowMs: number,
): Promise<boolean> {
  return await certificateProblem(server, names, nowMs + CERTIFICATE_RENEW_DAYS * DAY_MS) !== null ||
    (await namesIn(server.cert)).length !== names.length ||
    (await validity(server.cert))?.startMs !== 0 ||
    (await anchorsOf(server.cert, authorityCert)).length === 0;
}

async function isSignedBy(certificate: X509Certificate, issuer: X509Certificate): Promise<boolean> {
  return certificate.issuer === issuer.subject &&
    await certificate.verify({ publicKey: issuer, signatureOnly: true }).catch(() => false);
}

/** Returns the CAs among `authorities` that a certificate chain leads to. Validity dates are ignored. */
export async function anchorsOf(chain: string, authorities: string): Promise<string[]> {
  const [first, ...others] = await parseCertificates(chain);
  const path = new Set(first && [first]);
  const anchors: string[] = [];
  // A Set's iterator also visits items added during the loop, so this follows the chain from issuer to issuer.
  for (const certificate of path) {
    for (const other of others) if (await isSignedBy(certificate, other)) path.add(other);
    // Parsing all public CAs is slow, so only those whose raw bytes contain the issuer's name are parsed.
    const name = Buffer.from(certificate.issuerName.toArrayBuffer());
    const named = certificatesIn(authorities).filter((pem) =>
      Buffer.from(pem.split("-----")[2] ?? "", "base64").includes(name)
    );
    for (const anchor of await parseCertificates(named.join(""))) {
      if (await isSignedBy(certificate, anchor)) anchors.push(anchor.toString("pem"));
    }
  }
  return anchors;
}

/** Whether a CA that `fleetctl nats init` has generated, for any fleet, signed a chain's first certificate. */
export async function isGenerated(chain: string): Promise<boolean> {
  return (await parseCertificates(chain))[0]?.issuer === AUTHORITY_NAME;
}

/** Identifies the CA that signed a chain's last certificate, by name and key ID. The CA's certificate is not needed. */
export async function lastIssuer(chain: string): Promise<string> {
  const last = (await parseCertificates(chain)).at(-1);
  return `${last?.issuer} ${last?.getExtension((await loadX509Library()).AuthorityKeyIdentifierExtension)?.keyId}`;
}

/**
 * Returns why an agent that trusts the CAs in `authorities` would reject the server's certificate, or null if it would
 * accept it. The check is a real TLS handshake on loopback, so it uses the same rules and built-in public CAs as the
 * agent.
 */
export async function findRejectionReason(
  server: CertifiedKey,
  host: string,
  authorities: string,
): Promise<string | null> {
  try {
    using listener = Deno.listenTls({ hostname: "127.0.0.1", port: 0, ...server });
    const socket = await Deno.connect({ hostname: "127.0.0.1", port: listener.addr.port });
    using client = await Deno.startTls(socket, { hostname: host, caCerts: certificatesIn(authorities) });
    using accepted = await listener.accept();
    await Promise.all([client.handshake(), accepted.handshake().catch(() => {})]);
    return null;
  } catch (error) {
    return errorText(error);
  }
}
