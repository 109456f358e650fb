import { assertEquals, assertThrows } from "@std/assert";
import { createTestAuthority } from "../../testing/servers/https/test_authority.ts";
import {
  type AuthorityPlaces,
  CA_FOLDER_FILES_MAX,
  certificatesIn,
  readTrustedAuthorities,
  systemPlaces,
} from "./trusted_authorities.ts";

/** Names of test authorities, as their certificates say them. */
const NAMES = ["first", "second", "third"] as const;

interface World {
  readonly directory: string;
  /** Certificates of {@link NAMES}, in that order. */
  readonly certificates: readonly string[];
  write(name: string, text: string): Promise<string>;
  /** Which of {@link NAMES} are trusted. */
  trusted(caFile: string | undefined, places: AuthorityPlaces): string[];
}

async function inWorld(test: (world: World) => Promise<void>): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "authorities-" });
  const certificates = await Promise.all(NAMES.map(async (name) => (await createTestAuthority(name)).caCert.trim()));
  const body = (pem: string) => pem.replaceAll(/-----[^-]+-----|\s/g, "");
  try {
    await test({
      directory,
      certificates,
      async write(name, text) {
        const path = `${directory}/${name}`;
        await Deno.mkdir(path.slice(0, path.lastIndexOf("/")), { recursive: true });
        await Deno.writeTextFile(path, text);
        return path;
      },
      trusted(caFile, places) {
        const found = readTrustedAuthorities(caFile, places);
        return found.map((pem) => NAMES[certificates.findIndex((one) => body(one) === body(pem))] ?? "unknown");
      },
    });
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

Deno.test("certificatesIn() extracts each certificate, ignoring stray text", () => {
  const one = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
  const together = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----";
  assertEquals(certificatesIn(`\ufeff# ours\r\n${together}${together}`), [one, one]);
  assertEquals(certificatesIn(one.replaceAll("\n", "\r\n")), [one]);
  assertEquals(certificatesIn(one.replaceAll("CERTIFICATE", "X509 CERTIFICATE")), [one]);
  assertEquals(certificatesIn(one.replaceAll("CERTIFICATE", "PRIVATE KEY")), []);
  assertEquals(certificatesIn(together.slice(0, 40)), []);
});

Deno.test("systemPlaces() returns the default store, or SSL_CERT_FILE and SSL_CERT_DIR", () => {
  const placesOf = (variables: Record<string, string>) => systemPlaces((name) => variables[name]);
  assertEquals(placesOf({})[0]?.[0], "/etc/ssl/certs/ca-certificates.crt");
  assertEquals(placesOf({ SSL_CERT_FILE: "", SSL_CERT_DIR: "" }), placesOf({}));
  assertEquals(placesOf({ SSL_CERT_FILE: "/a.pem" }), [["/a.pem"]]);
  assertEquals(placesOf({ SSL_CERT_FILE: "/a.pem", SSL_CERT_DIR: "/b:/c" }), [["/a.pem"], ["/b"], ["/c"]]);
});

Deno.test("readTrustedAuthorities() reads the first location with certificates, plus the CA file", () =>
  inWorld(async ({ certificates: [first = "", second = "", third = ""], directory, trusted, write }) => {
    const bundle = await write("bundle.pem", `${first}${second}`);
    const other = await write("other.pem", third);
    const empty = await write("empty.pem", "# none yet\n");
    assertEquals(trusted(undefined, [[`${directory}/missing`, empty, bundle, other]]), ["first", "second"]);
    assertEquals(trusted(undefined, [[bundle], [other], [bundle]]), ["first", "second", "third"]);
    assertEquals(trusted(other, [[bundle]]), ["third", "first", "second"]);
    assertEquals(trusted(undefined, [[`${directory}/missing`]]), []);
  }));

Deno.test("readTrustedAuthorities() reads a folder's OpenSSL hash names, or every file if it has none", () =>
  inWorld(async ({ certificates: [first = "", second = ""], directory, trusted, write }) => {
    await write("hashed/0a1b2c3d.0", first);
    await write("hashed/left.pem", second);
    await write("plain/ours.pem", first);
    await write("plain/readme", "the authorities of this site");
    await write("plain/below/more.pem", second);
    assertEquals(trusted(undefined, [[`${directory}/hashed`]]), ["first"]);
    assertEquals(trusted(undefined, [[`${directory}/plain`]]), ["first"]);
  }));

Deno.test("readTrustedAuthorities() reads a folder up to its limit", () =>
  inWorld(async ({ certificates: [first = "", second = ""], directory, trusted, write }) => {
    await write("many/0", "");
    for (let file = 1; file < CA_FOLDER_FILES_MAX - 1; file++) {
      Deno.linkSync(`${directory}/many/0`, `${directory}/many/${file}`);
    }
    await write("many/last", first);
    assertEquals(trusted(undefined, [[`${directory}/many`]]), ["first"]);
    await write("many/more", second);
    assertEquals(trusted(undefined, [[`${directory}/many`]]), ["first"]);
    await Deno.remove(`${directory}/many/1`);
    assertEquals(trusted(undefined, [[`${directory}/many`]]), ["first", "second"]);
  }));

Deno.test("readTrustedAuthorities() skips certificates that the runtime cannot read", () =>
  inWorld(async ({ certificates: [first = "", second = ""], trusted, write }) => {
    const broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    const store = await write("store.pem", `${broken}${first}\n${first.slice(0, 200)}\n${second}`);
    assertEquals(trusted(undefined, [[store]]), ["first", "second"]);
    assertEquals(trusted(store, []), ["first", "second"]);
    const none = await write("none.pem", broken);
    assertThrows(() => readTrustedAuthorities(none, []), Error, `the CA file ${none} contains no valid certificate`);
    const text = await write("text.pem", "our authority");
    assertThrows(() => readTrustedAuthorities(text, []), Error, `the CA file ${text} contains no PEM certificate`);
    assertThrows(
      () => readTrustedAuthorities("/missing", []),
      Error,
      "the CA file /missing cannot be read: No such file",
    );
  }));
