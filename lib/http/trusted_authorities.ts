/**
 * The authorities that a connection trusts beside those of the runtime: the system's store, and a file that the
 * configuration names. All connections of all programs take them from here, and read them anew each time: a store that
 * was updated counts for the next connection, and nothing of it stays in memory.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { CA_BUNDLE_MAX_BYTES, CA_FOLDER_FILES_MAX } from "../../contracts/limits.ts";

/**
 * Places of authorities: files in PEM, and folders with a file for each. They stand in groups, and the first place of a
 * group that holds any is the one that counts.
 */
export type AuthorityPlaces = readonly (readonly string[])[];

const USUAL_PLACES: AuthorityPlaces = [[
  // Debian, Ubuntu, Alpine, Arch
  "/etc/ssl/certs/ca-certificates.crt",
  // Fedora, Red Hat; newer ones have the second alone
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

/**
 * Where the authorities of the system stand. As for other tools, what `SSL_CERT_FILE` and `SSL_CERT_DIR` name takes the
 * place of the usual store.
 *
 * @param environment The environment, as a lookup
 */
export function systemPlaces(environment: (name: string) => string | undefined): AuthorityPlaces {
  const named = [environment("SSL_CERT_FILE") ?? "", ...(environment("SSL_CERT_DIR") ?? "").split(":")];
  const places = named.filter((path) => path !== "").map((path) => [path]);
  return places.length === 0 ? USUAL_PLACES : places;
}

const CERTIFICATE_REGEXP = /-----BEGIN (?:X509 )?CERTIFICATE-----([^-]*)-----END /g;

/**
 * The certificates of a text, each as PEM of its own: of two that stand in one line the runtime sees the first alone.
 *
 * @param pem PEM, with anything between the certificates
 */
export function certificatesIn(pem: string): string[] {
  return Array.from(
    pem.matchAll(CERTIFICATE_REGEXP),
    ([, body = ""]) => `-----BEGIN CERTIFICATE-----\n${body.trim()}\n-----END CERTIFICATE-----\n`,
  );
}

function certificatesOf(path: string): string[] {
  const { isFile, size } = Deno.statSync(path);
  if (!isFile) throw new Error("it is not a regular file");
  if (size > CA_BUNDLE_MAX_BYTES) throw new Error(`it has ${size} bytes, at most ${CA_BUNDLE_MAX_BYTES} are read`);
  return certificatesIn(Deno.readTextFileSync(path));
}

/** Names that OpenSSL looks for: a hash of the authority's name, and a number. */
const HASHED_NAME_REGEXP = /^[0-9a-f]{8}\.\d+$/;

function certificatesOfFolder(folder: string): string[] {
  const names = Array.from(Deno.readDirSync(folder), ({ name }) => name);
  const hashed = names.filter((name) => HASHED_NAME_REGEXP.test(name));
  const counted = (hashed.length > 0 ? hashed : names).sort().slice(0, CA_FOLDER_FILES_MAX);
  return counted.flatMap((name) => orNone(() => certificatesOf(`${folder}/${name}`)));
}

/** What is not there or cannot be read is for the system's owner to see to: the rest counts all the same. */
function orNone(read: () => string[]): string[] {
  try {
    return read();
  } catch {
    return [];
  }
}

function certificatesAt(place: string): string[] {
  return Deno.statSync(place).isDirectory ? certificatesOfFolder(place) : certificatesOf(place);
}

function systemAuthorities(places: AuthorityPlaces): string[] {
  const found = new Set<string>();
  for (const group of places) {
    for (const place of group) {
      const certificates = orNone(() => certificatesAt(place));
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

/** Without those that the runtime cannot read: one of them would make it refuse all. */
function usable(certificates: string[]): string[] {
  return isUsable(certificates) ? certificates : certificates.filter((certificate) => isUsable([certificate]));
}

/**
 * Reads the authorities for one connection.
 *
 * @param caFile A file in PEM whose authorities are trusted beside those of the system
 * @param places Where those of the system stand. Default {@link systemPlaces} of this process
 * @returns certificates in PEM, for the runtime's `caCerts`
 * @throws {Error} when the file cannot be read or holds no certificate that can be used; its message begins with the path
 */
export function trustedAuthorities(
  caFile: string | undefined,
  places: AuthorityPlaces = systemPlaces((name) => Deno.env.get(name)),
): string[] {
  return [...authoritiesOfFile(caFile), ...usable(systemAuthorities(places))];
}

function authoritiesOfFile(caFile: string | undefined): string[] {
  if (caFile === undefined) return [];
  let certificates: string[];
  try {
    certificates = certificatesOf(caFile);
  } catch (cause) {
    throw new Error(`the CA file ${caFile} cannot be read: ${errorText(cause)}`, { cause });
  }
  const trusted = usable(certificates);
  if (trusted.length > 0) return trusted;
  const problem = certificates.length === 0 ? "holds no certificate in PEM" : "holds no valid certificate";
  throw new Error(`the CA file ${caFile} ${problem}`);
}
