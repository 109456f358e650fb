/**
 * The CAs that every connection trusts in addition to the runtime's: the system store and a configured file. They are
 * read for each connection, so updates apply without a restart and nothing stays in memory.
 *
 * A CA file can only add CAs, because the runtime cannot replace its roots. The runtime would read the system's store
 * only at startup. Reading it here takes 10 to 40 ms and under 0.5 MiB.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";

/** Maximum size of a CA bundle, in bytes: four times a distribution's full bundle. */
export const CA_BUNDLE_MAX_BYTES = 1_024 * 1_024;
/** Maximum number of files read from a CA directory: four times what a distribution ships. */
export const CA_FOLDER_FILES_MAX = 1_024;

/** Groups of PEM files and directories. In each group, the first path that contains certificates is used. */
export type AuthorityPlaces = readonly (readonly string[])[];

const USUAL_PLACES: AuthorityPlaces = [[
  // Debian, Ubuntu, Alpine, Arch
  "/etc/ssl/certs/ca-certificates.crt",
  // Fedora, Red Hat; newer versions have only the second
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
  // openSUSE
  "/etc/ssl/ca-bundle.pem",
  // OpenWrt
  "/etc/ssl/cert.pem",
  // Systems without a bundle
  "/etc/ssl/certs",
  "/etc/pki/tls/certs",
]];

/** The system store. As in other tools, `SSL_CERT_FILE` and `SSL_CERT_DIR` replace the usual paths. */
export function systemPlaces(environment: (name: string) => string | undefined): AuthorityPlaces {
  const named = [environment("SSL_CERT_FILE") ?? "", ...(environment("SSL_CERT_DIR") ?? "").split(":")];
  const places = named.filter((path) => path !== "").map((path) => [path]);
  return places.length === 0 ? USUAL_PLACES : places;
}

const CERTIFICATE_REGEXP = /-----BEGIN (?:X509 )?CERTIFICATE-----([^-]*)-----END /g;

/** Splits a PEM bundle. The runtime misses a certificate that starts on the line where the previous one ends. */
export function certificatesIn(pem: string): string[] {
  return Array.from(
    pem.matchAll(CERTIFICATE_REGEXP),
    ([, body = ""]) => `-----BEGIN CERTIFICATE-----\n${body.trim()}\n-----END CERTIFICATE-----\n`,
  );
}

function readCertificateFile(path: string): string[] {
  const { isFile, size } = Deno.statSync(path);
  if (!isFile) throw new Error("it is not a regular file");
  if (size > CA_BUNDLE_MAX_BYTES) throw new Error(`it has ${size} bytes, at most ${CA_BUNDLE_MAX_BYTES} are read`);
  return certificatesIn(Deno.readTextFileSync(path));
}

/** Matches the file names that OpenSSL looks for in a CA directory: a hash of the CA's name, and a number. */
const HASHED_NAME_REGEXP = /^[0-9a-f]{8}\.\d+$/;

function readCertificateFolder(folder: string): string[] {
  const names = Array.from(Deno.readDirSync(folder), ({ name }) => name);
  const hashed = names.filter((name) => HASHED_NAME_REGEXP.test(name));
  const counted = (hashed.length > 0 ? hashed : names).sort().slice(0, CA_FOLDER_FILES_MAX);
  return counted.flatMap((name) => readOrEmpty(() => readCertificateFile(`${folder}/${name}`)));
}

/**
 * Returns the certificates that `read` finds, or none if it throws. A missing or unreadable part of the system store
 * must not disable the rest.
 */
function readOrEmpty(read: () => string[]): string[] {
  try {
    return read();
  } catch {
    return [];
  }
}

function readCertificatesAt(place: string): string[] {
  return Deno.statSync(place).isDirectory ? readCertificateFolder(place) : readCertificateFile(place);
}

function readSystemAuthorities(places: AuthorityPlaces): string[] {
  const found = new Set<string>();
  for (const group of places) {
    for (const place of group) {
      const certificates = readOrEmpty(() => readCertificatesAt(place));
      for (const certificate of certificates) found.add(certificate);
      if (certificates.length > 0) break;
    }
  }
  return [...found];
}

function isUsable(caCerts: string[]): boolean {
  try {
    Deno.createHttpClient({ caCerts }).close();
    return true;
  } catch {
    return false;
  }
}

/**
 * The digests of the last two lists of certificates that the runtime accepted: the CA file and the system store. They
 * are cached because the check costs as much as a TLS handshake.
 */
let lastUsable: readonly string[] = [];

/** Drops certificates that the runtime cannot parse: one of them would make it reject them all. */
function dropUnusable(certificates: string[]): string[] {
  const digest = sha256Hex(certificates.join(""));
  if (lastUsable.includes(digest)) return certificates;
  if (!isUsable(certificates)) return certificates.filter((certificate) => isUsable([certificate]));
  lastUsable = [digest, ...lastUsable.slice(0, 1)];
  return certificates;
}

/**
 * Reads `caFile` and the system store, for the runtime's `caCerts`.
 *
 * @throws {Error} naming `caFile` when it is unreadable or has no usable certificate
 */
export function readTrustedAuthorities(
  caFile: string | undefined,
  places: AuthorityPlaces = systemPlaces((name) => Deno.env.get(name)),
): string[] {
  return [...readCaFile(caFile), ...dropUnusable(readSystemAuthorities(places))];
}

function readCaFile(caFile: string | undefined): string[] {
  if (caFile === undefined) return [];
  let certificates: string[];
  try {
    certificates = readCertificateFile(caFile);
  } catch (cause) {
    throw new Error(`the CA file ${caFile} cannot be read: ${errorText(cause)}`, { cause });
  }
  const trusted = dropUnusable(certificates);
  if (trusted.length > 0) return trusted;
  const problem = certificates.length === 0 ? "contains no PEM certificate" : "contains no valid certificate";
  throw new Error(`the CA file ${caFile} ${problem}`);
}
